"""Start a pod with a web server on each node, and check the image pull and the pod's log."""

from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus

from oxide_components.clients.kubernetes.api import ApiUnavailableError, refusal_text
from oxide_components.clients.kubernetes.nodes import KubeNode, not_ready_reason
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.talos import blocked_address
from oxide_components.cluster.hetzner.verify_objects import NAME
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.commands.survey.verify_leftovers import LABEL
from oxide_components.common.facts.naming import NODE_GROUP_LABEL
from oxide_components.common.process.progress import comes_true

from . import scripts
from .checks import Check, Result, judged, unchecked
from .pods import START_TIMEOUT, Namespace, is_serving, pull_error

ROLE = "server"
SERVICE_SPEC = {"selector": {LABEL: ROLE}, "ports": [{"port": 80, "targetPort": scripts.PORT}]}


class Servers:
    """The web servers. The constructor starts them, and waits until they run."""

    def __init__(self, namespace: Namespace, nodes: Sequence[KubeNode], *, pull: bool) -> None:
        self.namespace = namespace
        self.nodes = {node.name: node for node in nodes}
        names = {
            node.name: namespace.start(ROLE, node.name, scripts.SERVE, pull=pull)
            for node in nodes
            if node.is_ready
        }
        pods = namespace.wait("a pod on each node", names, START_TIMEOUT, is_serving)
        self.running = {node: pod for node, pod in pods.items() if is_serving(pod)}
        self._failed: Mapping[str, Pod] = {
            node: pod for node, pod in pods.items() if not is_serving(pod)
        }

    @property
    def gaps(self) -> list[Finding]:
        """A finding for each node on which no check with pods can run."""
        step = "see the checks `nodes` and `image`"
        absent = (name for name in self.nodes if name not in self.running)
        return [unchecked(name, "no test pod runs there", step) for name in absent]

    def image(self, cluster: RecordedCluster) -> Result:
        findings = [self._not_started(cluster, *failed) for failed in self._failed.items()]
        return judged(Check.IMAGE, f"each node pulls {self.namespace.image}", findings + self.gaps)

    def logs(self) -> Result:
        with ThreadPoolExecutor(16) as threads:
            findings = [*of_node for of_node in threads.map(self._log, self.running)]
        return judged(Check.LOGS, "each kubelet serves a pod's log", findings + self.gaps)

    def _not_started(self, cluster: RecordedCluster, name: str, pod: Pod) -> Finding:
        error = pull_error(pod)
        if blocked_address.is_blocked(error):
            node = self.nodes[name]
            recorded = [member.public_address for member in cluster.nodes if member.name == name]
            address = next(iter(recorded or node.addresses("ExternalIP")), "")
            return Finding(
                name,
                *blocked_address.explanation(
                    name,
                    "" if address == node.internal_address else address,
                    is_autoscaled=NODE_GROUP_LABEL in node.labels,
                ),
            )
        if error:
            step = "check the node's DNS and its way to the registry, or name a mirror with --image"
            return Finding(name, f"cannot pull the image: {error}", step)
        step = "run `oxide diagnose`. If you use --image, it must name a BusyBox image"
        return Finding(name, f"does not run a pod: {self.namespace.reason(pod)}", step)

    def _log(self, node: str) -> list[Finding]:
        path = f"{self.running[node].path}/log"
        error = ""

        def is_served() -> bool:
            nonlocal error
            try:
                status, body = self.namespace.api.request("GET", path)
            except ApiUnavailableError as caught:
                error = str(caught)
                return False
            error = "the log is empty" if status == HTTPStatus.OK else refusal_text(status, body)
            return status == HTTPStatus.OK and NAME.encode() in body

        if comes_true(is_served, 3):
            return []
        step = (
            "look for a pending kubelet certificate with `kubectl get csr`, and make sure that the "
            "control planes can reach port 10250 of the node"
        )
        return [Finding(node, f"does not serve logs: {error}", step)]


def readiness(cluster: RecordedCluster, nodes: Sequence[KubeNode]) -> Result:
    def findings() -> Iterator[Finding]:
        objects = {node.name: node for node in nodes}
        for name in dict.fromkeys([*(node.name for node in cluster.nodes), *objects]):
            if reason := not_ready_reason(objects.get(name)):
                yield Finding(name, reason, "run `oxide diagnose`")

    return judged(Check.NODES, f"{len(nodes)} of {len(nodes)} are Ready", findings())
