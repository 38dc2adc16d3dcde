"""The plan that `oxide reconnect` shows before its question, and the report at its end."""

from collections.abc import Iterator, Mapping

from hcloud.volumes import BoundVolume

from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.findings.mismatches.check import Mismatches
from oxide_components.commands.report_blocks import Block, Line, Table
from oxide_components.commands.volumes.attachments import PAGE, misplacement_of
from oxide_components.commands.volumes.bindings import has_generated_name
from oxide_components.commands.volumes.comparison import Comparison, claim_of
from oxide_components.commands.volumes.unbound import saved_claim, unbound_volumes
from oxide_components.errors import listed

from .decision import Binding, next_action
from .nodes import outdated_nodes


def volume_plan(comparison: Comparison, bindings: Mapping[str, Binding]) -> Iterator[Block]:
    volumes = comparison.hetzner.volumes.values()
    due = [volume for volume in volumes if next_action(comparison, volume, bindings)]
    if due:
        rows = [_row(comparison, volume, bindings.get(str(volume.id))) for volume in due]
        yield Table([("VOLUME", "PVC", "ACTION"), *rows])
    for unbound in unbound_volumes(comparison):
        if unbound.id in bindings and unbound.other_pv:
            yield Line(
                f"Volume {unbound.id} {unbound.description}. The exchange recreates the PVC and its "
                "pods, and keeps both volumes."
            )


def node_plan(comparison: Comparison) -> Iterator[Block]:
    if names := outdated_nodes(comparison):
        yield Line(
            f"This deletes these Nodes and their pods, because their servers are gone: {listed(names, 100)}."
        )
    yield Line(
        "This restarts Cilium and the workers' kubelets, which stop the pods that the snapshot lacks."
    )


def _row(comparison: Comparison, volume: BoundVolume, binding: Binding | None) -> tuple[str, ...]:
    volume_id = str(volume.id)
    pvs = comparison.kubernetes.pvs.get(volume_id, ())
    misplacement = misplacement_of(comparison, volume)
    actions = []
    if binding:
        verb = "exchange" if binding.replaced_uid else "reserve for the PVC"
        actions.append(f"{verb} with StorageClass {binding.storage_class}")
    elif any(map(saved_claim, pvs)):
        actions.append("finish the exchange")
    server = comparison.server_of(volume)
    if server and (binding or (misplacement and misplacement.needs_detach)):
        actions.append(f"detach from {server.name}")
    if misplacement and misplacement.outdated:
        actions.append("delete its outdated VolumeAttachment")
    claim = binding.claim if binding else next(map(claim_of, pvs), "")
    return volume_id, claim or "-", ", ".join(actions)


def remaining_findings(
    comparison: Comparison, mismatches: Mismatches, unfinished: Mapping[str, str]
) -> Iterator[Finding]:
    """Yield what the user has to do. A reserved volume needs only its PVC."""
    explained = {
        f"volume {unbound.id}"
        for unbound in unbound_volumes(comparison)
        if unbound.awaits_claim and not has_generated_name(unbound)
    }
    for volume_id, reason in unfinished.items():
        step = f"fix the cause ({PAGE}), then run this command again"
        if any(map(saved_claim, comparison.kubernetes.pvs.get(volume_id, ()))):
            step = (
                "its PV has a copy of the PVC, so nothing is lost. Fix the cause, or scale down a "
                "workload whose pods keep returning. Then run this command again"
            )
        yield Finding(f"volume {volume_id}", f"is not reconnected: {reason}", step)
        explained.add(f"volume {volume_id}")
        volume = comparison.hetzner.volumes.get(volume_id)
        if volume and (misplacement := misplacement_of(comparison, volume)):
            explained.add(misplacement.subject)
    yield from (finding for finding in mismatches.findings if finding.subject not in explained)
