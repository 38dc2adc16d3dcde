"""Reject machine configs that would harm a node, or that it would ignore."""

import re
from collections.abc import Iterator
from dataclasses import replace

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.machine_config.config_diff import documents_by_name, summary
from oxide_components.cluster.machine_config.secret_drift import drift, drift_fix, outdated_reason
from oxide_components.cluster.machine_config.volume_changes import (
    fixed_changes,
    locked_out,
    with_encryption_of,
)
from oxide_components.cluster.run_data.caches import Outages
from oxide_components.common.formats.urns import stack_of
from oxide_components.engine.properties import is_known
from oxide_components.errors import ONLY_NEW, OxideError, Problem
from oxide_components.settings.checks.profile_checks import finished_config_problems
from oxide_components.settings.patches.machine_config_patches import ineffective
from oxide_components.settings.patches.newer_documents import unreadable_parts
from oxide_components.settings.policy import fingerprints, judge

from .inputs import NodeInputs


def refuse_unreadable(node: NodeInputs, config: str, talos_version: str, paused_by: str) -> None:
    """Raise if Talos cannot read the config. `paused_by` is the setting that pauses its upgrade."""
    if parts := unreadable_parts(config, talos_version):
        raise OxideError(
            f"{node.node_name} stays on Talos {talos_version} because of {paused_by}, and that version "
            f"cannot read {summary(parts)}. Add this config after the node is upgraded, or remove "
            f"{paused_by} to upgrade it now"
        )


def refuse(node: NodeInputs, live: str, wanted: str) -> None:
    """Raise if `wanted` has outdated or different secrets, or would make the disk unusable."""
    if reason := outdated_reason(live, wanted):
        raise OxideError(f"{node.node_name} {reason}")
    _refuse_other_secrets(node, live, wanted)
    refuse_fixed_changes(node, live, wanted)


def refuse_fixed_changes(node: NodeInputs, before: str, after: str) -> None:
    """Raise if the config changes the disk layout, or replaces all encryption keys of a volume."""
    fix = "put the patch in the configPatches of a new pool, or increase the pool's generation"
    if node.is_control_plane:
        fix = "revert the patch: a control plane's disk layout is set when its server is created"
    if reasons := [*fixed_changes(before, with_encryption_of(before, after))]:
        lines = (f"{node.node_name}: {reason} while the server exists; {fix}" for reason in reasons)
        raise OxideError("\n  ".join(lines))
    if volumes := locked_out(before, after):
        raise OxideError(
            f"{node.node_name}: {' and '.join(volumes)} would keep none of its encryption keys, so "
            "Talos could not unlock the disk. Keep an old key in its slot, and add the new one in "
            "a different slot. Remove the old key in a later `pulumi up`"
        )


def preview_secrets(node: NodeInputs, recorded: NodeInputs, config: str) -> None:
    """In a preview, raise if a control plane runs with different secrets than `config` has."""
    outages = Outages.of(node)
    has_access = node.talosconfig and is_known(node.talosconfig) and recorded.control_planes
    me = [endpoint for endpoint in recorded.control_planes if endpoint.name == recorded.node_name]
    if not (has_access and me) or outages.is_talos_silent:
        return
    try:
        with Talosctl(node.talosconfig) as talosctl:
            live = TalosNode(talosctl, me[0].name, me[0].private_address, me).config(
                QUICK_API_TIMEOUT
            )
    except OxideError:
        # Skip the check. The update repeats it before it applies the config.
        outages.is_talos_silent = True
        return
    _refuse_other_secrets(recorded, live, config)


def _refuse_other_secrets(node: NodeInputs, live: str, wanted: str) -> None:
    if problem := drift(live, wanted):
        stack = stack_of(node.urn or "")
        fix = drift_fix(node.role, node.private_address, node.cluster_name, stack)
        raise OxideError(f"{node.node_name} {problem}. Its config was not changed; {fix}")


def ineffective_settings(
    name: str, config: str, accepted: str, *, is_worker: bool
) -> Iterator[str]:
    """Yield an error for each field not in `accepted` that the node would ignore or fail on."""
    if wrong := _ineffective(config, is_worker=is_worker):
        history = fingerprints(_ineffective(accepted, is_worker=is_worker))
        for problem in judge(wrong, history).errors:
            yield f"{name}: {problem.setting} {problem.reason}; {problem.fix}"


def ineffective_on_new_node(node: NodeInputs, config: str) -> Iterator[str]:
    """Like `ineffective_settings`, but accept the fields that a node of the same pool uses."""
    is_worker = not node.is_control_plane
    if _ineffective(config, is_worker=is_worker) and (known := _config_of_pool(node)) is not None:
        yield from ineffective_settings(node.node_name, config, known, is_worker=is_worker)


def _ineffective(config: str, *, is_worker: bool) -> list[Problem]:
    """Return the problems without their values, which can be secrets."""
    documents = documents_by_name(config).values()
    problems = [*ineffective(document, worker=is_worker) for document in documents]
    problems += finished_config_problems(config, is_worker=is_worker)
    return [
        replace(problem, value="", evidence="", level=ONLY_NEW)
        for problem in problems
        if not problem.is_warning
    ]


def _config_of_pool(node: NodeInputs) -> str | None:
    """Return the config of a node in the same pool: "" if it has no nodes, None if unknown."""
    names = re.compile(rf"{re.escape(node.cluster_name)}-{re.escape(node.pool)}(-g\d+)?-\d+")
    try:
        for sibling in KubernetesApi(node.kubeconfig, QUICK_API_TIMEOUT).list_nodes():
            if names.fullmatch(sibling.name):
                with Talosctl(node.talosconfig) as talosctl:
                    address = sibling.internal_address
                    return TalosNode(talosctl, sibling.name, address, node.control_planes).config()
    except Exception:
        # A new cluster has no credentials yet, and a broken cluster must not fail the preview.
        return None
    return ""
