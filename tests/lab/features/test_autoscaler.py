"""
Autoscaled pools on one cluster with one control plane. The tests build on each other.

The autoscaler is a stand-in; its module describes what that leaves untested. Everything around it
is real: its objects and RBAC, and the servers' machine config, image, replacement and removal.
"""

import json
from base64 import b64decode
from collections.abc import Callable, Iterator
from itertools import groupby

import pytest

from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, DEFAULT_TALOS_VERSION
from tests.lab.helpers import node_events
from tests.lab.helpers.addons import enable_addons
from tests.lab.helpers.autoscaler_stand_in import SCALE_DOWN_DISABLED, autoscaler
from tests.lab.helpers.availability import monitor_availability
from tests.lab.helpers.node_lab import STEP_TIMEOUT, eventually
from tests.lab.helpers.plan_comparison import DELETED, plan_of
from tests.lab.helpers.rollouts import failed_up, temporary_settings
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import running_versions
from tests.support.soak import only_in_soak

OLD = "v1.14.7"
NEW = DEFAULT_TALOS_VERSION
OLD_KUBERNETES = "1.35.4"


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Iterator[Stack]:
    """One control plane, no worker, and a pool that grows from zero."""
    stack = new_stack(
        "scaled",
        controlPlanes="1",
        workers="0",
        talosVersion=OLD,
        kubernetesVersion=OLD_KUBERNETES,
    )
    _add_pool(stack)
    # Let Oxide build the images, so that new servers boot the configured version.
    stack.unset("talos.image")
    enable_addons(stack, "cloudController")
    stack.up()
    with autoscaler(stack) as failures:
        yield stack
    assert failures == []


def _add_pool(stack: Stack) -> None:
    stack.set("workerPools[0].name", "burst")
    stack.set("workerPools[0].autoscale.max", 3)
    stack.set("workerPools[0].labels.kind", "burst")
    stack.set("workerPools[0].configPatches[0]", "machine: {nodeLabels: {disk: ssd}}")


SELECTED = {
    "kind": "burst",
    "disk": "ssd",
    "kubernetes.io/os": "linux",
    "kubernetes.io/arch": "amd64",
    "topology.kubernetes.io/zone": "nbg1-dc3",
}
"""Labels that pods can select: the pool's, a patch's, and the standard ones."""


def _run_application(stack: Stack, replicas: int) -> None:
    """Run an application with one pod per node of the pool, of which one may be unavailable."""
    labels = {"app": "web"}
    anti_affinity = {
        "labelSelector": {"matchLabels": labels},
        "topologyKey": "kubernetes.io/hostname",
    }
    stack.apply(
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "web"},
            "spec": {
                "replicas": replicas,
                "selector": {"matchLabels": labels},
                "template": {
                    "metadata": {"labels": labels},
                    "spec": {
                        "nodeSelector": SELECTED,
                        "containers": [{"name": "web", "image": "nginx"}],
                        "affinity": {
                            "podAntiAffinity": {
                                "requiredDuringSchedulingIgnoredDuringExecution": [anti_affinity]
                            }
                        },
                    },
                },
            },
        },
        {
            "apiVersion": "policy/v1",
            "kind": "PodDisruptionBudget",
            "metadata": {"name": "web"},
            "spec": {"maxUnavailable": 1, "selector": {"matchLabels": labels}},
        },
    )


def _available_replicas(stack: Stack) -> int:
    deployment = json.loads(stack.kubectl("get", "deployment", "web", "-o", "json"))
    return int(deployment["status"].get("availableReplicas", 0))


def _autoscaled_servers(stack: Stack) -> list[str]:
    """Servers of the pool at Hetzner, sorted."""
    servers = stack.cloud.servers.get_all(label_selector="cluster=scaled,hcloud/node-group")
    return sorted(server.name for server in servers)


def _settled(stack: Stack, count: int) -> bool:
    """
    Whether the pool has this many nodes. The autoscaler may add an extra node until a new one has
    all its labels.
    """
    servers = _autoscaled_servers(stack)
    return len(servers) == count and stack.ready_nodes() == sorted(["scaled-cp-1", *servers])


