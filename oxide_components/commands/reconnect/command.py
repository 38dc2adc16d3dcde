"""Shows what `oxide reconnect` will do, asks, and reports what is left."""

import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.storage.bindings import unbound_volumes
from oxide_components.cluster.storage.comparison import Assumptions
from oxide_components.cluster.storage.inheritance import Inheritance, inheritances, relabel
from oxide_components.cluster.storage.reconnect.decision import Binding
from oxide_components.cluster.storage.reconnect.executor import Executor
from oxide_components.cluster.storage.restore_stop import settle_restore
from oxide_components.commands.diagnose import findings_with_fixes, unattributed_lines
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.findings.mismatches.check import lasting_mismatches
from oxide_components.commands.output.streams import allow
from oxide_components.commands.question import confirms
from oxide_components.commands.report_blocks import Block, Line
from oxide_components.commands.state.recorded_cluster import RecordedCluster, recorded_cluster
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT
from oxide_components.commands.survey.comparison import StackComparison, require_whole
from oxide_components.commands.terminal import print_report
from oxide_components.common.process.progress import on_terminal
from oxide_components.errors import OxideError, listed

from .consent import agreed_bindings, check_chosen
from .nodes import delete_orphaned_nodes, register_nodes
from .reboots import Reboots, WorkersDownError, check_clock, check_local_data, check_talos_api
from .report import (
    exchanged_claims,
    node_plan,
    relabelling_plan,
    released_lines,
    remaining_findings,
    unchecked_lines,
    volume_plan,
)

_CAUTION = (
    "Oxide looks again before each step, and also detaches volumes whose pods move meanwhile. It "
    "never detaches a volume that may be mounted, and deletes none."
)


@dataclass(frozen=True, kw_only=True)
class Request:
    """The command-line arguments of `oxide reconnect`."""

    volumes: Sequence[str] = ()
    after_restore: bool = False
    confirmed: bool = False

    @property
    def command(self) -> str:
        flags = {"--after-restore": self.after_restore, "--yes": self.confirmed}
        return " ".join(["oxide reconnect", *filter(flags.get, flags), *self.volumes])


@dataclass(frozen=True)
class _Result:
    comparison: StackComparison
    failures: Sequence[Finding] = ()
    """Those of nodes."""
    unfinished: Mapping[str, str] = frozendict()
    """Why each volume still needs an action, by its ID."""


def reconnect(pulumi: PulumiCli, request: Request) -> int:
    """Return the exit code, which is 1 if the user has more to do than a refresh."""
    cluster = recorded_cluster(pulumi)
    require_whole(cluster)
    api = KubernetesApi(cluster.outputs["kubeconfig"], 3 * THOROUGH_TIMEOUT)
    comparison = _checked_comparison(cluster, api, request)
    offered = inheritances(comparison) if request.after_restore else []
    inherited = [inheritance for inheritance in offered if not inheritance.running]
    # Plan for the volumes that are relabelled too, so that one question covers everything.
    planned = comparison.with_former_owners([entry.owner for entry in inherited])
    check_chosen(planned)
    bindings = agreed_bindings(planned, may_ask=not request.confirmed)
    if plan := [*relabelling_plan(comparison, inherited), *_plan(planned, bindings, request)]:
        print_report([*plan, Line(_CAUTION, indent=0, always_wrap=True)])
        if not (request.confirmed or confirms()):
            print("Nothing was changed.", file=sys.stderr)
            return 1
    try:
        if plan:
            result = _carry_out(api, comparison, inherited, bindings, request)
        else:
            result = (
                _await_workers(api, comparison) if request.after_restore else _Result(comparison)
            )
        settle_restore(result.comparison, [node.name for node in cluster.control_planes])
        return _report(pulumi, result, replaced_claims=exchanged_claims(comparison, bindings))
    except OxideError as error:
        raise OxideError(f"{error}. To resume, run `{request.command}`") from None


