"""Classify machine config changes by their effect on a running node, and reject unsafe ones."""

import re
from collections.abc import Iterator, Sequence

from oxide_components.engine.progress import log_warning
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError
from oxide_components.formats.newer_documents import unreadable_parts
from oxide_components.kubernetes.api import LOOK_UP_TIMEOUT, KubernetesApi
from oxide_components.kubernetes.scheduling import Taint
from oxide_components.settings.checks.machine_config_patches import ineffective
from oxide_components.settings.checks.profile_checks import finished_config_problems
from oxide_components.talos.config_diff import changed_keys, documents_by_name, summary
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.secret_drift import drift, drift_fix, outdated_reason
from oxide_components.talos.talosctl import Talosctl
from oxide_components.talos.volume_changes import (
    encrypted_volumes,
    fixed_changes,
    for_running_node,
    locked_out,
    with_encryption_of,
)

from . import taints
from .inputs import NodeInputs
from .observation import Observed
from .preview.announcement import MAY_RESTART, Effect
from .steps import keys_for_reboot

_OF_THE_INSTALLER = "machine.install"
"""
The machine config section that only the Talos installer reads. Changing it affects no running
service.
"""

_OF_THE_NODE_OBJECT = ("machine.nodeLabels", "machine.nodeAnnotations", "machine.nodeTaints")
"""Machine config keys whose only effect is that Talos copies their values to the Node object."""

_OF_THE_KUBELET = (
    "machine.kubelet",
    "cluster.ca",
    "cluster.acceptedCAs",
    "cluster.network",
    "cluster.externalCloudProvider",
    "cluster.allowSchedulingOnControlPlanes",
)
_OF_THE_API_SERVER = (
    "cluster.apiServer",
    "cluster.ca",
    "cluster.acceptedCAs",
    "cluster.aggregatorCA",
    "cluster.serviceAccount",
)
_OF_MANIFESTS = (
    "cluster.inlineManifests",
    "cluster.extraManifests",
    "cluster.coreDNS",
    "KubeInlineManifestConfig",
    "KubeExternalManifestConfig",
    "KubeCoreDNSConfig",
)


def is_unnoticed(keys: Sequence[str]) -> bool:
    """Return whether changing these config keys has no effect on a running node."""
    return all(key.startswith(_OF_THE_INSTALLER) for key in keys)


def can_cut_off_kubelet(keys: Sequence[str]) -> bool:
    return not all(key.startswith((_OF_THE_INSTALLER, *_OF_THE_NODE_OBJECT)) for key in keys)


def can_cut_off_etcd(keys: Sequence[str]) -> bool:
    """Return whether a bad value for one of these keys could stop or isolate an etcd member."""
    harmless = (_OF_THE_INSTALLER, *_OF_THE_NODE_OBJECT, *_OF_THE_KUBELET, *_OF_THE_API_SERVER)
    return not all(key.startswith(harmless) for key in keys)


def restarts_kubelet(keys: Sequence[str]) -> bool:
    return any(key.startswith(_OF_THE_KUBELET) for key in keys)


def restarts_api_server(keys: Sequence[str]) -> bool:
    return any(key.startswith(_OF_THE_API_SERVER) for key in keys)


def new_evicting_taints(observed: Observed, config: str) -> list[Taint]:
    """Return the NoExecute taints that this config would add to the node."""
    if not (evicting := taints.evicting(config)):
        return []
    node = observed.node
    return taints.added(evicting, node.taints if node else taints.evicting(observed.config or ""))


