"""Check a volume and a load balancer, for which Hetzner bills an hour each."""

from collections.abc import Iterator, Sequence
from itertools import permutations
from typing import Final

from hcloud.load_balancers import BoundLoadBalancer

from oxide_components.clients.downloads import download
from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.services import Service
from oxide_components.clients.kubernetes.volumes import PersistentVolumeClaim, StorageClass
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.cluster.hetzner.verify_objects import NAME, balancer_name
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.commands.survey.verify_leftovers import network_id
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME
from oxide_components.common.process.progress import WaitTimeoutError, wait_until
from oxide_components.errors import listed

from . import scripts
from .checks import Check, Result, judged, skipped
from .pods import output_of
from .servers import SERVICE_SPEC, Servers

CHECKS: Final = (Check.VOLUME, Check.LOAD_BALANCER)
TIMEOUT: Final = 180.0

_SERVICE: Final = "load-balancer"
_PAGE: Final = "see docs/troubleshooting.md, 'A PVC or load balancer is Pending'"


class Balancer:
    """The constructor orders the load balancer, so that it starts during the volume's check."""

    def __init__(self, cluster: RecordedCluster, servers: Servers) -> None:
        self._cluster = cluster
        self._servers = servers
        self._namespace = servers.namespace
        self._name = balancer_name(cluster.name, network_id(cluster))
        self._obstacle = _obstacle(list(servers.nodes.values()))
        if servers.running and not self._obstacle:
            named = {BALANCER_NAME: self._name}
            spec = {**SERVICE_SPEC, "type": "LoadBalancer"}
            self._namespace.create(Service, _SERVICE, spec, annotations=named)

    def result(self) -> Result:
        if self._obstacle:
            return skipped(Check.LOAD_BALANCER, self._obstacle)
        findings = self._findings() if self._servers.running else self._servers.gaps
        return judged(Check.LOAD_BALANCER, "it responds, and all its targets are healthy", findings)

    def _findings(self) -> Iterator[Finding]:
        try:
            wait_until("the load balancer", None, TIMEOUT, self._problem, 5)
        except WaitTimeoutError:
            if problem := self._problem():
                step = "make sure that no host firewall or network policy blocks the node ports"
                yield Finding("load balancer", problem, step if self._address() else _PAGE)

    def _address(self) -> str:
        addresses = self._namespace.get(Service, _SERVICE).balancer_ips
        return next((address for address in addresses if "." in address), "")

    def _problem(self) -> str | None:
        if not (address := self._address()):
            return f"has no IP address. {self._namespace.warning(_SERVICE)}".removesuffix(". ")
        client = hetzner_api.client(self._cluster.account)
        with hetzner_api.explained(self._name):
            balancer = client.load_balancers.get_by_name(self._name)
        names = {node.provider_id: node.name for node in self._servers.nodes.values()}
        ids = (f"hcloud://{id_}" for id_ in _unhealthy(balancer))
        if unhealthy := [names.get(id_, id_) for id_ in ids]:
            return f"has unhealthy targets: {listed(unhealthy)}"
        try:
            body = download(f"http://{address}/small", max_bytes=1024, timeout=5)
        except OSError:
            return "does not respond to this machine"
        return None if body.strip() == NAME.encode() else "does not forward to the test pods"


def _obstacle(nodes: Sequence[KubeNode]) -> str:
    if not any(node.provider_id.startswith("hcloud://") for node in nodes):
        return "addons.cloudController is not enabled"
    if not any(node.is_balancer_target for node in nodes):
        return "all nodes are excluded from load balancers"
    return ""


def _unhealthy(balancer: BoundLoadBalancer | None) -> Iterator[int]:
    for target in (balancer and balancer.targets) or ():
        statuses = {health.status for health in target.health_status or ()}
        if target.server and statuses != {"healthy"}:
            yield target.server.id


def volume(servers: Servers) -> Result:
    """Write to a volume of the default StorageClass on one node, and read it on another."""
    defaults = [entry for entry in servers.namespace.api.all(StorageClass) if entry.is_default]
    if {entry.provisioner for entry in defaults} != {CSI_DRIVER}:
        return skipped(Check.VOLUME, "the default StorageClass is not one of addons.csi")
    if not servers.running:
        return judged(Check.VOLUME, "", servers.gaps)
    places = {
        name: servers.nodes[name].labels.get(f"{CSI_DRIVER}/location") for name in servers.running
    }
    if lacking := [name for name, place in places.items() if not place]:
        step = "look at its pod hcloud-csi-node: `kubectl -n kube-system get pods -o wide`"
        findings = (Finding(name, "has not registered the CSI driver", step) for name in lacking)
        return judged(Check.VOLUME, "", findings)
    # Prefer workers, whose names sort last. A volume cannot leave its location.
    pairs = (
        candidate
        for candidate in permutations(reversed(places), 2)
        if places[candidate[0]] == places[candidate[1]]
    )
    if (pair := next(pairs, None)) is None:
        return skipped(Check.VOLUME, "needs two nodes in one location")
    return judged(
        Check.VOLUME, f"written on {pair[0]}, and read on {pair[1]}", _move(servers, *pair)
    )


def _move(servers: Servers, writer: str, reader: str) -> Iterator[Finding]:
    namespace = servers.namespace
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}
    namespace.create(PersistentVolumeClaim, NAME, claim)
    for verb, node, script in (("write", writer, scripts.WRITE), ("read", reader, scripts.READ)):
        name = namespace.start(verb, node, script, claim=NAME)
        pod = namespace.wait(f"a pod to {verb} the volume", {node: name}, TIMEOUT)[node]
        if (output := output_of(pod)) is None:
            is_bound = namespace.get(PersistentVolumeClaim, NAME).volume_name
            reason = (not is_bound and namespace.warning(NAME)) or namespace.reason(pod)
            yield Finding(node, f"cannot {verb} a volume: {reason}", _PAGE)
            return
        namespace.api.call("DELETE", pod.path)
    if not (output or "").startswith(scripts.checksum()):
        step = "do not store data in this StorageClass, and report this as a bug"
        yield Finding(reader, f"reads other data from a volume than {writer} wrote", step)
