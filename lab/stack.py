"""The stack that `make up` runs on a lab."""

import json
from pathlib import Path
from typing import Any

import yaml

from lab import foreground, paths
from lab.errors import LabError
from lab.instance import Lab, write_private
from lab.kernel import has_wireguard
from lab.program import project_name
from lab.tools import real_nodes

_DEFAULTS = {
    "clusterName": "lab",
    "controlPlanes": "3",
    "workers": "2",
    "adminCidrs[0]": "127.0.0.0/8",
    "deletionProtection": "false",
}
"""Values for the settings that the user has not set, by path."""

_ENCRYPTION = "cilium.encryption"
_CHART = "cilium.chart"
_CHARTS = {False: "./lab/charts/cilium", True: "./.lab/real/chart"}
"""The Cilium chart for real nodes (True) and emulated nodes (False)."""


def exists(lab: Lab) -> bool:
    """Returns whether the lab's backend has the stack."""
    return lab.has_stack(lab.stack)


def select(lab: Lab) -> None:
    """
    Selects the stack, creates it if needed, and fills in missing settings.

    Raises:
        LabError: a Pulumi command failed.
    """
    if not exists(lab):
        _forget_foreign_secrets(_config_file(lab))
    lab.pulumi("stack", "select", lab.stack, "--create")
    settings = _settings(_config_file(lab))
    missing = {path: value for path, value in _DEFAULTS.items() if not _is_set(settings, path)}
    chart = _value(settings, _CHART)
    # The chart setting may be left over from a lab with the other kind of nodes.
    if chart is None or (chart in _CHARTS.values() and chart != _CHARTS[lab.has_real_nodes]):
        missing[_CHART] = _CHARTS[lab.has_real_nodes]
    if lab.has_real_nodes and not _is_set(settings, _ENCRYPTION) and not has_wireguard():
        missing[_ENCRYPTION] = "none"
    if lab.has_real_nodes and not _is_set(settings, "talosVersion"):
        missing["talosVersion"] = real_nodes.TALOS_VERSION
    arguments = [f"--plaintext={path}={value}" for path, value in missing.items()]
    if settings.get("hcloud:endpoint") != lab.endpoint or "hcloud:token" not in settings:
        arguments.append(f"--plaintext=hcloud:endpoint={lab.endpoint}")
        arguments.append(f"--secret=hcloud:token={lab.token}")
    if arguments:
        lab.pulumi("config", "set-all", "--stack", lab.stack, "--path", *arguments)


def kubernetes_version(lab: Lab) -> str:
    """The stack's `kubernetesVersion` setting, without v. Empty if it is unset."""
    return str(_settings(_config_file(lab)).get(_key("kubernetesVersion")) or "")


def up(lab: Lab, events: Path) -> int:
    """Runs `pulumi up` in the foreground with an event log, and returns its exit code."""
    return _pulumi(
        lab, "up", "--yes", "--skip-preview", "--suppress-outputs", f"--event-log={events}"
    )


def destroy(lab: Lab) -> int:
    """Runs `pulumi destroy` in the foreground and returns its exit code."""
    return _pulumi(lab, "destroy", "--yes", "--skip-preview")


def forget(lab: Lab) -> None:
    """Removes the stack settings of a deleted instance. The default instance keeps its settings."""
    if lab.stack != paths.STACK:
        _config_file(lab).unlink(missing_ok=True)


def remove(lab: Lab) -> None:
    """Removes the empty stack and its settings."""
    lab.pulumi("stack", "rm", "--yes", "--stack", lab.stack)
    for file in (lab.kubeconfig, lab.talosconfig):
        file.unlink(missing_ok=True)


def save_credentials(lab: Lab) -> dict[str, Any]:
    """Writes kubeconfig and talosconfig, private to the owner, and returns all outputs.

    Raises:
        LabError: an output is missing.
    """
    result = lab.pulumi("stack", "output", "--json", "--show-secrets", "--stack", lab.stack)
    outputs: dict[str, Any] = json.loads(result.stdout)
    for name, file in (("kubeconfig", lab.kubeconfig), ("talosconfig", lab.talosconfig)):
        if not isinstance(outputs.get(name), str):
            raise LabError(f"stack {lab.stack} has no output {name}: run make up again")
        write_private(file, outputs[name])
    return outputs


def _pulumi(lab: Lab, *arguments: str) -> int:
    lab.prepare()
    command = ["pulumi", *arguments, "--stack", lab.stack]
    # Without this the CLI has no --event-log.
    env = {**lab.env(), "PULUMI_DEBUG_COMMANDS": "true"}
    return foreground.run(command, env=env, cwd=paths.ROOT)


def _config_file(lab: Lab) -> Path:
    return paths.ROOT / f"Pulumi.{lab.stack}.yaml"


def _settings(file: Path) -> dict[str, Any]:
    try:
        document = yaml.safe_load(file.read_text()) or {}
    except FileNotFoundError:
        return {}
    except yaml.YAMLError as error:
        raise LabError(f"{file.name} is not valid YAML: {str(error).splitlines()[0]}") from None
    return dict(document.get("config") or {})


def _is_set(settings: dict[str, Any], path: str) -> bool:
    return _value(settings, path) is not None


def _value(settings: dict[str, Any], path: str) -> Any:
    value: Any = settings
    first, *inner = path.partition("[")[0].split(".")
    for key in (_key(first), *inner):
        if not isinstance(value, dict) or key not in value:
            return None
        value = value[key]
    return value


def _key(name: str) -> str:
    return name if ":" in name else f"{project_name(paths.ROOT)}:{name}"


def _forget_foreign_secrets(file: Path) -> None:
    """
    Removes values that a different passphrase encrypted, and keeps the user's plain settings.

    The stack's settings outlive the lab's state when a user deletes `.lab`.
    """
    if not file.exists():
        return
    document = yaml.safe_load(file.read_text()) or {}
    if "encryptionsalt" not in document:
        return
    settings = document.get("config") or {}
    kept = {
        name: value
        for name, value in settings.items()
        if not (isinstance(value, dict) and "secure" in value)
    }
    file.write_text(yaml.safe_dump({"config": kept} if kept else {}))
