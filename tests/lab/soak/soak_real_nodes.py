"""The slow tests on a cluster of real nodes. The tests build on each other."""

import pytest

from lab.instance import Lab
from lab.tools.install import install
from tests.lab.helpers.broken_etcd import break_and_revert
from tests.lab.helpers.documented_restore import perform, restoring, take_snapshot
from tests.lab.helpers.inline_manifests import (
    NAMESPACE_PATCH,
    assert_namespace_is_intact,
    remove_namespace_patch,
)
from tests.lab.helpers.killed_engines import Point, grow_and_shrink
from tests.lab.helpers.node_lab import KUBERNETES_VERSION, OLDER_KUBERNETES_VERSION, eventually
from tests.lab.helpers.real_nodes import (
    APPLICATION,
    make_real_stack,
    needs_real_nodes,
    real_lab,
    serves,
)
from tests.lab.helpers.stacks import Stack

__all__ = ["real_lab"]

pytestmark = needs_real_nodes

ALL = ["real-cp-1", "real-cp-2", "real-cp-3", "real-worker-1"]


@pytest.fixture(scope="module")
def real(real_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """A control plane and a worker with an older Kubernetes and an application."""
    install({f"kubelet-v{OLDER_KUBERNETES_VERSION}"})
    project = tmp_path_factory.mktemp("project-real")
    patch = {"talos.patches.controlPlanes[0]": NAMESPACE_PATCH}
    stack = make_real_stack(real_lab, project, kubernetesVersion=OLDER_KUBERNETES_VERSION, **patch)
    stack.apply(*APPLICATION)
    return stack


def _seen(stack: Stack, key: str) -> dict[str, str]:
    """One `nodeInfo` field of each node."""
    return {name: node["status"]["nodeInfo"][key] for name, node in stack.nodes().items()}


def test_an_upgrade_of_kubernetes_restarts_no_node_and_prunes_nothing(real: Stack) -> None:
    remove_namespace_patch(real, "talos.patches")
    boots = _seen(real, "bootID")
    assert set(_seen(real, "kubeletVersion").values()) == {f"v{OLDER_KUBERNETES_VERSION}"}
    real.set("kubernetesVersion", KUBERNETES_VERSION)
    real.up()

    assert set(_seen(real, "kubeletVersion").values()) == {f"v{KUBERNETES_VERSION}"}
    assert _seen(real, "bootID") == boots
    assert_namespace_is_intact(real)
    assert serves(real)


def test_a_typo_that_stops_the_only_etcd_is_reverted(real: Stack) -> None:
    break_and_revert(real, node_timeout=60)

    assert serves(real)


def test_growing_and_shrinking_that_were_killed_are_finished(real: Stack) -> None:
    grow_and_shrink(real, Point(moment=9, delay=0.2), Point(moment=2, delay=0.6))


def test_an_upgrade_of_talos_restarts_both_nodes(real: Stack) -> None:
    boots = _seen(real, "bootID")
    real.set("talosVersion", "v1.14.7")
    real.up()

    assert real.agreed() == sorted(boots)
    assert set(_seen(real, "osImage").values()) == {"Talos (v1.14.7)"}
    assert all(_seen(real, "bootID")[name] != boot for name, boot in boots.items())
    assert serves(real)


def test_a_changed_setting_of_etcd_reaches_all_members(real: Stack) -> None:
    etcd = {"extraArgs": {"snapshot-count": "20000"}}
    real.set("controlPlanes", "3")
    real.up()
    real.set("talos.patches.controlPlanes", [{"cluster": {"etcd": etcd}}])
    real.up()

    assert real.agreed() == ALL
    for address in ("10.0.0.11", "10.0.0.12", "10.0.0.13"):
        assert "--snapshot-count=20000" in real.talosctl("-n", address, "processes")


def test_wiped_control_planes_get_the_objects_of_a_snapshot(real: Stack) -> None:
    take_snapshot(real)
    real.kubectl("create", "configmap", "lost")
    for command in restoring("The control planes run, etcd is lost"):
        perform(real, command)

    eventually("all nodes agree", lambda: real.agreed() == ALL)
    assert "lost" not in real.kubectl("get", "configmaps", "-o", "name")
    assert serves(real)
