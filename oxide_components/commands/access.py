"""`oxide access` and `oxide secrets`: export a cluster's credentials and machine secrets."""

import hashlib
import json
import re
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from oxide_components.clients.pulumi_errors import PulumiError
from oxide_components.clients.talos.talosctl import write_private
from oxide_components.cluster.machine_config.secret_drift import as_secrets_file, secrets_patch
from oxide_components.cluster.rotation.recorded_keyring import current_outputs, keyring_of
from oxide_components.cluster.state.clusters import uid_of
from oxide_components.cluster.state.state import State
from oxide_components.common.facts.certificates import expiry_notice, has_expired, renewal_advice
from oxide_components.common.formats import go_yaml
from oxide_components.common.process.private_files import scratch_directory
from oxide_components.errors import OxideError
from oxide_components.messages.own_command import spelled

from .advice import for_stack
from .state.recorded_cluster import recorded_cluster
from .state.stack import PulumiCli, warn_of_unfinished_clusters, with_keyrings

_FILES = {"kubeconfig": "KUBECONFIG", "talosconfig": "TALOSCONFIG"}
"""
Maps the stack outputs `kubeconfig` and `talosconfig` to the environment variables from which
kubectl and talosctl read the paths of these files.
"""

NO_ACCESS = f"export {' '.join(f'{variable}=/dev/null' for variable in _FILES.values())}; false"
"""
The shell code that `oxide access` prints if it fails.

It makes `eval "$(oxide access)"` fail too. It also points kubectl and talosctl to /dev/null, so
that they do not use the previously selected cluster or ~/.kube/config.
"""

_NO_KUBECONFIG = (
    "the cluster has no kubeconfig yet, because no update has seen its Kubernetes API ready. Until "
    "then, use talosctl and `oxide diagnose`. After the next `pulumi up`, run "
    '`eval "$(oxide access)"` again'
)

_NO_CREDENTIALS = (
    "the cluster has no credentials yet, because no update has got as far as its servers; run "
    "`pulumi up`, which resumes the creation or reports the cause"
)

_BACKEND = "backend"
"""
The name of the file under ~/.oxide that records which Pulumi backend a cluster's stack is stored
in. Stacks in different backends can have the same name.
"""


def access(pulumi: PulumiCli) -> str:
    """
    Write the kubeconfig and talosconfig to private files, and return `export` lines for them.

    Each stack has a directory under ~/.oxide. The files go into a subdirectory named after the
    cluster's UID, so a later call for another cluster does not affect open terminals.

    The stack's directory gets symlinks to the two files, as stable paths for scripts. If stacks in
    different Pulumi backends have the same name, the symlinks would be ambiguous, and are replaced
    with configs that only cause an error message.
    """
    recorded = _credentials(pulumi)
    state = with_keyrings(pulumi)
    warn_of_unfinished_clusters(pulumi, state)
    outputs = current_outputs(state, recorded)
    _check_dates({name: outputs[name] for name in _FILES}, pulumi.stack)
    stack = Path.home() / ".oxide" / pulumi.stack_name() / (pulumi.cluster or "")
    own = stack / _identity(state, outputs)
    files = {**{name: outputs[name] for name in _FILES}, _BACKEND: _backend(pulumi)}
    if not files["kubeconfig"]:
        reason = for_stack(_NO_KUBECONFIG, pulumi.stack, pulumi.cluster)
        print(f"oxide: warning: {reason}", file=sys.stderr)
        files["kubeconfig"] = _failing_kubeconfig(reason)
    for folder in (stack, own):
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    with scratch_directory(stack) as scratch:
        new = scratch / "new"
        for name, text in files.items():
            write_private(new, text)
            # Replace the file atomically, because other terminals may be using it.
            new.replace(own / name)
        ambiguous = _is_ambiguous(stack, outputs["kubeconfig"], files[_BACKEND])
        for name in _FILES:
            if ambiguous:
                write_private(new, _refusals(stack)[name])
            else:
                new.symlink_to(Path(own.name, name))
            new.replace(stack / name)
    return "\n".join(
        f"export {variable}={shlex.quote(str(own / name))}" for name, variable in _FILES.items()
    )


