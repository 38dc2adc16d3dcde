"""A control plane and a worker without Hetzner and Pulumi, of emulated or real nodes."""

from collections.abc import Iterator

import pytest

from tests.lab.helpers.node_lab import NETWORK_PLUGIN, Cluster, NodeLab, eventually
from tests.lab.helpers.real_nodes import needs_real_nodes
from tests.support.soak import SOAK

KINDS = ["emulated", pytest.param("real", marks=needs_real_nodes)] if SOAK else ["emulated"]
"""The kinds of nodes that run the same tests."""

CP = "10.0.0.11"
WORKER = "10.0.1.1"
NAMES = {CP: "demo-cp-1", WORKER: "demo-worker-1"}
IDS = {CP: 1001, WORKER: 1002}


def running(tmp_path_factory: pytest.TempPathFactory, kind: str) -> Iterator[NodeLab]:
    """A lab-node daemon for a fixture."""
    lab = NodeLab(tmp_path_factory.mktemp("node-lab"), is_real=kind == "real")
    lab.start()
    yield lab
    if lab.process and lab.process.poll() is None:
        lab.stop()


@pytest.fixture(scope="module", params=KINDS)
def lab(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[NodeLab]:
    """A daemon for each kind of node in turn, for test files that cover both."""
    yield from running(tmp_path_factory, request.param)


def put(lab: NodeLab, cluster: Cluster) -> None:
    """Create both servers and wait for their Talos API."""
    for node, role in ((CP, "controlplane"), (WORKER, "worker")):
        lab.put(IDS[node], NAMES[node], node, cluster.config(role, NAMES[node]))
        eventually("Talos API", lambda n=node: cluster.talosctl(n, "version"))


def bootstrap(cluster: Cluster) -> None:
    """Bootstrap Kubernetes and wait until both nodes have registered."""
    eventually("bootstrap", lambda: cluster.talosctl(CP, "bootstrap") is not None)
    cluster.fetch_kubeconfig()
    eventually("both nodes", lambda: set(cluster.nodes()) == set(NAMES.values()))


def ready(cluster: Cluster) -> None:
    """Wait until all nodes are Ready."""
    eventually("ready nodes", lambda: all(cluster.ready().values()))


def make_cluster(lab: NodeLab, tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    """Create a cluster in which both nodes are Ready."""
    cluster = Cluster(tmp_path_factory.mktemp("cluster"), lab.public(IDS[CP]))
    put(lab, cluster)
    bootstrap(cluster)
    cluster.kubectl("apply", "-f", "-", stdin=NETWORK_PLUGIN)
    ready(cluster)
    return cluster


def wait_for_logged_reason(
    lab: NodeLab, cluster: Cluster, server: int, node: str, reason: str
) -> None:
    """
    Wait until Talos logs this reason. It uses dmesg, except in a container, which cannot write
    there.
    """
    log = ("logs", "controller-runtime") if lab.is_real else ("dmesg",)
    eventually("reason", lambda: reason in cluster.talosctl(node, *log))
    if not lab.is_real:
        eventually("the lab's message", lambda: reason in lab.status(server)["message"])
