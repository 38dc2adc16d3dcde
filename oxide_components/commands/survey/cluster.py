"""Collect a cluster's current state, for `oxide status`, `diagnose` and `plan --refresh`."""

import sys
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, as_completed, wait
from contextlib import suppress
from dataclasses import replace
from enum import StrEnum
from threading import Thread
from typing import Any, Final
from urllib.parse import urlsplit

from hcloud import Client

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.helm_history import incomplete_releases
from oxide_components.clients.kubernetes.kinds import PodDisruptionBudget
from oxide_components.clients.kubernetes.kubeconfig import server_url
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.controllers import LogFormatError
from oxide_components.clients.talos.etcd import MemberStatus
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.identity.admin_address import stranger_address
from oxide_components.cluster.nodes.condition_status import unmet_conditions
from oxide_components.cluster.nodes.health import Health
from oxide_components.cluster.nodes.recorded_nodes import RecordedNode
from oxide_components.cluster.nodes.view import NodeView
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.commands.output.streams import allow
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.errors import OxideError, listed
from oxide_components.settings.catalogue import Catalogue

from . import verify_leftovers
from .deadlines import TimedApi, TimedTalosctl
from .hetzner import Servers, prices_of, servers_of
from .nodes import NodeReport, NodeSurvey, check_health, check_logs
from .workloads import Backups, Component, backups_of, components_of, is_settling, uncertified_nodes

THOROUGH_TIMEOUT: Final = 10.0
"""Seconds that `oxide diagnose` and `oxide plan --refresh` wait for a first response."""

_AFTER_ANSWER: Final = 10.0
"""Extra seconds allowed for further requests to an API that has already responded."""

STARTING_TIMEOUT: Final = 90.0
"""Seconds that `oxide status` and `diagnose` wait for pods that are starting."""

_POLL_INTERVAL: Final = 2.0


class Topic(StrEnum):
    """A subject of the checks. Users see the values in the lists of completed and failed checks."""

    SERVERS = "servers"
    PRICES = "prices and stock"
    API = "Kubernetes API"
    NODES = "node health"
    ETCD = "etcd"
    DRIFT = "versions and machine configs"
    LOGS = "Talos logs"
    COMPONENTS = "Cilium and add-ons"
    BUDGETS = "PodDisruptionBudgets"
    BACKUPS = "backups"
    CONDITIONS = "rollout.waitFor"
    MISMATCHES = "volumes and load balancers"


def brief_timeout(nodes: int) -> float:
    """Return the timeout in seconds for `oxide status`, which grows with the node count."""
    return 2.0 + 0.03 * nodes


