"""The plan that `oxide reconnect` shows before its question, and the report at its end."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from hcloud.volumes import BoundVolume

from oxide_components.cluster.storage.attachments import PAGE, misplacement_of
from oxide_components.cluster.storage.bindings import saved_claim, unbound_volumes
from oxide_components.cluster.storage.inheritance import Inheritance
from oxide_components.cluster.storage.reconnect.decision import Binding, next_action
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.findings.mismatches.check import Mismatches
from oxide_components.commands.findings.mismatches.released import PAGE as RELEASED_PAGE
from oxide_components.commands.findings.mismatches.workers import PAGE as WORKERS_PAGE
from oxide_components.commands.report_blocks import Block, Line, Table
from oxide_components.commands.survey.comparison import StackComparison
from oxide_components.commands.survey.outdated_workers import Restore

from .nodes import foreign_nodes, orphaned_nodes, unregistered_nodes
from .reboots import Rollout, skip_advice


def relabelling_plan(comparison: StackComparison, agreed: Iterable[Inheritance]) -> Iterator[Line]:
    for inheritance in agreed:
        owner = inheritance.owner
        volumes = _all(sorted(str(volume.id) for volume in inheritance.volumes))
        yield Line(
            f"This relabels all PVC volumes of cluster {owner.cluster} in network "
            f"{owner.network_id} for cluster {comparison.cluster.name}, because the restored PVs "
            f"have volumes with those labels: {volumes}. They then belong to this cluster, also in "
            "a destroy."
        )


def volume_plan(comparison: StackComparison, bindings: Mapping[str, Binding]) -> Iterator[Block]:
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


def node_plan(comparison: StackComparison) -> Iterator[Block]:
    if names := orphaned_nodes(comparison):
        yield Line(
            f"This deletes these Nodes and their pods, because their servers are gone: {_all(names)}."
        )
    if names := [node.name for node in unregistered_nodes(comparison)]:
        yield Line(
            "This restarts the kubelets that have to register again, and deletes their pods: "
            f"{_all(names)}."
        )
    if comparison.restore and comparison.outdated_workers:
        yield from _reboot_plan(comparison, comparison.restore)


def _reboot_plan(comparison: StackComparison, restore: Restore) -> Iterator[Line]:
    workers = comparison.outdated_workers
    reason = f"they have not booted since {restore}"
    if not restore.is_recorded:
        reason = "the time of the restore is not recorded, so all workers count as out of date"
    rollout = Rollout.of(comparison.cluster)
    count = rollout.max_unavailable
    yield Line(
        f"This reboots these workers, {count} at a time, because {reason}: {_all(list(workers))}. "
        "They are not drained, so their pods are interrupted, regardless of PDBs. Pods without a "
        "controller do not come back."
    )
    if rollout.takes_turns(workers):
        yield Line("Their kubelets and Cilium restart first, so that fewer requests fail.")
    for worker in workers.values():
        if worker.error:
            wait = f"{worker.name} does not answer, and the reboots wait for it"
            yield Line(f"{wait}. {skip_advice(worker)}.")


def unchecked_lines(comparison: StackComparison) -> Iterator[Line]:
    """Name what `--after-restore` cannot know."""
    restore = comparison.restore
    servers = comparison.hetzner.own_servers.values()
    if comparison.last_restore is None:
        yield Line(
            f"Cluster {comparison.cluster.name} shows no restore. That is expected only if you have restored "
            "into a new stack, or with talosctl. Otherwise omit --after-restore."
        )
    elif restore and restore.is_recorded and not comparison.restores.is_refresh_due(servers):
        yield Line(
            f"The stack was refreshed after {restore}, which is the last one on record. If you "
            f"have restored etcd again since, record that first ({WORKERS_PAGE})."
        )
    if names := foreign_nodes(comparison):
        yield Line(
            f"These Nodes are not the cluster's servers, so reboot them yourself: {_all(names)}."
        )


def _all(names: Sequence[str]) -> str:
    return ", ".join(names)


def _row(
    comparison: StackComparison, volume: BoundVolume, binding: Binding | None
) -> tuple[str, ...]:
    pvs = comparison.kubernetes.pvs_of(volume)
    misplacement = misplacement_of(comparison, volume)
    actions = []
    if binding:
        verb = "exchange" if binding.replaced_uid else "reserve for the PVC"
        actions.append(f"{verb} with StorageClass {binding.storage_class}")
    elif any(map(saved_claim, pvs)):
        actions.append("finish the exchange")
    server = comparison.hetzner.server_of(volume)
    if server and (binding or (misplacement and misplacement.needs_detach)):
        actions.append(f"detach from {server.name}")
    if misplacement and misplacement.outdated:
        actions.append("delete its outdated VolumeAttachment")
    claim = binding.claim if binding else next((pv.claim_name for pv in pvs), "")
    return str(volume.id), claim or "-", ", ".join(actions)


def remaining_findings(
    comparison: StackComparison, mismatches: Mismatches, unfinished: Mapping[str, str]
) -> Iterator[Finding]:
    """Yield what the user has to do. A reserved volume needs only its PVC."""
    explained = {
        f"volume {unbound.id}"
        for unbound in unbound_volumes(comparison)
        if unbound.awaits_claim and not unbound.has_generated_name
    }
    for volume_id, reason in unfinished.items():
        step = f"fix the cause ({PAGE}), then run this command again"
        volume = comparison.hetzner.volumes.get(volume_id)
        if volume and any(map(saved_claim, comparison.kubernetes.pvs_of(volume))):
            step = (
                "its PV has a copy of the PVC, so nothing is lost. Fix the cause, or scale down a "
                "workload whose pods keep returning. Then run this command again"
            )
        yield Finding(f"volume {volume_id}", f"is not reconnected: {reason}", step)
        explained.add(f"volume {volume_id}")
        if volume and (misplacement := misplacement_of(comparison, volume)):
            explained.add(misplacement.subject)
    yield from (finding for finding in mismatches.findings if finding.subject not in explained)


def exchanged_claims(comparison: StackComparison, bindings: Mapping[str, Binding]) -> set[str]:
    """Return the UIDs of the PVCs that new and unfinished exchanges replace."""
    copies = filter(None, map(saved_claim, comparison.kubernetes.driver_pvs))
    unfinished = {claim.uid for claim in copies}
    return unfinished | {
        binding.replaced_uid for binding in bindings.values() if binding.replaced_uid
    }


def released_lines(comparison: StackComparison, replaced_claims: Collection[str]) -> Iterator[Line]:
    gone = {*replaced_claims} - {claim.uid for claim in comparison.kubernetes.claims.values()}
    for pv in comparison.kubernetes.driver_pvs:
        if pv.claim_uid in gone and pv.volume_handle in comparison.hetzner.volumes:
            yield Line(
                f"PVC {pv.claim_name} no longer uses volume {pv.volume_handle} (PV {pv.name}). "
                f"The volume is billed until you delete it ({RELEASED_PAGE})."
            )