def foreseen(node: NodeInputs, before: str, after: str) -> tuple[str, Effect] | None:
    """Return the description and the impact of a config change, for the preview.

    Return None if nothing changes. The description is empty if no running service is affected.
    """
    if not is_known(after):
        text = "its config depends on values that are not known until the update"
        return f"{text}, and {MAY_RESTART}", Effect.SERVING
    if not before:
        text = "its current config is not in the state, so the update checks it"
        return f"{text}, and {MAY_RESTART}", Effect.SERVING
    # Compare the strings first: they are usually equal, and parsing configs is slow.
    if before == after:
        return None
    applied = for_running_node(before, after)
    keys, is_deferred = changed_keys(before, applied), _warn_of_encryption(node, applied, after)
    if not (keys or is_deferred):
        return None
    if is_unnoticed(keys):
        return "", Effect.SERVING
    if any(key.startswith(_OF_MANIFESTS) for key in keys):
        # Talos updates existing objects only during `talosctl upgrade-k8s`.
        text = (
            "the manifests have changed. Talos creates their new objects, but does not update "
            "objects that already exist. Update those with `kubectl apply`"
        )
        log_warning(node.urn, text)
    for_reboot = keys_for_reboot(keys, is_control_plane=node.is_control_plane)
    noticed = [key for key in keys if not is_unnoticed([key])]
    what, effect = summary(list(dict.fromkeys([*for_reboot, *noticed]))), Effect.SERVING
    if new_taints := taints.added(taints.evicting(after), taints.evicting(before)):
        names = ", ".join(f"{taint['key']}:NoExecute" for taint in new_taints)
        what = f"{what}; pods that do not tolerate the taint {names} are evicted first"
        effect = Effect.DRAINED
    return what, Effect.REBOOTED if for_reboot else effect


def _warn_of_encryption(node: NodeInputs, applied: str, wanted: str) -> bool:
    """
    Warn if the `wanted` config changes the encryption of the system disk, and return whether it
    does.

    The user is warned because such a change takes effect only when the disk is erased.
    """
    if encrypted_volumes(applied) == encrypted_volumes(wanted):
        return False
    log_warning(
        node.urn,
        f"the new encryption settings take effect only when the system disk of {node.node_name} "
        f"is erased. To erase it, run `oxide replace {node.node_name}` after this update "
        "(docs/talos.md, 'Encrypting the system disks')",
    )
    return True


def warn_of_type_change(node: NodeInputs, config: str) -> None:
    """
    Warn before a server type change if the disk's encryption key depends on the server's UUID.

    Hetzner may assign a new UUID with the new type, and the node could then not unlock its disk.
    """
    if "nodeID" in config and encrypted_volumes(config):
        log_warning(
            node.urn,
            f"{node.node_name} may be unable to unlock its disk after the type change. The disk's "
            "key is derived from the server's UUID, and it is untested whether Hetzner keeps the "
            "UUID. If the node does not come back, see docs/talos.md, 'Changing the type of an "
            "encrypted node'",
        )


def refuse_unreadable(node: NodeInputs, config: str, talos_version: str, held: str) -> None:
    """
    Raise if `config` has parts that Talos `talos_version` cannot read.

    Call this for a node that stays on `talos_version` because its Talos upgrade is paused. `held`
    is the name of the setting that pauses the upgrade, for the error message.
    """
    if parts := unreadable_parts(config, talos_version):
        raise OxideError(
            f"{node.node_name} stays on Talos {talos_version} because of {held}, and that version "
            f"cannot read {summary(parts)}. Add this config after the node is upgraded, or remove "
            f"{held} to upgrade it now"
        )


def refuse(node: NodeInputs, live: str, wanted: str) -> None:
    """
    Raise if it is unsafe to replace the node's current machine config (`live`) with `wanted`.

    It is unsafe if `wanted` has outdated or different CAs or tokens, for example from before a
    rotation. It is also unsafe if `wanted` would make the data on the node's disk unusable.
    """
    if reason := outdated_reason(live, wanted):
        raise OxideError(f"{node.node_name} {reason}")
    _refuse_other_secrets(node, live, wanted)
    refuse_fixed_changes(node, live, wanted)


def refuse_fixed_changes(node: NodeInputs, before: str, after: str) -> None:
    """
    Raise if the new config changes disk settings that cannot change on an existing server, or
    replaces all encryption keys of a volume.
    """
    fix = "put the patch in the configPatches of a new pool, or increase the pool's generation"
    if node.is_control_plane:
        fix = "revert the patch: a control plane's disk layout is set when its server is created"
    if reasons := [*fixed_changes(before, with_encryption_of(before, after))]:
        lines = (f"{node.node_name}: {one} while the server exists; {fix}" for one in reasons)
        raise OxideError("\n  ".join(lines))
    if volumes := locked_out(before, after):
        raise OxideError(
            f"{node.node_name}: {' and '.join(volumes)} would keep none of its encryption keys, so "
            "Talos could not unlock the disk. Keep an old key in its slot, and add the new one in "
            "a different slot. Remove the old key in a later `pulumi up`"
        )


