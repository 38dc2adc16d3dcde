"""Deleted or powered-off servers, in scenarios that are too slow for every test run."""

from collections.abc import Callable
from pathlib import Path

from lab.instance import Lab
from oxide_components.clients.kubernetes.nodes import TAINTS
from oxide_components.common.facts.naming import LABEL_KUBERNETES
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION
from tests.lab.helpers import node_events
from tests.lab.helpers.manual_deletions import delete_firewall, refresh_as_advised
from tests.lab.helpers.released_state import released_stack, use_checkout
from tests.lab.helpers.stacks import Stack
from tests.lab.helpers.upgrade_results import rebooted

_UNUSED = "cilium.values.hubble.ui.replicas"
"""A value that restarts no agent."""


def _delete(stack: Stack, name: str) -> None:
    stack.cloud.servers.get_by_name(name).delete().wait_until_finished()


def test_every_run_without_the_first_control_plane_works_or_names_the_command_that_does(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("headless", controlPlanes="3", workers="0")
    stack.up()
    _delete(stack, "headless-cp-1")

    stack.set(_UNUSED, 21)
    assert ("update", "kubernetes:helm.sh/v3:Release") in stack.planned()
    assert "oxide recover`" in stack.up().text
    second = ("--kube-context", "admin@headless-cp-2", "-n", "kube-system")
    assert "replicas: 21" in stack.helm(*second, "get", "values", "cilium")

    replace = ("--replace", stack.server_urn("headless-cp-1"))
    failed = stack.run("up", "--yes", "--skip-preview", *replace)
    assert failed.code != 0
    assert "oxide recover` instead" in failed.text

    stack.set("talos.patches.all", [{"machine": {"sysctls": {"vm.max_map_count": "262144"}}}])
    failed = stack.run("up", "--yes", "--skip-preview", timeout=60)
    assert failed.code != 0
    assert "oxide recover" in failed.text

    assert stack.recover().code == 0
    assert len(stack.consistent_nodes()) == 3
    assert stack.planned() == {}
    stack.destroy()
    assert stack.cloud_objects() == {}


def test_the_advised_refresh_unblocks_the_destroy_of_an_old_releases_stack(
    lab: Lab, tmp_path: Path
) -> None:
    stack = released_stack(lab, tmp_path, "0.3.0", "unaware")
    use_checkout(stack.project)
    _delete(stack, "unaware-cp-1")
    delete_firewall(stack, "worker")

    refresh_as_advised(stack, "the server unaware-cp-1", "the firewall unaware-worker")
    stack.destroy()
    assert stack.cloud_objects() == {}


def test_a_new_worker_follows_an_upgrade_and_a_server_outside_the_state_is_recovered(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack("astray", controlPlanes="1", workers="0", kubernetesVersion="1.35.4")
    stack.up()
    stack.set("kubernetesVersion", DEFAULT_KUBERNETES_VERSION)
    stack.up()
    assert (
        stack.cloud.servers.get_by_name("astray-cp-1").labels[LABEL_KUBERNETES]
        == DEFAULT_KUBERNETES_VERSION
    )
    assert stack.planned() == {}

    stack.set_all({"workerPools[0].name": "a", "workerPools[0].count": 1})
    assert "oxide recover" not in stack.ok("preview").text
    stack.up()
    taint = "workerPools[0].taints[0]"
    stack.set_all({f"{taint}.key": "own", f"{taint}.effect": "NoSchedule"})
    stack.up()
    node = stack.nodes()["astray-a-1"]
    assert node["status"]["nodeInfo"]["kubeletVersion"] == f"v{DEFAULT_KUBERNETES_VERSION}"
    assert node["metadata"]["annotations"][TAINTS] == "own:NoSchedule"

    stack.ok("state", "delete", "--yes", "--target-dependents", stack.server_urn("astray-a-1"))
    assert "astray-a-1 has a server that is not in the state" in stack.ok("preview").text
    assert stack.recover().code == 0
    assert stack.planned() == {}
    stack.destroy()
    assert stack.cloud_objects() == {}


def test_a_targeted_restart_waits_for_a_worker_without_a_node_object(new_stack) -> None:
    stack = new_stack("aimed", controlPlanes="1", workers="2")
    stack.up()
    absent = stack.cloud.servers.get_by_name("aimed-worker-2")
    absent.power_off().wait_until_finished()
    stack.kubectl("delete", "node", absent.name)
    stack.set("talos.patches.workers[0]", 'machine: {udev: {rules: ["SUBSYSTEM==\\"net\\""]}}')
    targets = [f"--target=**:{kind}::cluster-worker-1" for kind in ("Node", "NodeConfig")]
    start = node_events.last_order(stack.lab)

    blocked = stack.run("up", "--yes", *targets)

    assert blocked.code != 0
    assert "aimed-worker-2 of pool worker not in service" in blocked.text
    assert rebooted(stack, start) == []

    absent.power_on().wait_until_finished()
    stack.ok("up", "--yes", *targets)
    assert "aimed-worker-1" in rebooted(stack, start)