def _checked_comparison(
    cluster: RecordedCluster, api: KubernetesApi, request: Request
) -> StackComparison:
    assumptions = Assumptions(wanted_volumes=request.volumes, is_restored=request.after_restore)
    if request.after_restore:
        check_talos_api(cluster)
    try:
        comparison = StackComparison.of(cluster, api, assumptions)
        allow(comparison.kubernetes.nodes)
    except OxideError as error:
        raise OxideError(
            f"{error}. Nothing was changed; `oxide diagnose` shows the cause"
        ) from None
    if request.after_restore:
        check_clock(comparison)
        check_local_data(api, comparison)
        if lines := [*unchecked_lines(comparison)]:
            print_report(lines)
    return comparison


def _plan(
    comparison: StackComparison, bindings: Mapping[str, Binding], request: Request
) -> list[Block]:
    if not request.after_restore:
        return [*volume_plan(comparison, bindings)]
    rebooted = comparison.without_outdated(comparison.outdated_workers)
    return [*volume_plan(rebooted, bindings), *node_plan(comparison)]


@contextmanager
def _talosctl(cluster: RecordedCluster) -> Iterator[Talosctl]:
    access = ClusterAccess(
        cluster_name=cluster.name,
        control_planes=cluster.control_planes,
        talosconfig=cluster.outputs["talosconfig"],
    )
    with on_terminal(), access.locked() as talosctl:
        yield talosctl


def _await_workers(api: KubernetesApi, comparison: StackComparison) -> _Result:
    """Change nothing, but do not succeed while a worker is not back from its reboot."""
    try:
        with _talosctl(comparison.cluster) as talosctl:
            Reboots(api, talosctl, comparison).await_earlier_run()
    except WorkersDownError as error:
        return _Result(comparison, error.findings)
    return _Result(comparison)


def _carry_out(
    api: KubernetesApi,
    comparison: StackComparison,
    inherited: Sequence[Inheritance],
    bindings: Mapping[str, Binding],
    request: Request,
) -> _Result:
    failures: list[Finding] = []
    with _talosctl(comparison.cluster) as talosctl:
        for inheritance in inherited:
            relabel(comparison, inheritance)
        if request.after_restore:
            failures, comparison = _renew_nodes(api, talosctl, comparison, bindings)
        unfinished = Executor(comparison, bindings).run()
    current = StackComparison.of(comparison.cluster, api, comparison.assumptions)
    return _Result(current, failures, unfinished)


def _renew_nodes(
    api: KubernetesApi,
    talosctl: Talosctl,
    announced: StackComparison,
    bindings: Mapping[str, Binding],
) -> tuple[list[Finding], StackComparison]:
    """Return the failures, and the comparison without the workers that have booted."""
    delete_orphaned_nodes(api, announced)
    failures = register_nodes(api, talosctl, announced)
    comparison = announced
    # Reserve each volume as early as possible: a rebooted GitOps controller creates lost PVCs.
    Executor(comparison, bindings).advance()
    try:
        for names in Reboots(api, talosctl, announced).run():
            failures = [finding for finding in failures if finding.subject not in names]
            comparison = comparison.without_outdated(names)
            Executor(comparison, bindings).advance()
    except WorkersDownError as error:
        failures += error.findings
    return failures, comparison


def _report(pulumi: PulumiCli, result: _Result, *, replaced_claims: Collection[str]) -> int:
    comparison = result.comparison

    def advice(text: str) -> str:
        return comparison.cluster.advice(text, pulumi.cluster)

    mismatches = lasting_mismatches(comparison)
    failed = {finding.subject for finding in result.failures}
    others = remaining_findings(comparison, mismatches, result.unfinished)
    remaining = [*result.failures, *(entry for entry in others if entry.subject not in failed)]
    findings = [
        replace(finding.masked(), next_step=advice(finding.next_step)) for finding in remaining
    ]
    summary = "Nothing is left to reconnect."
    if findings:
        summary = "Decide on each item above before you refresh the stack."
    elif waiting := [entry.claim or "" for entry in unbound_volumes(comparison)]:
        summary += f" Volumes are reserved for the missing PVCs {listed(waiting)}."
    if comparison.is_after_restore and not findings:
        summary += " Run `pulumi up --refresh` next."
    print_report(
        [
            *findings_with_fixes(findings),
            *released_lines(comparison, replaced_claims),
            *unattributed_lines(mismatches),
            Line(advice(summary)),
        ]
    )
    return int(bool(findings))