def foresee_secrets(node: NodeInputs, recorded: NodeInputs, config: str) -> None:
    """
    In a preview, raise if the cluster secrets (CAs, keys and tokens) in the node's running machine
    config differ from those in `config`.

    Only control planes are checked, because their machine configs contain all the secrets.
    """
    run = node.run.cluster(node.cluster_name)
    has_access = node.talosconfig and is_known(node.talosconfig) and recorded.control_planes
    me = [one for one in recorded.control_planes if one.name == recorded.node_name]
    if not (has_access and me) or run.is_talos_silent:
        return
    try:
        with Talosctl(node.talosconfig) as talosctl:
            live = TalosNode(talosctl, me[0].name, me[0].private_address, me).config(
                LOOK_UP_TIMEOUT
            )
    except OxideError:
        # Skip the check. The update repeats it before it applies the config.
        run.is_talos_silent = True
        return
    _refuse_other_secrets(recorded, live, config)


def _refuse_other_secrets(node: NodeInputs, live: str, wanted: str) -> None:
    if problem := drift(live, wanted):
        stack = (node.urn or "").removeprefix("urn:pulumi:").partition("::")[0]
        fix = drift_fix(node.role, node.private_address, node.cluster_name, stack)
        raise OxideError(f"{node.node_name} {problem}. Its config was not changed; {fix}")


def ineffective_settings(
    name: str, config: str, accepted: str, *, is_worker: bool
) -> Iterator[str]:
    """
    Yield an error message for each field in `config` that the node would ignore or fail on.

    `accepted` is a machine config that is already in use. A field that is also a problem in
    `accepted` is not reported.
    """
    if wrong := _ineffective(config, is_worker=is_worker):
        had = _ineffective(accepted, is_worker=is_worker)
        for path, (reason, fix) in wrong.items():
            if path not in had:
                yield f"{name}: {path} {reason}; {fix}"


def ineffective_on_new_node(node: NodeInputs, config: str) -> Iterator[str]:
    """
    Yield a message for each config field that a new node would ignore or fail on.

    Fields that an existing node of the same pool already uses are not reported.
    """
    is_worker = not node.is_control_plane
    if _ineffective(config, is_worker=is_worker) and (known := _config_of_pool(node)) is not None:
        yield from ineffective_settings(node.node_name, config, known, is_worker=is_worker)


def _ineffective(config: str, *, is_worker: bool) -> dict[str, tuple[str, str]]:
    """
    Find the fields of a machine config that the node would ignore or fail on.

    Return a mapping from each field's path to the reason and the suggested fix. These texts quote
    no values from the config, because values can be secrets.
    """
    documents = documents_by_name(config).values()
    problems = [problem for one in documents for problem in ineffective(one, worker=is_worker)]
    problems += finished_config_problems(config, is_worker=is_worker)
    return {problem.setting: (problem.reason, problem.fix) for problem in problems}


def _config_of_pool(node: NodeInputs) -> str | None:
    """Return the config of an existing node in the same pool.

    Return an empty string if the pool has no nodes, and None if the cluster cannot be queried.
    """
    names = re.compile(rf"{re.escape(node.cluster_name)}-{re.escape(node.pool)}(-g\d+)?-\d+")
    try:
        for one in KubernetesApi(node.kubeconfig, LOOK_UP_TIMEOUT).list_nodes():
            if names.fullmatch(one.name):
                with Talosctl(node.talosconfig) as talosctl:
                    address = one.internal_address
                    return TalosNode(talosctl, one.name, address, node.control_planes).config()
    except Exception:
        # A new cluster has no credentials yet, and a broken cluster must not fail the preview.
        return None
    return ""
