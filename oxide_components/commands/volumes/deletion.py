"""`oxide volumes delete`: show what goes, ask, look again, and delete it."""

import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

from oxide_components.clients.hetzner.billing import Billing
from oxide_components.clients.kubernetes.api import ApiUnavailableError
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.cluster.storage.unused_volumes import VolumeDeletion
from oxide_components.cluster.storage.volumes import ClusterVolume
from oxide_components.commands.output.streams import publishable
from oxide_components.commands.question import confirms
from oxide_components.commands.report_blocks import Block, Line, Styled, Tone
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.survey.comparison import StackComparison
from oxide_components.commands.terminal import print_report
from oxide_components.common.process.progress import on_terminal, stop_if_interrupted
from oxide_components.errors import OxideError, listed

from .listing import sum_of, sum_text, volume_data, volume_table
from .sources import prices_of, ready_api, whole_cluster


def delete_volumes(pulumi: PulumiCli, ids: Sequence[str], *, confirmed: bool) -> int:
    """Delete none if one is refused. Return the exit code, which is 1 if an ID is unknown."""
    cluster = whole_cluster(pulumi)
    with _unless_unknown():
        comparison = StackComparison.of(cluster, ready_api(cluster))
    named = [VolumeDeletion.of(comparison, volume_id) for volume_id in ids]
    _check(comparison, (deletion.refusal for deletion in named))
    # An interrupted run may have deleted these, so they do not stop the others.
    if unknown := [deletion.id for deletion in named if not deletion.exists]:
        text = f"oxide: the project has no volume {listed(unknown)}; `oxide volumes` lists the IDs"
        print(cluster.advice(text, pulumi.cluster), file=sys.stderr)
    if shown := [deletion for deletion in named if deletion.exists]:
        print_report([*_plan(comparison, shown, prices_of(cluster))])
        if not (confirmed or confirms()):
            hint = "" if sys.stdin.isatty() else " To confirm without a terminal, add --yes."
            print(f"Nothing was deleted.{hint}", file=sys.stderr)
            return 1
        with _unless_unknown():
            comparison = comparison.current()
        _delete(comparison, shown)
    return int(bool(unknown))


@contextmanager
def _unless_unknown() -> Iterator[None]:
    try:
        yield
    except ApiUnavailableError as error:
        raise OxideError(
            f"the use of the volumes is unknown: {error}. Nothing was deleted; `oxide diagnose` "
            "shows the cause"
        ) from None


def _check(comparison: Comparison, refusals: Iterable[str | None]) -> None:
    if comparison.is_restore_unsettled:
        raise OxideError(
            "etcd was restored, so Kubernetes may not know which volumes are in use. Nothing was "
            f"deleted. Run `{comparison.command}` and `pulumi up --refresh` first "
            "(docs/restore.md#after-a-restore)"
        )
    if reasons := [*filter(None, refusals)]:
        raise OxideError("\n  ".join(["Nothing was deleted:", *reasons]))


def _plan(
    comparison: Comparison, deletions: Sequence[VolumeDeletion], prices: Billing | None
) -> Iterator[Block]:
    entries = [deletion.entry for deletion in deletions if deletion.entry]
    if volumes := [volume_data(entry, prices) for entry in entries]:
        currency = prices.currency if prices else None
        yield volume_table(volumes, currency)
        yield Line()
        total = sum_text(sum_of(volumes, prices), currency)
        yield Line(Styled("To delete with all data: ", Tone.HARM, bold=True), total)
    if pvs := [pv.name for deletion in deletions for pv in deletion.pvs]:
        yield Line(Styled("Released PVs to delete: ", bold=True), publishable(listed(pvs, 8)))
    for text in _expectations(comparison, entries):
        yield Line(Styled(publishable(text), Tone.WARNING))
    if volumes:
        yield Line("Hetzner cannot restore a deleted volume.")


def _expectations(comparison: Comparison, entries: Sequence[ClusterVolume]) -> Iterator[str]:
    """Name the volumes whose PVC exists again or will."""
    stateful_sets = {
        prefix: stateful_set.qualified_name
        for stateful_set in comparison.kubernetes.stateful_sets
        for prefix in stateful_set.claim_prefixes
    }
    for entry in entries:
        if entry.claim is None:
            continue
        result = f"will get an empty volume instead of volume {entry.id}."
        prefix, _, ordinal = entry.claim.rpartition("-")
        if entry.other_pv:
            yield f"Volume {entry.id} {entry.description}. Check that the PVC has its data."
        elif entry.live_claim or entry.claim in comparison.state.claim_names:
            yield f"PVC {entry.claim} is still wanted, and {result}"
        elif ordinal.isdigit() and prefix in stateful_sets:
            yield f"If StatefulSet {stateful_sets[prefix]} needs PVC {entry.claim} again, it {result}"


def _delete(comparison: Comparison, shown: Sequence[VolumeDeletion]) -> None:
    deletions = [VolumeDeletion.of(comparison, deletion.id) for deletion in shown]
    _check(comparison, map(VolumeDeletion.refusal_since, deletions, shown, strict=True))
    with on_terminal():
        for index, deletion in enumerate(deletions):
            try:
                stop_if_interrupted(f"the deletion of volume {deletion.id}")
                deletion.carry_out(comparison)
            except OxideError as error:
                rest = " ".join(left.id for left in deletions[index:])
                raise OxideError(f"{error}. To resume, run `oxide volumes delete {rest}`") from None
            print(f"Deleted volume {deletion.id}.", flush=True)