def test_pending_pods_scale_the_pool_up_from_zero(stack: Stack) -> None:
    assert stack.ready_nodes() == ["scaled-cp-1"]

    _run_application(stack, 2)
    eventually("both pods run", lambda: _available_replicas(stack) == 2)
    eventually("their nodes are the only ones", lambda: _settled(stack, 2))

    servers = _autoscaled_servers(stack)
    assert {running_versions(stack)[name] for name in servers} == {OLD}
    for name in servers:
        server = stack.cloud.servers.get_by_name(name)
        assert server is not None
        assert server.private_net[0].ip.startswith("10.0.1.")
        assert [attachment.firewall.name for attachment in server.public_net.firewalls] == [
            "scaled-worker"
        ]
    assert stack.up().changes == {}


def test_the_autoscaler_expects_the_labels_that_nodes_have(stack: Stack) -> None:
    secret = stack.kubectl("-n", "kube-system", "get", "secret", "cluster-autoscaler", "-o", "json")
    file = json.loads(b64decode(json.loads(secret)["data"]["cluster.json"]))
    ((group, config),) = file["nodeConfigs"].items()

    for name in _autoscaled_servers(stack):
        labels = stack.nodes()[name]["metadata"]["labels"]
        assert labels.pop("kubernetes.io/hostname") == name
        assert labels["hcloud/node-group"] == group
        # The lab has no CSI driver here.
        assert {**labels, "csi.hetzner.cloud/location": "nbg1"} == config["labels"]


def test_an_upgrade_replaces_autoscaled_nodes_one_at_a_time_within_the_pdb(stack: Stack) -> None:
    old = _autoscaled_servers(stack)
    start = node_events.last_order(stack.lab)
    stack.set("talosVersion", NEW)
    stack.set("kubernetesVersion", DEFAULT_KUBERNETES_VERSION)
    planned = stack.ok("preview").text
    # The API is down while the only control plane reboots.
    with monitor_availability(stack, budget=1, max_outage=STEP_TIMEOUT) as availability:
        stack.up()

    for name in old:
        assert f"{name} is drained and deleted" in planned
    assert availability.successful_polls
    assert availability.shortages == []
    eventually("both pods run", lambda: _available_replicas(stack) == 2)
    eventually("their nodes are the only ones", lambda: _settled(stack, 2))
    assert not set(old) & set(_autoscaled_servers(stack))
    assert set(running_versions(stack).values()) == {NEW}
    kubelets = {node["status"]["nodeInfo"]["kubeletVersion"] for node in stack.nodes().values()}
    assert kubelets == {f"v{DEFAULT_KUBERNETES_VERSION}"}
    events = node_events.of_stack(stack, after=start)
    # Autoscaled nodes are replaced, not upgraded in place, and strictly one at a time.
    assert [event.node for event in events if event.kind == "upgrade-begin"] == ["scaled-cp-1"]
    drained = [e.node for e in events if e.kind in ("cordon", "pod") and e.node in old]
    assert sorted(name for name, _ in groupby(drained)) == old
    assert stack.up().changes == {}


def test_a_rejected_destroy_exits_and_keeps_every_resource(stack: Stack) -> None:
    stack.set("deletionProtection", "true")
    stack.up()
    before = [resource["urn"] for resource in stack.resources()]
    for arguments in ((), ("--skip-preview",), ("--exclude-protected", "--skip-preview")):
        stack.run("destroy", "--yes", *arguments, timeout=20)
        assert [resource["urn"] for resource in stack.resources()] == before
    assert _available_replicas(stack) == 2
    stack.set("deletionProtection", "false")
    stack.up()


