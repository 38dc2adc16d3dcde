"""`oxide verify` on three real nodes: healthy, and with one planted fault at a time."""

import time

import pytest

from lab import paths
from lab.instance import Lab
from tests.lab.helpers.real_nodes import (
    ROUTER,
    in_network,
    make_real_stack,
    needs_real_nodes,
    real_lab,
)
from tests.lab.helpers.stacks import Stack
from tests.lab.helpers.verify_command import ON_REAL_NODES, failure, follow, only, passed, verify

__all__ = ["real_lab"]

pytestmark = needs_real_nodes

COREDNS = ("-n", "kube-system", "deployment/coredns")


@pytest.fixture(scope="module")
def real(real_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    stack = make_real_stack(real_lab, tmp_path_factory.mktemp("project-real"), workers="2")
    stack.kubectl("rollout", "status", *COREDNS, "--timeout=9m")
    return stack


def _address(stack: Stack, node: str) -> str:
    return next(one["privateAddress"] for one in stack.outputs()["nodes"] if one["name"] == node)


def test_a_healthy_cluster_passes(real: Stack) -> None:
    begin = time.monotonic()
    code, results = verify(real)
    print(f"oxide verify took {time.monotonic() - begin:.0f} s")

    assert (code, passed(results)) == (0, ON_REAL_NODES), results


def test_a_link_that_drops_large_packets(real: Stack) -> None:
    # Only Cilium's tunnel is affected, so the node stays Ready.
    address = _address(real, "real-worker-1")
    iptables = ("chroot", str(paths.REAL_NODES / "tools"), "/usr/sbin/iptables")
    rule = f"FORWARD -s {address} -p udp --dport 8472 -m length --length 1301:65535 -j DROP".split()
    # Without this, a virtual link carries many packets as one.
    in_network(real.lab, address, "ip", "link", "set", "dev", "eth1", "gso_max_segs", "1")
    in_network(real.lab, ROUTER, *iptables, "-A", *rule)
    try:
        code, results = verify(real)
    finally:
        in_network(real.lab, ROUTER, *iptables, "-D", *rule)

    found = failure(results, "pod-network")
    assert (code, found["subject"]) == (1, "real-worker-1")
    assert "drops full-size ones" in found["problem"]
    assert set(ON_REAL_NODES) - set(passed(results)) == {"pod-network"}


def test_an_image_that_one_node_cannot_pull(real: Stack) -> None:
    # The node has the image from the runs above, which must not count.
    address = _address(real, "real-worker-2")
    to_the_registry = ["pref", "1", "ipproto", "tcp", "dport", "3172", "prohibit"]
    in_network(real.lab, address, "ip", "rule", "add", *to_the_registry)
    try:
        code, results = verify(real)
    finally:
        in_network(real.lab, address, "ip", "rule", "delete", *to_the_registry)

    found = failure(results, "image")
    assert (code, found["subject"]) == (1, "real-worker-2")
    assert found["problem"].startswith("cannot pull the image: ")
    assert passed(results) == ["nodes", "mtu"]


def test_coredns_scaled_to_zero(real: Stack) -> None:
    real.kubectl("scale", *COREDNS, "--replicas=0")
    pods = ("-n", "kube-system", "pods", "--selector=k8s-app=kube-dns")
    real.kubectl("wait", "--for=delete", *pods, "--timeout=2m")
    code, results = verify(real)

    found = failure(results, "dns")
    assert (code, found["subject"]) == (1, "CoreDNS")
    assert found["problem"].startswith("is scaled to 0")
    assert set(ON_REAL_NODES) - set(passed(results)) == {"dns"}

    follow(real, found)
    real.kubectl("rollout", "status", *COREDNS, "--timeout=3m")
    assert passed(verify(real, only("dns"))[1]) == ["dns"]
