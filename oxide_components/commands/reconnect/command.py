"""Shows what `oxide reconnect` will do, asks, and reports what is left."""

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.commands.diagnose import findings_with_fixes, unattributed_lines
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.findings.mismatches.check import lasting_mismatches
from oxide_components.commands.question import confirms
from oxide_components.commands.report_blocks import Line
from oxide_components.commands.state.recorded_cluster import recorded_cluster
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT
from oxide_components.commands.terminal import print_report
from oxide_components.commands.volumes.comparison import Assumptions, Comparison, can_compare
from oxide_components.commands.volumes.unbound import unbound_volumes
from oxide_components.common.process.progress import on_terminal
from oxide_components.errors import OxideError, listed
from oxide_components.provider.cluster_access import ClusterAccess

from .consent import agreed_bindings, check_chosen
from .decision import Binding
from .executor import Executor
from .nodes import restart_nodes
from .report import node_plan, remaining_findings, volume_plan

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


def reconnect(pulumi: PulumiCli, request: Request) -> int:
    """Return the exit code, which is 1 if the user has more to do than a refresh."""
    cluster = recorded_cluster(pulumi)
    if not can_compare(cluster):
        raise OxideError(
            "the stack has only a worker pool or standalone components, so Oxide cannot tell which "
            "volumes are the cluster's. Run this command in the stack of the whole cluster"
        )
    api = KubernetesApi(cluster.outputs["kubeconfig"], 3 * THOROUGH_TIMEOUT)
    assumptions = Assumptions(wanted_volumes=request.volumes, is_restored=request.after_restore)
    try:
        comparison = Comparison.of(cluster, api, assumptions)
    except OxideError as error:
        raise OxideError(
            f"{error}. Nothing was changed; `oxide diagnose` shows the cause"
        ) from None
    check_chosen(comparison)
    bindings = agreed_bindings(comparison, may_ask=not request.confirmed)
    plan = [*volume_plan(comparison, bindings)]
    if request.after_restore:
        plan += node_plan(comparison)
    if not plan:
        return _report(pulumi, comparison, [], {})
    print_report([*plan, Line(_CAUTION, indent=0, always_wrap=True)])
    if not (request.confirmed or confirms()):
        print("Nothing was changed.", file=sys.stderr)
        return 1
    try:
        failures, unfinished = _carry_out(api, comparison, bindings, request)
        return _report(pulumi, comparison.current(api), failures, unfinished)
    except OxideError as error:
        raise OxideError(f"{error}. To resume, run `{request.command}`") from None


def _carry_out(
    api: KubernetesApi, comparison: Comparison, bindings: Mapping[str, Binding], request: Request
) -> tuple[list[Finding], dict[str, str]]:
    """Return the failures of nodes, and why each unfinished volume still needs an action."""
    cluster = comparison.cluster
    access = ClusterAccess(
        cluster_name=cluster.name,
        control_planes=cluster.control_planes,
        talosconfig=cluster.outputs["talosconfig"],
    )
    failures = []
    with on_terminal(), access.locked() as talosctl:
        if request.after_restore:
            failures = restart_nodes(api, talosctl, comparison)
        return failures, Executor(api, comparison, bindings).run()


def _report(
    pulumi: PulumiCli, comparison: Comparison, failures: list[Finding], unfinished: dict[str, str]
) -> int:
    def advice(text: str) -> str:
        return comparison.cluster.advice(text, pulumi.cluster)

    mismatches = lasting_mismatches(comparison)
    findings = [
        replace(finding.masked(), next_step=advice(finding.next_step))
        for finding in (*failures, *remaining_findings(comparison, mismatches, unfinished))
    ]
    summary = "Nothing is left to reconnect."
    if findings:
        summary = "Decide on each item above before you refresh the stack."
    elif waiting := [entry.claim or "" for entry in unbound_volumes(comparison)]:
        summary += f" Volumes are reserved for the missing PVCs {listed(waiting)}."
    if comparison.is_after_restore and not findings:
        summary += " Run `pulumi up --refresh` next."
    print_report(
        [*findings_with_fixes(findings), *unattributed_lines(mismatches), Line(advice(summary))]
    )
    return int(bool(findings))
