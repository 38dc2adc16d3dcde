"""
Bootstraps a cluster of emulated nodes and one of real nodes, checked with talosctl and kubectl.

The tests build on each other.
"""

import json
import re
import socket

import pytest

from tests.lab.helpers.node_lab import (
    KUBERNETES_VERSION,
    NETWORK_PLUGIN,
    Cluster,
    NodeLab,
    eventually,
    refusal,
)
from tests.lab.helpers.small_cluster import (
    CP,
    IDS,
    WORKER,
    bootstrap,
    lab,
    put,
    ready,
    wait_for_logged_reason,
)

__all__ = ["lab"]


@pytest.fixture(scope="module")
def cluster(lab: NodeLab, tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    return Cluster(tmp_path_factory.mktemp("cluster"), lab.public(IDS[CP]))


def test_an_unbootstrapped_cluster_has_a_talos_api_but_no_kubernetes(
    lab: NodeLab, cluster: Cluster
) -> None:
    put(lab, cluster)
    assert "v1.14.8" in cluster.talosctl(CP, "version")
    eventually("etcd waits", lambda: "Preparing" in cluster.talosctl(CP, "service", "etcd"))
    status = cluster.get(CP, "machinestatus")[0]["spec"]
    assert status["stage"] == "booting"
    assert not status["status"]["ready"]
    if not lab.is_real:
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((lab.public(IDS[CP]), 6443), timeout=2)
        assert "bootstrap" in lab.status(IDS[CP])["message"]


def test_an_unknown_node_address_is_unavailable(
    cluster: Cluster,
) -> None:
    assert "Unavailable" in refusal(lambda: cluster.talosctl("10.0.0.99", "version"))


def test_bootstrap_is_rejected_on_a_worker(cluster: Cluster) -> None:
    error = refusal(lambda: cluster.talosctl(WORKER, "bootstrap"))
    assert "only available on control plane nodes" in error


def test_bootstrap_brings_up_kubernetes_whose_nodes_wait_for_a_network(cluster: Cluster) -> None:
    bootstrap(cluster)
    assert re.search(r"HEALTH +OK", cluster.talosctl(CP, "service", "etcd"))
    assert cluster.ready() == {"demo-cp-1": False, "demo-worker-1": False}
    nodes = cluster.nodes()
    assert (
        nodes["demo-worker-1"]["status"]["nodeInfo"]["kubeletVersion"] == f"v{KUBERNETES_VERSION}"
    )
    addresses = {a["type"]: a["address"] for a in nodes["demo-worker-1"]["status"]["addresses"]}
    assert addresses == {"InternalIP": WORKER, "Hostname": "demo-worker-1"}
    # Talos sets it once the Node exists.
    role = "node-role.kubernetes.io/control-plane"
    eventually("role", lambda: role in cluster.nodes()["demo-cp-1"]["metadata"]["labels"])


def test_a_second_bootstrap_is_rejected(cluster: Cluster) -> None:
    assert "AlreadyExists" in refusal(lambda: cluster.talosctl(CP, "bootstrap"))


def test_nodes_are_ready_once_a_network_plugin_runs_on_them(lab: NodeLab, cluster: Cluster) -> None:
    cluster.kubectl("apply", "-f", "-", stdin=NETWORK_PLUGIN)
    ready(cluster)

    def coredns_runs() -> bool:
        pods = json.loads(
            cluster.kubectl(
                "-n", "kube-system", "get", "pods", "-l", "k8s-app=kube-dns", "-o", "json"
            )
        )["items"]
        return len(pods) == 2 and all(pod["status"]["phase"] == "Running" for pod in pods)

    # The test's CNI for real nodes assigns no pod IPs.
    if not lab.is_real:
        eventually("CoreDNS", coredns_runs)


def test_talosctl_shows_members_services_and_health(lab: NodeLab, cluster: Cluster) -> None:
    # Real nodes discover each other through a service on the internet.
    if not lab.is_real:
        members = {m["spec"]["hostname"]: m["spec"] for m in cluster.get(CP, "members")}
        assert set(members) == {"demo-cp-1", "demo-worker-1"}
        assert WORKER in members["demo-worker-1"]["addresses"]
    assert "https://10.0.0.11:2380" in cluster.talosctl(CP, "etcd", "members")
    assert "3.7.1" in cluster.talosctl(CP, "etcd", "status")
    status = eventually(
        "a ready machine",
        lambda: (s := cluster.get(CP, "machinestatus")[0]["spec"])["status"]["ready"] and s,
    )
    assert status["stage"] == "running"
    node = eventually("node status", lambda: cluster.get(WORKER, "nodestatus")[0]["spec"])
    assert node["nodeReady"]
    assert not node["unschedulable"]
    if not lab.is_real:
        cluster._talosctl(
            *("--talosconfig", str(cluster.talosconfig), "-n", CP, "health"),
            *("--control-plane-nodes", CP, "--worker-nodes", WORKER),
            *("--server=false", "--k8s-endpoint", f"https://{cluster.endpoint}:6443"),
            *("--wait-timeout", "180s"),
        )


def test_worker_taints_work_at_registration_only(lab: NodeLab, cluster: Cluster) -> None:
    taint = {"key": "example.org/only", "value": "tests", "effect": "NoSchedule"}
    register = {"machine": {"kubelet": {"extraConfig": {"registerWithTaints": [taint]}}}}
    lab.put(1005, "tainted", "10.0.1.5", cluster.config("worker", "tainted", register))
    eventually("tainted node", lambda: taint in cluster.nodes()["tainted"]["spec"]["taints"])
    patch = {"machine": {"nodeTaints": {"example.org/other": "tests:NoSchedule"}}}
    text = cluster.config("worker", "tainted", register, patch)
    cluster.apply("10.0.1.5", text, "--mode=no-reboot")
    wait_for_logged_reason(lab, cluster, 1005, "10.0.1.5", "not allowed to modify taints")
    lab.call("DELETE", "/servers/1005")
    cluster.kubectl("delete", "node", "tainted")