class Survey:
    """
    A read-only snapshot of a cluster, which the constructor collects from all sources in parallel.

    If a source does not respond in time, its attributes stay None, and `unknown` has the reason.
    """

    def __init__(self, cluster: RecordedCluster, timeout: float) -> None:
        self.cluster = cluster
        self._timeout = timeout
        self._start = time.monotonic()
        self.unknown: dict[Topic, str] = {}
        self.servers: Servers | None = None
        self.catalogue: Catalogue | None = None
        self.disk_sizes: dict[str, int] = {}
        """The disk size of each server type, in GB."""
        self.hetzner_error: Exception | None = None
        self.api_errors: dict[str, str | None] = {}
        """The reason that each Kubernetes API endpoint is not ready, or None, by URL."""
        self.components: list[Component] | None = None
        self.incomplete_releases: dict[str, str] | None = None
        self.uncertified: list[str] | None = None
        """The nodes whose kubelets are waiting for a serving certificate."""
        self.budgets: list[PodDisruptionBudget] | None = None
        self.backups: Backups | None = None
        self.unmet_conditions: list[str] | None = None
        self.verify_leftovers: list[str] = []
        self._conditions = cluster.wait_conditions
        self.topics = [topic for topic in Topic if topic != Topic.CONDITIONS or self._conditions]
        # The logs belong to the check of machine configs, and are named only if they are missing.
        self.topics.remove(Topic.LOGS)
        # Only `oxide diagnose` adds this check.
        self.topics.remove(Topic.MISMATCHES)
        self.may_have_etcd_data = True
        self.refused_address: str | None = None
        """This machine's IP address, if the cluster is unreachable and no firewall allows it."""
        self.nodes: list[NodeReport] = []
        self._probes: list[Future[str]] = []
        self._calls: list[Future[Any]] = []
        with ThreadPoolExecutor(32) as self._threads:
            self._look()
        for call in self._calls:
            call.result()

    @property
    def ready_api_servers(self) -> list[str]:
        return [server for server, error in list(self.api_errors.items()) if not error]

    @property
    def is_reachable(self) -> bool:
        """Whether a node responds. The load balancer does not count: it may be open to everyone."""
        own = {endpoint.address for endpoint in self.cluster.control_planes}
        return any(urlsplit(server).hostname in own for server in self.ready_api_servers) or any(
            node.observed.talos_version for node in self.nodes
        )

    @property
    def is_bootstrapped(self) -> bool:
        return bool(
            self.cluster.outputs["kubeconfig"] or self.cluster.own.of(ResourceType.BOOTSTRAP)
        )

    @property
    def changing_nodes(self) -> set[str]:
        """The nodes that may be down only because an update stopped before it finished them."""
        update = self.cluster.last_update
        names = {*update.pending, *update.interrupted}
        if not update.errors:
            names.update(node.name for node in self.cluster.nodes if node.is_new)
            declared = {node.name for node in self.cluster.nodes}
            names.update(self.cluster.server_ids.keys() - declared)
            names.update(self.cluster.leaving_nodes)
        # Resuming the update cures neither a service that cannot start, nor a stuck learner.
        stuck = {
            node.name
            for node in self.nodes
            if node.given_up or node.has_failed_etcd or node.is_learner
        }
        return {node.name for node in self.nodes if node.name in names} - stuck

    @property
    def is_control_plane_changing(self) -> bool:
        """Whether `changing_nodes` explains an outage of etcd and the Kubernetes API."""
        return {endpoint.name for endpoint in self.cluster.control_planes} <= self.changing_nodes

    def await_starting_pods(self) -> None:
        """Query the workloads again while pods are starting. `pulumi up` waits only for nodes."""
        if not (self._lacks_pods() and all(node.is_ready for node in self.nodes if node.recorded)):
            return
        kubeconfig = self.cluster.outputs["kubeconfig"]
        api = TimedApi(kubeconfig, STARTING_TIMEOUT + _AFTER_ANSWER, self.ready_api_servers)
        deadline = time.monotonic() + STARTING_TIMEOUT
        # After an error, the last answers stand, and they report the missing pods.
        with suppress(OxideError):
            if not is_settling(api):
                return
            if sys.stderr.isatty():
                text = f"Waiting up to {STARTING_TIMEOUT:.0f} s for pods that are starting."
                print(text, file=sys.stderr)
            while self._lacks_pods() and time.monotonic() < deadline and is_settling(api):
                time.sleep(_POLL_INTERVAL)
                self.components = [*components_of(self.cluster, api)]
                self.budgets = api.all(PodDisruptionBudget)

    def _lacks_pods(self) -> bool:
        if any(component.ready < component.desired for component in self.components or ()):
            return True
        blocking = (budget for budget in self.budgets or () if budget.blocks_evictions)
        return any(budget.healthy_pods < budget.expected_pods for budget in blocking)

    def _look(self) -> None:
        talosconfig = self.cluster.outputs["talosconfig"]
        control_planes = self.cluster.control_planes
        servers = self._submit(self._ask_hetzner)
        with (
            TimedTalosctl(talosconfig, self._timeout) as quick,
            TimedTalosctl(talosconfig, 2 * self._timeout) as retry,
            TimedTalosctl(talosconfig, self._left()) as patient,
        ):
            kubernetes = self._submit(self._ask_kubernetes)
            # Wait briefly for Hetzner and Kubernetes. Their responses show which nodes are stopped
            # and need not be queried through Talos, and which are Ready and can be queried
            # together.
            hints: list[Future[Any]] = [servers, kubernetes]
            wait(hints, self._timeout / 3)
            self._list_nodes(*(_if_done(hint) for hint in hints))
            survey = NodeSurvey(
                quick=quick, retry=retry, patient=patient, control_planes=control_planes
            )
            survey.ask_talos(self.nodes, is_reachable=self.is_reachable)
            self.servers = servers.result()
            self._list_nodes(self.servers, answer := kubernetes.result())
            if answer:
                wait(self._probes)
                errors = self.api_errors
                failed = [
                    endpoint.name
                    for endpoint in control_planes
                    if errors.get(server_url(endpoint.address))
                ]
                # A hanging etcd member can have used up the time of the first client.
                kubeconfig = self.cluster.outputs["kubeconfig"]
                api = TimedApi(kubeconfig, self._timeout + _AFTER_ANSWER, answer[0].servers)
                check_health(self.nodes, Health(patient, api, control_planes), failed)
            members = [
                node.observed.is_voting for node in self.nodes if node.observed.is_control_plane
            ]
            if all(is_voting is False for is_voting in members):
                self.may_have_etcd_data = etcd.may_have_data(patient, control_planes)
        if not self.is_reachable:
            self.unknown[Topic.API] = "no control plane answers"
            self._look_up_address()
        elif not self.cluster.outputs["kubeconfig"]:
            self.unknown[Topic.API] = "the state has no kubeconfig yet"
        self._note_unknown_nodes()
        self._ask_logs()

    def _ask_logs(self) -> None:
        """Read the logs last, because they are large and could use up the other checks' time."""
        talosconfig = self.cluster.outputs["talosconfig"]
        try:
            with TimedTalosctl(talosconfig, self._timeout + _AFTER_ANSWER) as talosctl:
                check_logs(self.nodes, talosctl, self.cluster.control_planes)
        except LogFormatError as error:
            self.unknown.setdefault(Topic.NODES, str(error))
        except TalosError as error:
            self.unknown[Topic.LOGS] = str(error)

    def _left(self) -> float:
        return self._start + self._timeout + _AFTER_ANSWER - time.monotonic()

    def _submit[T](self, call: Callable[[], T]) -> Future[T]:
        self._calls.append(future := self._threads.submit(call))
        return future

    def _ask_hetzner(self) -> Servers | None:
        """Fetch the cluster's servers, and start fetching their prices in the background."""
        cluster = self.cluster

        def client() -> Client:
            return hetzner_api.lookup_client(cluster.account, 1.5 * self._timeout)

        def ask_prices(servers: Servers) -> None:
            if prices := self._try(Topic.PRICES, lambda: prices_of(cluster, client(), servers)):
                self.catalogue, self.disk_sizes = prices
            billed = self._try(Topic.PRICES, lambda: verify_leftovers.at_hetzner(cluster, client()))
            self.verify_leftovers.extend(billed or ())

        servers = self._try(Topic.SERVERS, lambda: servers_of(cluster, client()))
        if servers and not servers.is_elsewhere:
            self._submit(lambda: ask_prices(servers))
        else:
            self.unknown.setdefault(
                Topic.SERVERS, "the token belongs to a different Hetzner project than the cluster"
            )
            self.unknown[Topic.PRICES] = "the servers are unknown"
        return servers

    def _ask_kubernetes(self) -> tuple[KubernetesApi, list[KubeNode]] | None:
        """Return a ready API server's client and the Node objects, and start the other queries."""
        kubeconfig = self.cluster.outputs["kubeconfig"]

        def probe(server: str) -> str:
            self.api_errors[server] = quick.not_ready_reason(server)
            return server

        # The state has no kubeconfig until the Kubernetes API has been ready once.
        if kubeconfig:
            quick = TimedApi(kubeconfig, self._timeout)
            self._probes = [self._threads.submit(probe, url) for url in quick.servers]
        probes = as_completed(self._probes)
        serving = (server for future in probes if not self.api_errors[server := future.result()])
        if (first := next(serving, None)) is None:
            topics = [Topic.NODES, Topic.COMPONENTS, Topic.BUDGETS, Topic.BACKUPS]
            topics += [Topic.CONDITIONS] if self._conditions else []
            self.unknown |= dict.fromkeys(topics, "the Kubernetes API does not answer")
            return None
        api = TimedApi(kubeconfig, self._left(), [first])
        self._submit(lambda: self._ask_components(api))
        self._submit(lambda: self._ask_workloads(api))
        nodes = self._try(Topic.NODES, api.list_nodes)
        return None if nodes is None else (api, nodes)

    def _ask_components(self, api: KubernetesApi) -> None:
        self.components = self._try(Topic.COMPONENTS, lambda: [*components_of(self.cluster, api)])

    def _ask_workloads(self, api: KubernetesApi) -> None:
        self.budgets = self._try(Topic.BUDGETS, lambda: api.all(PodDisruptionBudget))
        self.backups = self._try(Topic.BACKUPS, lambda: backups_of(api))
        left = self._try(Topic.COMPONENTS, lambda: verify_leftovers.in_kubernetes(api))
        self.verify_leftovers.extend(left or ())
        self.incomplete_releases = self._try(Topic.COMPONENTS, lambda: incomplete_releases(api))
        if any(map(_requests_certificate, self.cluster.nodes)):
            self.uncertified = self._try(Topic.COMPONENTS, lambda: uncertified_nodes(api))
        self.unmet_conditions = self._try(
            Topic.CONDITIONS, lambda: unmet_conditions(api, self._conditions)
        )

    def _try[T](self, topic: Topic, ask: Callable[[], T]) -> T | None:
        try:
            return ask()
        except (OxideError, *ERRORS) as error:
            self.unknown[topic] = str(error)
            if topic == Topic.SERVERS:
                self.hetzner_error = error
            return None

    def _list_nodes(
        self, servers: Servers | None, kubernetes: tuple[KubernetesApi, list[KubeNode]] | None
    ) -> None:
        """Create or update a report for each node that the state, Hetzner or Kubernetes has."""
        recorded = {node.name: node for node in self.cluster.nodes}
        at_hetzner = servers.by_node if servers and not servers.is_elsewhere else None
        objects = {node.name: node for node in kubernetes[1]} if kubernetes else None
        reports = {node.name: node for node in self.nodes}
        for name in [*recorded, *sorted({*(at_hetzner or ()), *(objects or ())} - {*recorded})]:
            own = recorded.get(name)
            seen = NodeView(name=name, is_control_plane=bool(own and own.is_control_plane))
            report = reports.setdefault(name, NodeReport(observed=seen, recorded=own))
            report.server = at_hetzner.get(name) if at_hetzner else None
            # Mark a missing server as gone only if the stack declares the node. Any other node may
            # run outside Hetzner.
            if report.server or (own and at_hetzner is not None):
                report.observed = report.observed.with_server(report.server)
            if report.is_stopped and seen.is_control_plane:
                stopped = MemberStatus(not_voting_reason=report.observed.down_reason or "")
                report.observed = replace(report.observed, member=stopped)
            if objects is not None:
                report.observed = report.observed.with_node(objects.get(name))
        self.nodes = list(reports.values())
        # The name of an autoscaled node begins with a part of the autoscaler's Secret.
        allow(reports)

    def _look_up_address(self) -> None:
        def look_up() -> None:
            accesses = self.servers.temporary_access if self.servers else ()
            temporary = [access.address for access in accesses]
            self.refused_address = stranger_address([*admitted, *temporary])

        if admitted := self.cluster.admin_cidrs:
            # Use a daemon thread, so that a slow IP lookup service cannot delay the command.
            (thread := Thread(target=look_up, daemon=True)).start()
            thread.join(self._timeout / 3)

    def _note_unknown_nodes(self) -> None:
        own = [node for node in self.nodes if node.recorded and not node.is_stopped]
        gaps: Mapping[Topic, Iterator[NodeReport]] = {
            Topic.NODES: (node for node in own if node.is_healthy is None),
            Topic.ETCD: (
                node
                for node in own
                if node.observed.is_control_plane and node.observed.is_voting is None
            ),
            Topic.DRIFT: (node for node in own if node.observed.config is None),
        }
        for topic, nodes in gaps.items():
            if names := [node.name for node in nodes]:
                self.unknown.setdefault(topic, f"no answer from {listed(names)}")
            elif not (own or self.is_bootstrapped):
                self.unknown.setdefault(topic, "no server is running")


def _requests_certificate(node: RecordedNode) -> bool:
    config = node.wanted.config if node.wanted else ""
    return "rotate-server-certificates" in config or "serverTLSBootstrap" in config


def _if_done(future: Future[Any]) -> Any:
    return future.result() if future.done() else None