def _credentials(pulumi: PulumiCli) -> Mapping[str, Any]:
    """
    Return the cluster's stack outputs, which include its kubeconfig and talosconfig. If the program
    does not export them, read the two configs from the resources in the state. The kubeconfig is
    empty if the first update has stopped before the Kubernetes API was ready.
    """
    try:
        return pulumi.outputs(*_FILES)
    except PulumiError:
        raise
    except OxideError as error:
        try:
            cluster = recorded_cluster(pulumi, partial=True)
        except OxideError:
            raise error from None
        if not (cluster.outputs["kubeconfig"] or cluster.has_own_control_planes):
            raise
    if not cluster.outputs["talosconfig"]:
        raise OxideError(_NO_CREDENTIALS)
    return cluster.outputs


def _check_dates(configs: Mapping[str, str], stack: str | None) -> None:
    """
    Print a warning if the kubeconfig or talosconfig expires soon. Raise OxideError if both have
    expired.
    """
    if notice := expiry_notice(**configs):
        text = f"the stack's {notice}; {for_stack(renewal_advice(configs['kubeconfig']), stack)}"
        if all(map(has_expired, configs.values())):
            raise OxideError(text)
        print(f"oxide: warning: {text}", file=sys.stderr)


def _identity(state: State, outputs: Mapping[str, Any]) -> str:
    """
    Return the cluster's UID. A cluster from an older release of Oxide has no UID, so return a hash
    of its Kubernetes CA certificate instead.
    """
    uid = uid_of(state, (outputs.get("join") or {}).get("name"))
    return uid or _digest(_authority(outputs["kubeconfig"]) or outputs["talosconfig"])


def _backend(pulumi: PulumiCli) -> str:
    """
    Return a hash that identifies the stack's Pulumi backend. The backend's URL is not used
    directly, because it can contain a password.
    """
    url = pulumi.backend()
    scheme = url[:7]
    path = url[7:]
    # Pulumi resolves a relative file:// URL against the working directory.
    is_relative = scheme == "file://" and path[:1] not in "/~"
    return _digest(str(Path.cwd() / path) if is_relative else url)


def _is_ambiguous(stack: Path, kubeconfig: str, backend: str) -> bool:
    """
    Return whether the directory `stack` under ~/.oxide is also used for another cluster, whose
    stack has the same name in a different Pulumi backend.
    """
    known = stack / "kubeconfig"
    if known.exists() and not known.is_symlink():
        # If the kubeconfig is a regular file instead of a symlink, it was written by an older
        # release, or it is the error-only config from `_refusals`.
        return not kubeconfig or _authority(known.read_text()) != _authority(kubeconfig)
    return any(file.read_text() != backend for file in stack.glob(f"*/{_BACKEND}"))


def _refusals(stack: Path) -> dict[str, str]:
    """
    Return a dummy kubeconfig and talosconfig that make kubectl and talosctl fail with an
    explanation.

    If several clusters share the directory `stack`, these configs replace the symlinks in it. A
    script that uses those paths then fails instead of reaching the wrong cluster.
    """
    reason = (
        f"use the path that `oxide access` prints: {stack} is shared by several clusters. If only "
        "one of these clusters still exists, remove that directory and run `oxide access` again"
    )
    reason = spelled(reason)
    # talosctl prints an invalid endpoint in its error, so put the message there.
    talosconfig = {"context": "none", "contexts": {"none": {"endpoints": [f"% {reason}"]}}}
    return {"kubeconfig": _failing_kubeconfig(reason), "talosconfig": json.dumps(talosconfig)}


def _failing_kubeconfig(reason: str) -> str:
    """kubectl prints the name of a missing context in its error."""
    return json.dumps({"apiVersion": "v1", "kind": "Config", "current-context": reason})


def _authority(kubeconfig: str) -> str:
    match = re.search(r"certificate-authority-data\W+([\w+/=]+)", kubeconfig)
    return match[1] if match else ""


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def secrets(pulumi: PulumiCli, patch_for: str | None = None) -> str:
    """
    Return the machine secrets in the format of Talos' secrets.yaml. If `patch_for` names a node
    role, return them as a machine config patch for that role instead.
    """
    outputs = pulumi.outputs("join")
    recorded = outputs["join"]["machine_secrets"]
    if keyring := keyring_of(with_keyrings(pulumi), outputs):
        if patch_for and keyring.stage.is_rotating:
            raise OxideError(
                "--patch is not available while the CAs are being rotated, because the patch could "
                "disconnect the node. Finish the rotation with `pulumi up`, or reinstall the node "
                "with `oxide replace`"
            )
        recorded = keyring.lasting_secrets(recorded)
    if patch_for:
        return secrets_patch(recorded, patch_for)
    return go_yaml.dump(as_secrets_file(recorded))
