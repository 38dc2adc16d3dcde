"""
Detect secrets that were changed on a node without Oxide, for example by `talosctl rotate-ca`.

If a node has such secrets, Oxide stops instead of overwriting them with the old secrets from the
Pulumi state.
"""

import shlex
from collections.abc import Mapping
from typing import Any, Final

from oxide_components.common.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.common.facts.rotation import ANNOTATION, Stage
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at
from oxide_components.settings.patches.machine_config_patches import SECRET_PATHS

from .config_diff import documents_by_name

_ROTATED: Final = ("machine.ca", "cluster.ca", "cluster.aggregatorCA")


def stage_of(config: str) -> Stage:
    """
    Return how far a CA rotation has progressed in a machine config, according to its `oxide/ca`
    node annotation.
    """
    if ANNOTATION not in config:
        return Stage()
    annotations = value_at(documents_by_name(config).get("", {}), "machine.nodeAnnotations")
    return Stage.parse((annotations or {}).get(ANNOTATION))


def outdated_reason(live: str, wanted: str) -> str | None:
    """
    Return an error message if the node's `live` config is at a later stage of a CA rotation than
    the `wanted` config, else None.

    Applying `wanted` would bring back the CAs that the rotation has replaced.
    """
    has = stage_of(live)
    wants = stage_of(wanted)
    if has <= wants:
        return None
    return (
        f"has newer CAs than this stack: its annotation {ANNOTATION} is {has}, but the stack "
        f"expects {wants}. If this stack only adds a pool to another stack's cluster, first run "
        "`pulumi up` in the other stack. Otherwise this stack's state is outdated: restore its "
        "latest version"
    )


def drift(live: str, wanted: str) -> str | None:
    """
    Return an error message that lists the config paths of the secrets that differ between a node's
    `live` config and the `wanted` config. Return None if no secret differs.

    CAs that differ only because Oxide is rotating them are ignored.
    """
    live_main, other = (documents_by_name(config).get("", {}) for config in (live, wanted))
    paths = [path for path in SECRET_PATHS if _secret(live_main, path) != _secret(other, path)]
    if paths and stage_of(live) != stage_of(wanted) and _accepts(live_main, other):
        paths = [path for path in paths if path not in _ROTATED]
    if not paths:
        return None
    return f"has different secrets than the stack's state: {', '.join(paths)}"


def drift_fix(role: str, address: str, cluster: str = "", stack: str = "") -> str:
    """
    Return advice for a node whose secrets differ from those in the Pulumi state.

    It explains how to keep the node's new secrets, and how to restore the old ones.
    """
    options = ["--patch", role]
    for option, value in (("--cluster", cluster), ("--stack", stack)):
        options += [option, value] if value else []
    patch = f"<(oxide secrets {shlex.join(options)})"
    return (
        "to keep the node's new secrets, migrate the cluster to a new stack with `oxide move-in` "
        "(docs/move-in.md). Restoring the old secrets instead makes revoked credentials valid "
        "again. To restore them, run "
        f"`talosctl -n {address} patch machineconfig --patch-file {patch}` "
        "(docs/troubleshooting.md, Changed secrets)"
    )


def secrets_patch(machine_secrets: Mapping[str, Any], role: str) -> str:
    """Return a machine config patch that sets a node's secrets to those in the stack's state."""
    certs = machine_secrets["certs"]
    tokens = machine_secrets["secrets"]
    has_keys = role == ROLE_CONTROL_PLANE

    def authority(name: str) -> dict[str, str]:
        return {"crt": certs[name]["cert"], "key": certs[name]["key"] if has_keys else ""}

    machine = {"token": machine_secrets["trustdinfo"]["token"], "ca": authority("os")}
    cluster = {
        "id": machine_secrets["cluster"]["id"],
        "secret": machine_secrets["cluster"]["secret"],
        "token": tokens["bootstrap_token"],
        "ca": authority("k8s"),
    }
    if has_keys:
        cluster |= {
            "secretboxEncryptionSecret": tokens.get("secretbox_encryption_secret") or "",
            "aggregatorCA": authority("k8s_aggregator"),
            "serviceAccount": {"key": certs["k8s_serviceaccount"]["key"]},
            "etcd": {"ca": authority("etcd")},
        }
    return go_yaml.dump({"machine": machine, "cluster": cluster})


def _accepts(document: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    """
    Return whether the config `document` lists the issuing Talos CA of the config `other` in its
    `machine.acceptedCAs`.
    """
    accepted = value_at(document, "machine.acceptedCAs") or ()
    return any(authority.get("crt") == value_at(other, "machine.ca.crt") for authority in accepted)


def _secret(document: Mapping[str, Any], path: str) -> object:
    """
    Return the secret at a config path, or None if it is missing or empty.

    Talos may omit an unset secret or write it as an empty value. Returning None in both cases makes
    them compare as equal.
    """
    value = value_at(document, path)
    if isinstance(value, Mapping):
        value = {key: part for key, part in value.items() if part}
    return value or None


def as_secrets_file(recorded: Any) -> Any:
    """
    Convert the machine secrets from the format of Pulumi's Talos provider to that of secrets.yaml.
    Keys become lowercase and lose their underscores, and `cert` becomes `crt`.
    """
    if not isinstance(recorded, Mapping):
        return recorded
    return {
        "crt" if key == "cert" else key.replace("_", "").lower(): as_secrets_file(value)
        for key, value in recorded.items()
        if value is not None
    }
