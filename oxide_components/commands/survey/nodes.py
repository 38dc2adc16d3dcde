"""Query all nodes of a cluster in parallel, with few talosctl calls and a time limit."""

from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final

from hcloud.servers import BoundServer

from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.boot import RUNNING, UnfinishedBoot, explain_stage
from oxide_components.clients.talos.controllers import Section
from oxide_components.clients.talos.many_nodes import TalosNodes
from oxide_components.clients.talos.node_api import Service, TalosNode
from oxide_components.clients.talos.startup import may_lack_kubernetes_images, stopped_component
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.clients.talos.volume_status import VolumeStatus
from oxide_components.cluster.machine_config.config_diff import api_server_tag, summary
from oxide_components.cluster.nodes.health import Health
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.recorded_nodes import RecordedNode
from oxide_components.cluster.nodes.steps import config_changes, needs_system, needs_type, steps
from oxide_components.cluster.nodes.view import NodeView, Power
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.errors import OxideError

_GROUP: Final = 25
"""The maximum number of nodes that one talosctl process queries."""
_PROCESSES: Final = 16


@dataclass(kw_only=True)
class NodeReport:
    """One node or server, as the state, Hetzner, Kubernetes and Talos report it."""

    observed: NodeView
    recorded: RecordedNode | None = None
    """None if the node is autoscaled, was removed, or belongs to another stack."""
    server: BoundServer | None = None
    unhealthy: str | None = None
    """The reason that the node fails the health check. None if it passes or was not checked."""
    is_healthy: bool | None = None
    unfinished_boot: UnfinishedBoot | None = None
    config_problems: dict[Section, str] = field(default_factory=dict)
    """The parts of its machine config that Talos cannot apply."""
    stopped_component: str = ""
    """Read only from a control plane that is not Ready, but whose etcd works."""
    may_lack_images: bool = False
    """Read like `stopped_component`."""
    etcd_service: Service | None = None
    """Read only from a control plane whose etcd does not vote."""
    member: etcd.MemberStatus | None = None
    given_up: dict[str, str] = field(default_factory=dict)
    """The last event of each failed service that Talos no longer restarts, by service name."""
    volumes: Sequence[VolumeStatus] = ()
    """Read only from a node whose desired config has a user volume."""

    @property
    def name(self) -> str:
        return self.observed.name

    @property
    def address(self) -> str:
        """The node's private IP address. Empty if unknown."""
        node = self.observed.node
        recorded = self.recorded.private_address if self.recorded else ""
        return recorded or (node.internal_address if node else "")

    @property
    def is_ready(self) -> bool:
        return self.observed.is_ready

    @property
    def is_learner(self) -> bool:
        return bool(self.member and self.member.is_learner)

    @property
    def has_failed_etcd(self) -> bool:
        """Whether etcd cannot start, because it lacks its image or has rejected a snapshot."""
        service = self.etcd_service
        return service is not None and (
            service.is_given_up or service.is_retried or service.has_rejected_snapshot
        )

    @property
    def is_stopped(self) -> bool:
        return self.observed.power in (Power.OFF, Power.GONE)

    @cached_property
    def api_server_tag(self) -> str:
        """The API server's version in the node's machine config. Empty if unknown."""
        return api_server_tag(self.observed.config) if self.observed.config else ""

    @cached_property
    def steps(self) -> list[Do] | None:
        """The actions that `pulumi up --refresh` would take on this node. None if unknown."""
        wanted = self.recorded and self.recorded.wanted
        if not wanted or self.observed.config is None:
            return None
        is_whole = None not in (self.observed.server_type, self.observed.talos_version)
        return steps(self.observed, wanted) if is_whole else None

    @cached_property
    def drift(self) -> dict[str, str]:
        """A description of each known drift, by its kind, such as "Talos" or "config"."""
        seen = self.observed
        wanted = self.recorded and self.recorded.wanted
        differences = {}
        if not (self.recorded and wanted):
            return {}
        if needs_type(seen, wanted):
            differences["type"] = f"server type {seen.server_type} instead of {wanted.server_type}"
        if seen.talos_version not in (None, wanted.talos_version):
            differences["Talos"] = f"Talos {seen.talos_version} instead of {wanted.talos_version}"
        elif needs_system(seen, wanted):
            differences["extensions"] = "different Talos extensions"
        if keys := config_changes(seen, wanted):
            differences["config"] = f"a different machine config ({summary(keys)})"
        is_unfinished = self.steps or seen.journal or self.recorded.is_pending
        if self.steps is not None and is_unfinished and not differences:
            differences["unfinished"] = "an unfinished change"
        # Compare the Kubernetes version separately, because `steps` does not include Kubernetes
        # upgrades.
        version = self.recorded.kubernetes_version
        kubelet = seen.node and seen.node.kubelet_version
        if version and kubelet and kubelet != f"v{version}":
            differences["Kubernetes"] = f"Kubernetes {kubelet} instead of v{version}"
        return differences


