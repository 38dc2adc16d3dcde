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
from tests.lab.helpers.verify_command import ON_REAL_NODES, failure, only, passed, run_fix, verify

__all__ = ["real_lab"]

pytestmark = needs_real_nodes

COREDNS = ("-n", "kube-system", "deployment/coredns")


@pytest.fixture(scope="module")
def stack(real_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    stack = make_real_stack(real_lab, tmp_path_factory.mktemp("project-real"), workers="2")
    stack.kubectl("rollout", "status", *COREDNS, "--timeout=9m")
    return stack


def _address(stack: Stack, node: str) -> str:
    return next(info["privateAddress"] for info in stack.outputs()["nodes"] if info["name"] == node)


def test_a_healthy_cluster_passes(stack: Stack) -> None:
    begin = time.monotonic()
    code, results = verify(stack)
    print(f"oxide verify took {time.monotonic() - begin:.0f} s")

    assert (code, passed(results)) == (0, ON_REAL_NODES), results


def test_a_link_that_drops_large_packets_fails_the_pod_network_check(stack: Stack) -> None:
    # Only Cilium's tunnel is affected, so the node stays Ready.
    address = _address(stack, "real-worker-1")
    iptables = ("chroot", str(paths.REAL_NODES / "tools"), "/usr/sbin/iptables")
    rule = f"FORWARD -s {address} -p udp --dport 8472 -m length --length 1301:65535 -j DROP".split()
    # Without this, a virtual link carries many packets as one.
    in_network(stack.lab, address, "ip", "link", "set", "dev", "eth1", "gso_max_segs", "1")
    in_network(stack.lab, ROUTER, *iptables, "-A", *rule)
    try:
        code, results = verify(stack)
    finally:
        in_network(stack.lab, ROUTER, *iptables, "-D", *rule)

    finding = failure(results, "pod-network")
    assert (code, finding["subject"]) == (1, "real-worker-1")
    assert "drops full-size ones" in finding["problem"]
    assert set(ON_REAL_NODES) - set(passed(results)) == {"pod-network"}


def test_a_node_that_cannot_pull_fails_the_image_check(stack: Stack) -> None:
    # The node has the image from the runs above, which must not count.
    address = _address(stack, "real-worker-2")
    to_the_registry = ["pref", "1", "ipproto", "tcp", "dport", "3172", "prohibit"]
    in_network(stack.lab, address, "ip", "rule", "add", *to_the_registry)
    try:
        code, results = verify(stack)
    finally:
        in_network(stack.lab, address, "ip", "rule", "delete", *to_the_registry)

    finding = failure(results, "image")
    assert (code, finding["subject"]) == (1, "real-worker-2")
    assert finding["problem"].startswith("cannot pull the image: ")
    assert passed(results) == ["nodes", "mtu"]


def test_coredns_scaled_to_zero_fails_the_dns_check(stack: Stack) -> None:
    stack.kubectl("scale", *COREDNS, "--replicas=0")
    pods = ("-n", "kube-system", "pods", "--selector=k8s-app=kube-dns")
    stack.kubectl("wait", "--for=delete", *pods, "--timeout=2m")
    code, results = verify(stack)

    finding = failure(results, "dns")
    assert (code, finding["subject"]) == (1, "CoreDNS")
    assert finding["problem"].startswith("is scaled to 0")
    assert set(ON_REAL_NODES) - set(passed(results)) == {"dns"}

    run_fix(stack, finding)
    stack.kubectl("rollout", "status", *COREDNS, "--timeout=3m")
    assert passed(verify(stack, only("dns"))[1]) == ["dns"]
