"""The plan that `oxide reconnect` shows before its question, and the report at its end."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.cluster.storage.attachments import PAGE, misplacement_of
from oxide_components.cluster.storage.bindings import has_generated_name
from oxide_components.cluster.storage.comparison import Comparison, claim_of
from oxide_components.cluster.storage.reconnect.decision import Binding, next_action
from oxide_components.cluster.storage.volumes import saved_claim, unbound_volumes
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.findings.mismatches.check import Mismatches
from oxide_components.commands.findings.mismatches.released import PAGE as RELEASED_PAGE
from oxide_components.commands.findings.mismatches.workers import PAGE as WORKERS_PAGE
from oxide_components.commands.report_blocks import Block, Line, Table
from oxide_components.commands.survey.outdated_workers import (
    Restore,
    is_refresh_due,
    last_restore_number,
)
from oxide_components.common.formats.paths import value_at

from .nodes import foreign_nodes, orphaned_nodes, unregistered_nodes
from .reboots import Rollout, skip_advice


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


def _reboot_plan(comparison: Comparison, restore: Restore) -> Iterator[Line]:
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


def unchecked_lines(comparison: Comparison) -> Iterator[Line]:
    """Name what `--after-restore` cannot know."""
    restore = comparison.restore
    cluster, servers = comparison.cluster, comparison.hetzner.nodes
    if last_restore_number(cluster, servers) is None:
        yield Line(
            f"Cluster {cluster.name} shows no restore. That is expected only if you have restored "
            "into a new stack, or with talosctl. Otherwise omit --after-restore."
        )
    elif restore and restore.is_recorded and not is_refresh_due(cluster, servers):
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


def exchanged_claims(comparison: Comparison, bindings: Mapping[str, Binding]) -> set[str]:
    """Return the UIDs of the PVCs that new and unfinished exchanges replace."""
    pvs = (pv for pvs in comparison.kubernetes.pvs.values() for pv in pvs)
    unfinished = {saved["metadata"]["uid"] for pv in pvs if (saved := saved_claim(pv))}
    return unfinished | {
        binding.replaced_uid for binding in bindings.values() if binding.replaced_uid
    }


def released_lines(comparison: Comparison, replaced_claims: Collection[str]) -> Iterator[Line]:
    kubernetes = comparison.kubernetes
    existing = {claim["metadata"]["uid"] for claim in kubernetes.claims.values()}
    for volume_id in comparison.hetzner.volumes:
        for pv in kubernetes.pvs.get(volume_id, ()):
            uid = value_at(pv, "spec.claimRef.uid")
            if uid in replaced_claims and uid not in existing:
                yield Line(
                    f"PVC {claim_of(pv)} no longer uses volume {volume_id} (PV {qualified_name(pv)}). "
                    f"The volume is billed until you delete it ({RELEASED_PAGE})."
                )