@dataclass(frozen=True, kw_only=True)
class NodeSurvey:
    """Adds the answers of Talos and etcd to the reports. The clients have different deadlines."""

    quick: Talosctl
    """For the first call to a node, which may be down or behind a firewall."""
    retry: Talosctl
    """For each Ready node alone, after the call to its group has failed."""
    patient: Talosctl
    """For further calls to a node that has responded."""
    control_planes: Sequence[Endpoint]

    def ask_talos(self, reports: Sequence[NodeReport], *, is_reachable: bool) -> None:
        """Update the reports in place. If `is_reachable`, one call queries several Ready nodes."""
        asked = [report for report in reports if report.address and not report.is_stopped]
        ready = [report for report in asked if report.is_ready and report.recorded and is_reachable]
        undeclared = [report for report in asked if report.is_ready and not report.recorded]
        others = [
            report
            for report in asked
            if not (report.is_ready and (is_reachable or not report.recorded))
        ]
        with ThreadPoolExecutor(_PROCESSES) as threads:
            calls = [threads.submit(self._ask_group, group) for group in _groups(ready)]
            calls += [threads.submit(self._ask_stages, group) for group in _groups(undeclared)]
            calls += [threads.submit(self._ask_alone, report, self.quick) for report in others]
        for call in calls:
            call.result()

    def _ask_group(self, group: Sequence[NodeReport]) -> None:
        try:
            self._read(group, self.quick)
        except TalosError:
            # Retry the nodes one by one. The call can fail because one node has just died and still
            # looks Ready, or because this machine is slow.
            _each(lambda report: self._ask_alone(report, self.retry), group)

    def _ask_alone(self, report: NodeReport, first: Talosctl) -> None:
        try:
            self._read([report], first)
        except TalosError as error:
            report.observed = replace(report.observed, talos_error=str(error))

    def _ask_stages(self, group: Sequence[NodeReport]) -> None:
        """Ask nodes that the stack does not declare. The autoscaler can delete one at any time."""
        nodes = TalosNodes(self.quick, [report.address for report in group], self.control_planes)
        try:
            self._note_stages(group, nodes.stages())
        except TalosError:
            if len(group) > 1:
                _each(lambda report: self._ask_stages([report]), group)

    def _note_stages(self, group: Sequence[NodeReport], stages: Mapping[str, str]) -> None:
        def note(report: NodeReport) -> None:
            machine = TalosNode(self.patient, report.name, report.address, self.control_planes)
            if (stage := stages.get(report.address, "unknown")) != RUNNING:
                report.unfinished_boot = explain_stage(machine, stage)

        _each(note, group)

    def _read(self, group: Sequence[NodeReport], first: Talosctl) -> None:
        addresses = [report.address for report in group]
        versions = TalosNodes(first, addresses, self.control_planes).versions()
        nodes = TalosNodes(self.patient, addresses, self.control_planes)
        with_schematic = {
            node.address for node in group if node.recorded and node.recorded.has_new_schematic
        }
        with_volumes = [
            node.address for node in group if node.recorded and node.recorded.has_user_volumes
        ]
        disks = TalosNodes(self.patient, with_volumes, self.control_planes)
        with ThreadPoolExecutor() as threads:
            configs = threads.submit(nodes.configs)
            stages = threads.submit(nodes.stages)
            schematics = threads.submit(nodes.schematics if with_schematic else dict)
            volumes = threads.submit(disks.volumes if with_volumes else dict)
            _each(self._ask_services, group)
        self._note_stages(group, stages.result())
        for report in group:
            report.volumes = volumes.result().get(report.address, ())
            report.observed = replace(
                report.observed,
                talos_version=versions.get(report.address),
                schematic=schematics.result().get(report.address)
                if report.address in with_schematic
                else None,
                config=configs.result().get(report.address),
            )

    def _ask_services(self, report: NodeReport) -> None:
        failing = [] if report.is_ready else ["kubelet"]
        if me := [endpoint for endpoint in self.control_planes if endpoint.name == report.name]:
            report.member = etcd.member_status(self.patient, me[0])
            report.observed = replace(report.observed, member=report.member)
            failing += [] if report.member.is_voting else ["etcd"]
        machine = TalosNode(self.patient, report.name, report.address, me or self.control_planes)
        for name in failing:
            with suppress(TalosError):
                if (service := machine.service(name)).is_given_up:
                    report.given_up[name] = service.event
                if name == "etcd":
                    report.etcd_service = service
        if report.observed.is_voting and not report.is_ready:
            report.may_lack_images = may_lack_kubernetes_images(machine)
            with suppress(TalosError):
                report.stopped_component = stopped_component(machine)


def check_health(reports: Sequence[NodeReport], health: Health, skipped: Collection[str]) -> None:
    """Add the result of the health check to each report. `skipped` have a failing API server."""

    def check(report: NodeReport) -> None:
        seen = report.observed
        # Skip an unreachable control plane, which would only time out again.
        if (
            seen.is_control_plane
            and report.is_ready
            and (seen.is_voting is None or report.name in skipped)
        ):
            return
        with suppress(OxideError):
            report.unhealthy = health.unhealthy_reason_of(report.name, seen.node)
            report.is_healthy = not (report.unhealthy or report.unfinished_boot)

    _each(check, reports)


def check_logs(
    reports: Sequence[NodeReport], talosctl: Talosctl, control_planes: Sequence[Endpoint]
) -> None:
    """Add the `config_problems` of the nodes that have responded. Raise if a log is unreadable."""

    def check(group: Sequence[NodeReport]) -> None:
        addresses = [report.address for report in group]
        failures = TalosNodes(talosctl, addresses, control_planes).config_failures()
        for report in group:
            machine = TalosNode(talosctl, report.name, report.address, control_planes)
            for failure in failures.get(report.address, ()):
                if failure.is_repeated:
                    report.config_problems[failure.section] = failure.problem(machine)

    responding = [report for report in reports if report.observed.talos_version]
    with ThreadPoolExecutor(_PROCESSES) as threads:
        calls = [threads.submit(check, group) for group in _groups(responding)]
    for call in calls:
        call.result()


def _groups(reports: Sequence[NodeReport]) -> list[Sequence[NodeReport]]:
    return [reports[start : start + _GROUP] for start in range(0, len(reports), _GROUP)]


def _each(action: Callable[[NodeReport], None], reports: Sequence[NodeReport]) -> None:
    with ThreadPoolExecutor(_PROCESSES) as threads:
        list(threads.map(action, reports))