@only_in_soak
def test_an_unknown_flag_fails_the_update_until_it_is_reverted(stack: Stack) -> None:
    with temporary_settings(stack, {"autoscaler.extraArgs.scale-down-time": "5m"}):
        text = failed_up(stack)
    stack.up()

    assert "rejects autoscaler.extraArgs: unknown flag: --scale-down-time. " in text
    pods = stack.kubectl("-n", "kube-system", "get", "pods", "-l", "app=cluster-autoscaler")
    assert " Running " in pods
    assert "CrashLoopBackOff" not in pods


def test_idle_nodes_are_removed(stack: Stack) -> None:
    _run_application(stack, 1)
    eventually("one node is left", lambda: _settled(stack, 1))

    assert _available_replicas(stack) == 1


def test_a_changed_label_replaces_the_only_node_and_its_pod_runs_again(stack: Stack) -> None:
    """The idle server's Node still exists, and the pod is scheduled on it for a while."""
    old = _autoscaled_servers(stack)
    stack.set("workerPools[0].labels.tier", "gold")
    stack.up()

    assert _available_replicas(stack) == 1
    eventually("one node is left", lambda: _settled(stack, 1))
    assert not set(old) & set(_autoscaled_servers(stack))
    (new,) = _autoscaled_servers(stack)
    assert stack.nodes()[new]["metadata"]["labels"]["tier"] == "gold"


@only_in_soak
def test_a_node_is_not_replaced_while_pods_select_its_old_label(stack: Stack) -> None:
    nodes = _autoscaled_servers(stack)
    stack.set("workerPools[0].labels.kind", "other")
    for run in (stack.run("up", "--yes", "--skip-preview") for _ in range(2)):
        assert run.code != 0
        assert "new nodes of pool burst have different labels or taints" in run.text
        assert _available_replicas(stack) == 1
    stack.set("workerPools[0].labels.kind", "burst")

    assert stack.up().code == 0
    assert _autoscaled_servers(stack) == nodes


@only_in_soak
def test_an_autoscaler_that_was_stopped_runs_again(stack: Stack) -> None:
    """As after an interrupted removal of its last pool that was then reverted."""
    deployment = ("-n", "kube-system", "deployment/cluster-autoscaler")
    stack.kubectl("scale", *deployment, "--replicas=0")
    stack.ok("up", "--refresh", "--yes", "--skip-preview")

    assert stack.kubectl("get", *deployment, "-o", "jsonpath={.spec.replicas}") == "1"


@only_in_soak
def test_a_pool_cannot_become_a_fixed_one(stack: Stack) -> None:
    stack.unset("workerPools[0].autoscale")
    stack.set("workerPools[0].count", 2)
    run = stack.run("preview")
    stack.unset("workerPools")
    _add_pool(stack)

    assert run.code != 0
    assert "Pool burst cannot be converted from autoscaled to fixed-size" in run.text
    assert TRACEBACK not in run.text


def test_removing_a_pool_deletes_its_nodes(stack: Stack) -> None:
    stack.unset("workerPools")
    refused = stack.run("preview")
    nodes = set(_autoscaled_servers(stack))
    # The autoscaler would otherwise delete the idle nodes before Oxide does.
    stack.kubectl("annotate", "nodes", "--overwrite", *nodes, f"{SCALE_DOWN_DISABLED}=true")
    stack.kubectl("delete", "deployment", "web")
    plan = plan_of(stack)
    stack.up()

    assert "No node could run pod default/web" in refused.text
    assert {step["node"] for step in plan["nodes"] if step["effect"] == DELETED} == nodes != set()
    assert "delete autoscaled pool burst with its nodes" in plan["others"]
    assert _autoscaled_servers(stack) == []
    # The cloud controller removes Nodes whose servers are gone.
    eventually("no Node is left", lambda: list(stack.nodes()) == ["scaled-cp-1"])


def test_a_destroy_during_a_scale_up_leaves_no_server(stack: Stack) -> None:
    _add_pool(stack)
    stack.up()
    _run_application(stack, 1)
    eventually("a new server is there", lambda: _autoscaled_servers(stack))
    run = stack.destroy()

    assert "drain" not in run.text
    assert stack.cloud_objects() == {}
