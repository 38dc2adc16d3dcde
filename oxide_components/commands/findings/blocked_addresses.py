"""The findings of `oxide diagnose` for blocked IP addresses, and for unfinished changes of one."""

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.talos.blocked_address import explanation, probe
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.hetzner.address_swap import unfinished_swaps
from oxide_components.cluster.hetzner.project import Project, public_address
from oxide_components.commands.advice import for_stack
from oxide_components.commands.survey.cluster import Survey
from oxide_components.commands.survey.nodes import NodeReport
from oxide_components.errors import OxideError

from .finding import Finding, Severity
from .hetzner import kind_of


def with_blocked_addresses(survey: Survey, findings: Sequence[Finding]) -> list[Finding]:
    """Put these findings first, in place of the other findings of the same nodes."""
    swaps = [*_swaps(survey)]
    causes = {finding.subject: finding for finding in _blocked(survey)}
    # A blocked node keeps its old address on purpose.
    unused = [
        swap for swap in swaps if swap.severity == Severity.WARNING and swap.subject not in causes
    ]
    causes |= {
        finding.subject: finding for finding in swaps if finding.severity == Severity.PROBLEM
    }
    stack = survey.cluster.stack
    first = [
        replace(finding, next_step=for_stack(finding.next_step, stack))
        for finding in causes.values()
    ]
    return [*first, *(finding for finding in findings if finding.subject not in causes), *unused]


def _blocked(survey: Survey) -> Iterator[Finding]:
    suspects = [node for node in survey.nodes if _is_suspect(node)]
    if not suspects:
        return
    cluster = survey.cluster
    with Talosctl(cluster.outputs["talosconfig"]) as talosctl, ThreadPoolExecutor(16) as threads:
        machines = (
            TalosNode(talosctl, node.name, node.address, cluster.control_planes)
            for node in suspects
        )
        answers = list(threads.map(probe, machines))
    for node, is_blocked in zip(suspects, answers, strict=True):
        if is_blocked:
            is_autoscaled = kind_of(survey, node) == "autoscaled"
            address = public_address(node.server) if node.server else ""
            yield Finding(node.name, *explanation(node.name, address, is_autoscaled=is_autoscaled))


def _is_suspect(report: NodeReport) -> bool:
    seen = report.observed
    is_starting = seen.is_control_plane and not report.is_ready
    return bool(report.server and seen.talos_version and (seen.looks_down or is_starting))


def _swaps(survey: Survey) -> Iterator[Finding]:
    cluster = survey.cluster
    swaps = []
    if survey.servers and not survey.servers.is_elsewhere:
        with suppress(OxideError):
            client = hetzner_api.lookup_client(cluster.account)
            swaps = unfinished_swaps(Project(cluster.name, client, cluster.identity.uid))
    nodes = {node.name for node in survey.nodes if node.recorded and node.server}
    changing = {swap.node for swap in swaps if swap.is_new} & nodes
    for name in sorted(changing):
        step = f"run `oxide replace {name} --new-address`"
        yield Finding(name, "the change of its IP address has not finished", step)
    for swap in swaps:
        if not (swap.node in changing or swap.address.assignee_id):
            problem = f"the unused primary IP {swap.address.ip} is still billed"
            step = f"run `hcloud primary-ip delete {swap.address.id}`"
            yield Finding(swap.node, problem, step, Severity.WARNING)
