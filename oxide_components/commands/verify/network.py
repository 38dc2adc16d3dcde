"""Send traffic from a pod on each node: to its neighbours, DNS, a Service and the outside."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from oxide_components.clients.kubernetes.services import Service
from oxide_components.clients.kubernetes.workloads import Deployment
from oxide_components.cluster.addons.metadata_policy import METADATA_ADDRESS
from oxide_components.cluster.hetzner.verify_objects import NAME
from oxide_components.commands.findings.finding import Finding
from oxide_components.common.facts.hetzner_limits import PRIVATE_NETWORK_MTU

from . import scripts
from .checks import Check, Result, Status, judged, skipped, unchecked
from .pods import output_of
from .scripts import Answer, Probe
from .servers import SERVICE_SPEC, Servers

CHECKS: Final = (Check.POD_NETWORK, Check.DNS, Check.SERVICE, Check.EGRESS, Check.METADATA)

_PROBE_TIMEOUT: Final = 90.0
_REGISTRY: Final = "registry.k8s.io"
_CILIUM: Final = (
    "look at the node's Cilium agent (`kubectl -n kube-system get pods -l k8s-app=cilium -o wide`) "
    "and at cluster-wide network policies"
)
_MTU: Final = (
    "check patches and Helm values that set an MTU: the private network carries "
    f"{PRIVATE_NETWORK_MTU} bytes, including Cilium's overhead"
)


def run_checks(servers: Servers, wanted: Collection[Check]) -> list[Result]:
    """Start a client pod on each node, wait for the pods, and judge the answers that they got."""
    namespace = servers.namespace
    namespace.create(Service, NAME, SERVICE_SPEC)
    service = namespace.get(Service, NAME).cluster_ip
    neighbours = _neighbours(list(servers.running))
    chains = {
        node: list(_chains(servers, neighbours[node], service, wanted)) for node in neighbours
    }
    pods = {node: namespace.start("client", node, scripts.probing(chains[node])) for node in chains}
    answers_by_node = {}
    gaps = servers.gaps
    for node, pod in namespace.wait("the traffic", pods, _PROBE_TIMEOUT).items():
        answers = scripts.answers(output_of(pod) or "")
        if all(chain[0].name in answers for chain in chains[node]):
            answers_by_node[node] = answers
        else:
            gaps.append(unchecked(node, f"its test pod sent no result: {namespace.reason(pod)}"))
    return _Traffic(servers, wanted, neighbours, answers_by_node, gaps).results()


def _neighbours(ring: list[str]) -> dict[str, list[str]]:
    return {
        node: list(dict.fromkeys([ring[index - 1], ring[(index + 1) % len(ring)]]))
        for index, node in enumerate(ring)
    }


def _chains(
    servers: Servers, peers: list[str], service: str, wanted: Collection[Check]
) -> Iterator[list[Probe]]:
    if Check.POD_NETWORK in wanted:
        for peer in peers:
            address = servers.running[peer].address
            yield [scripts.small(peer, address), scripts.large(f"large.{peer}", address)]
    probes = {
        Check.DNS: scripts.dns(Check.DNS, service),
        Check.SERVICE: scripts.small(Check.SERVICE, service, 80),
        Check.EGRESS: scripts.egress(Check.EGRESS, f"{_REGISTRY}.", 443),
        Check.METADATA: scripts.metadata(Check.METADATA, METADATA_ADDRESS.partition("/")[0]),
    }
    yield from ([probe] for check, probe in probes.items() if check in wanted)


@dataclass(frozen=True)
class _Traffic:
    """The answers that a pod on each node got."""

    servers: Servers
    wanted: Collection[Check]
    neighbours: Mapping[str, list[str]]
    answers: Mapping[str, Mapping[str, Answer]]
    gaps: list[Finding]
    """A finding for each node without answers."""

    def results(self) -> list[Result]:
        is_single = len(self.servers.nodes) == 1
        between = "two pods of the only node" if is_single else "neighbouring nodes"
        checks = {
            Check.POD_NETWORK: (f"1 MB arrives intact between {between}", self._pod_network),
            Check.DNS: ("a Service's name resolves on each node", self._dns),
            Check.SERVICE: ("a Service responds on each node", self._cluster_ip),
            Check.EGRESS: (f"pods on each node reach {_REGISTRY}", self._egress),
        }
        results = [
            judged(check, proof, [*findings(), *self.gaps])
            for check, (proof, findings) in checks.items()
            if check in self.wanted
        ]
        if Check.METADATA in self.wanted:
            results.append(self._metadata(results))
        return results

    def _failures(self, check: Check) -> dict[str, Answer]:
        return {
            node: answers[check] for node, answers in self.answers.items() if answers[check].code
        }

    def _pod_network(self) -> Iterator[Finding]:
        checksum = scripts.checksum()
        faults: dict[frozenset[str], tuple[str, str]] = {}
        for node, answers in self.answers.items():
            for peer in self.neighbours[node]:
                if fault := _fault(answers[peer], answers.get(f"large.{peer}"), checksum):
                    faults[frozenset((node, peer))] = fault
        yield from _located(faults, self.neighbours)

    def _dns(self) -> Iterator[Finding]:
        if not (failures := self._failures(Check.DNS)):
            return
        coredns = self.servers.namespace.api.get(Deployment, "coredns", "kube-system")
        if coredns and not coredns.desired:
            step = "run `kubectl -n kube-system scale deployment coredns --replicas=2`"
            yield Finding("CoreDNS", "is scaled to 0, so pods cannot resolve names", step)
        elif coredns and not coredns.ready:
            step = "look at `kubectl -n kube-system describe pods -l k8s-app=kube-dns`"
            yield Finding("CoreDNS", "has no ready pod, so pods cannot resolve names", step)
        else:
            step = f"look at `kubectl -n kube-system logs -l k8s-app=kube-dns`; then {_CILIUM}"
            problem = "pods cannot resolve the name of a Service"
            yield from (Finding(node, problem, step) for node in failures)

    def _cluster_ip(self) -> Iterator[Finding]:
        for node, answer in self._failures(Check.SERVICE).items():
            yield Finding(node, f"pods cannot reach a Service: {answer}", _CILIUM)

    def _egress(self) -> Iterator[Finding]:
        without_dns = self._failures(Check.DNS) if Check.DNS in self.wanted else {}
        step = (
            "check outgoing firewall rules, the node's DNS servers and, without a public IP address, "
            "the NAT gateway. If pods are not meant to reach the internet, add `--skip egress`"
        )
        for node, answer in self._failures(Check.EGRESS).items():
            if node in without_dns:
                yield unchecked(node, "egress needs DNS", "see the check `dns`")
            else:
                yield Finding(node, f"pods cannot reach {_REGISTRY}:443: {answer}", step)

    def _metadata(self, others: list[Result]) -> Result:
        """
        Judge whether pods can reach the metadata service.

        Without a working pod network, silence does not prove that the policy blocks pods.
        """
        findings = [*_unblocked(self.answers), *self.gaps]
        network = next(
            (result.status for result in others if result.check == Check.POD_NETWORK), None
        )
        if network is None and not findings:
            return skipped(Check.METADATA, "needs the check pod-network")
        if network != Status.PASSED:
            reason = "a blocked request proves nothing without a working pod network"
            findings.append(unchecked("metadata service", reason, "see the check `pod-network`"))
        return judged(Check.METADATA, "pods cannot reach the metadata service", findings)


def _fault(small: Answer, large: Answer | None, checksum: str) -> tuple[str, str] | None:
    """Return what is wrong with the downloads from one neighbour, and the fix."""
    if small.code or large is None:
        return "the pod network does not carry traffic", _CILIUM
    if large.is_timeout:
        return "the pod network carries small packets but drops full-size ones", _MTU
    if large.code or not large.line.startswith(checksum):
        return "a download over the pod network is cut off or corrupted", _CILIUM
    return None


def _located(
    faults: Mapping[frozenset[str], tuple[str, str]], neighbours: Mapping[str, list[str]]
) -> Iterator[Finding]:
    """Blame a node if both of its links are faulty, and otherwise both ends of a link."""
    links = {
        node: [frozenset((node, peer)) for peer in peers] for node, peers in neighbours.items()
    }
    blamed = [node for node in links if all(link in faults for link in links[node])]
    for node in blamed:
        problem, step = faults[links[node][0]]
        peers = "other nodes" if len(blamed) == len(links) > 1 else " and ".join(neighbours[node])
        yield Finding(node, f"{problem} between it and {peers}", step)
    for link, (problem, step) in faults.items():
        if link.isdisjoint(blamed):
            yield Finding(" and ".join(sorted(link)), f"{problem} between them", step)


def _unblocked(by_node: Mapping[str, Mapping[str, Answer]]) -> Iterator[Finding]:
    for node, answers in by_node.items():
        answer = answers[Check.METADATA]
        if answer.has_reached_server:
            yield Finding(
                node,
                "pods can reach the metadata service, which serves the node's machine config",
                "run `pulumi up --refresh`, which restores the policy oxide-metadata-access",
            )
        elif not answer.is_blocked:
            step = "if you use --image, it must name a BusyBox image"
            yield unchecked(
                node, f"the request to the metadata service was not sent: {answer}", step
            )
