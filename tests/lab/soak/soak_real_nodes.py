"""The slow tests on a cluster of real nodes. The tests build on each other."""

import pytest

from lab.instance import Lab
from lab.tools.install import install
from tests.lab.helpers.broken_etcd import break_and_revert
from tests.lab.helpers.documented_restore import restore_commands, run_documented, take_snapshot
from tests.lab.helpers.inline_manifests import (
    NAMESPACE_PATCH,
    assert_namespace_is_intact,
    remove_namespace_patch,
)
from tests.lab.helpers.killed_engines import Point, grow_and_shrink
from tests.lab.helpers.node_lab import KUBERNETES_VERSION, OLDER_KUBERNETES_VERSION, eventually
from tests.lab.helpers.real_nodes import (
    APPLICATION,
    is_service_reachable,
    make_real_stack,
    needs_real_nodes,
    real_lab,
)
from tests.lab.helpers.stacks import Stack

__all__ = ["real_lab"]

pytestmark = needs_real_nodes

NODES = ["real-cp-1", "real-cp-2", "real-cp-3", "real-worker-1"]


@pytest.fixture(scope="module")
def stack(real_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """A control plane and a worker with an older Kubernetes and an application."""
    install({f"kubelet-v{OLDER_KUBERNETES_VERSION}"})
    project = tmp_path_factory.mktemp("project-real")
    patch = {"talos.patches.controlPlanes[0]": NAMESPACE_PATCH}
    stack = make_real_stack(real_lab, project, kubernetesVersion=OLDER_KUBERNETES_VERSION, **patch)
    stack.apply(*APPLICATION)
    return stack


def _node_info(stack: Stack, key: str) -> dict[str, str]:
    """One `nodeInfo` field of each node."""
    return {name: node["status"]["nodeInfo"][key] for name, node in stack.nodes().items()}


def test_an_upgrade_of_kubernetes_restarts_no_node_and_prunes_nothing(stack: Stack) -> None:
    remove_namespace_patch(stack, "talos.patches")
    boots = _node_info(stack, "bootID")
    assert set(_node_info(stack, "kubeletVersion").values()) == {f"v{OLDER_KUBERNETES_VERSION}"}
    stack.set("kubernetesVersion", KUBERNETES_VERSION)
    stack.up()

    assert set(_node_info(stack, "kubeletVersion").values()) == {f"v{KUBERNETES_VERSION}"}
    assert _node_info(stack, "bootID") == boots
    assert_namespace_is_intact(stack)
    assert is_service_reachable(stack)


def test_a_typo_that_stops_the_only_etcd_is_reverted(stack: Stack) -> None:
    break_and_revert(stack, node_timeout=60)

    assert is_service_reachable(stack)


def test_recover_finishes_a_killed_scale_up_and_scale_down(stack: Stack) -> None:
    grow_and_shrink(stack, Point(moment=9, delay=0.2), Point(moment=2, delay=0.6))


def test_an_upgrade_of_talos_restarts_both_nodes(stack: Stack) -> None:
    boots = _node_info(stack, "bootID")
    stack.set("talosVersion", "v1.14.7")
    stack.up()

    assert stack.consistent_nodes() == sorted(boots)
    assert set(_node_info(stack, "osImage").values()) == {"Talos (v1.14.7)"}
    assert all(_node_info(stack, "bootID")[name] != boot for name, boot in boots.items())
    assert is_service_reachable(stack)


def test_a_changed_setting_of_etcd_reaches_all_members(stack: Stack) -> None:
    etcd = {"extraArgs": {"snapshot-count": "20000"}}
    stack.set("controlPlanes", "3")
    stack.up()
    stack.set("talos.patches.controlPlanes", [{"cluster": {"etcd": etcd}}])
    stack.up()

    assert stack.consistent_nodes() == NODES
    for address in ("10.0.0.11", "10.0.0.12", "10.0.0.13"):
        assert "--snapshot-count=20000" in stack.talosctl("-n", address, "processes")


def test_wiped_control_planes_get_the_objects_of_a_snapshot(stack: Stack) -> None:
    take_snapshot(stack)
    stack.kubectl("create", "configmap", "lost")
    for command in restore_commands("The control planes run, etcd is lost"):
        run_documented(stack, command)

    eventually("all nodes agree", lambda: stack.consistent_nodes() == NODES)
    assert "lost" not in stack.kubectl("get", "configmaps", "-o", "name")
    assert is_service_reachable(stack)
