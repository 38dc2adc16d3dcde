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
from tests.lab.helpers.addons import switch_on
from tests.lab.helpers.autoscaler_stand_in import autoscaler
from tests.lab.helpers.availability import watched
from tests.lab.helpers.node_lab import PATIENCE, eventually
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import running

OLD = "v1.14.7"
NEW = DEFAULT_TALOS_VERSION
OLD_KUBERNETES = "1.35.4"


@pytest.fixture(scope="module")
def scaled(new_stack: Callable[..., Stack]) -> Iterator[Stack]:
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
    switch_on(stack, "cloudController")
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


def _run(stack: Stack, replicas: int) -> None:
    """Run an application with one pod per node of the pool, of which one may be unavailable."""
    labels = {"app": "web"}
    apart = {"labelSelector": {"matchLabels": labels}, "topologyKey": "kubernetes.io/hostname"}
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
                                "requiredDuringSchedulingIgnoredDuringExecution": [apart]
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


def _available(stack: Stack) -> int:
    found = json.loads(stack.kubectl("get", "deployment", "web", "-o", "json"))
    return int(found["status"].get("availableReplicas", 0))


def _scaled(stack: Stack) -> list[str]:
    """Servers of the pool at Hetzner, sorted."""
    found = stack.cloud.servers.get_all(label_selector="cluster=scaled,hcloud/node-group")
    return sorted(server.name for server in found)


def _settled(stack: Stack, count: int) -> bool:
    """
    Whether the pool has this many nodes. The autoscaler may add an extra node until a new one has
    all its labels.
    """
    servers = _scaled(stack)
    return len(servers) == count and stack.ready_nodes() == sorted(["scaled-cp-1", *servers])


def test_pods_that_wait_bring_nodes_from_zero(scaled: Stack) -> None:
    assert scaled.ready_nodes() == ["scaled-cp-1"]

    _run(scaled, 2)
    eventually("both pods run", lambda: _available(scaled) == 2)
    eventually("their nodes are the only ones", lambda: _settled(scaled, 2))

    servers = _scaled(scaled)
    assert {running(scaled)[name] for name in servers} == {OLD}
    for name in servers:
        server = scaled.cloud.servers.get_by_name(name)
        assert server is not None
        assert server.private_net[0].ip.startswith("10.0.1.")
        assert [one.firewall.name for one in server.public_net.firewalls] == ["scaled-worker"]
    assert scaled.up().changes == {}


def test_the_autoscaler_expects_the_labels_that_nodes_have(scaled: Stack) -> None:
    secret = scaled.kubectl(
        "-n", "kube-system", "get", "secret", "cluster-autoscaler", "-o", "json"
    )
    file = json.loads(b64decode(json.loads(secret)["data"]["cluster.json"]))
    ((group, config),) = file["nodeConfigs"].items()

    for name in _scaled(scaled):
        labels = scaled.nodes()[name]["metadata"]["labels"]
        assert labels.pop("kubernetes.io/hostname") == name
        assert labels["hcloud/node-group"] == group
        # The lab has no CSI driver here.
        assert {**labels, "csi.hetzner.cloud/location": "nbg1"} == config["labels"]


def test_new_versions_replace_them_behind_the_gates(scaled: Stack) -> None:
    old = _scaled(scaled)
    start = node_events.last_order(scaled.lab)
    scaled.set("talosVersion", NEW)
    scaled.set("kubernetesVersion", DEFAULT_KUBERNETES_VERSION)
    planned = scaled.ok("preview").text
    # The API is down while the only control plane reboots.
    with watched(scaled, budget=1, silence=PATIENCE) as seen:
        scaled.up()

    for name in old:
        assert f"{name} is drained and deleted" in planned
    assert seen.answers
    assert seen.shortages == []
    eventually("both pods run", lambda: _available(scaled) == 2)
    eventually("their nodes are the only ones", lambda: _settled(scaled, 2))
    assert not set(old) & set(_scaled(scaled))
    assert set(running(scaled).values()) == {NEW}
    kubelets = {one["status"]["nodeInfo"]["kubeletVersion"] for one in scaled.nodes().values()}
    assert kubelets == {f"v{DEFAULT_KUBERNETES_VERSION}"}
    events = node_events.of_stack(scaled, after=start)
    # Autoscaled nodes are replaced, not upgraded in place, and strictly one at a time.
    assert [event.node for event in events if event.kind == "upgrade-begin"] == ["scaled-cp-1"]
    emptied = [e.node for e in events if e.kind in ("cordon", "pod") and e.node in old]
    assert sorted(name for name, _ in groupby(emptied)) == old
    assert scaled.up().changes == {}


def test_a_rejected_destroy_ends_and_forgets_nothing(scaled: Stack) -> None:
    scaled.set("deletionProtection", "true")
    scaled.up()
    before = [resource["urn"] for resource in scaled.resources()]
    for arguments in ((), ("--skip-preview",), ("--exclude-protected", "--skip-preview")):
        scaled.run("destroy", "--yes", *arguments, timeout=20)
        assert [resource["urn"] for resource in scaled.resources()] == before
    assert _available(scaled) == 2
    scaled.set("deletionProtection", "false")
    scaled.up()


def test_idle_nodes_go(scaled: Stack) -> None:
    _run(scaled, 1)
    eventually("one node is left", lambda: _settled(scaled, 1))

    assert _available(scaled) == 1


def test_a_changed_label_replaces_the_only_node_and_its_pod_runs_again(scaled: Stack) -> None:
    """The idle server's Node still exists, and the pod is scheduled on it for a while."""
    old = _scaled(scaled)
    scaled.set("workerPools[0].labels.tier", "gold")
    scaled.up()

    assert _available(scaled) == 1
    eventually("one node is left", lambda: _settled(scaled, 1))
    assert not set(old) & set(_scaled(scaled))
    (new,) = _scaled(scaled)
    assert scaled.nodes()[new]["metadata"]["labels"]["tier"] == "gold"


def test_a_node_stays_that_pods_need_as_it_is(scaled: Stack) -> None:
    nodes = _scaled(scaled)
    scaled.set("workerPools[0].labels.kind", "other")
    for run in (scaled.run("up", "--yes", "--skip-preview") for _ in range(2)):
        assert run.code != 0
        assert "new nodes of pool burst have different labels or taints" in run.text
        assert _available(scaled) == 1
    scaled.set("workerPools[0].labels.kind", "burst")

    assert scaled.up().code == 0
    assert _scaled(scaled) == nodes


def test_an_autoscaler_that_was_stopped_runs_again(scaled: Stack) -> None:
    """As after an interrupted removal of its last pool that was then reverted."""
    deployment = ("-n", "kube-system", "deployment/cluster-autoscaler")
    scaled.kubectl("scale", *deployment, "--replicas=0")
    scaled.ok("up", "--refresh", "--yes", "--skip-preview")

    assert scaled.kubectl("get", *deployment, "-o", "jsonpath={.spec.replicas}") == "1"


def test_a_pool_cannot_become_a_fixed_one(scaled: Stack) -> None:
    scaled.unset("workerPools[0].autoscale")
    scaled.set("workerPools[0].count", 2)
    run = scaled.run("preview")
    scaled.unset("workerPools")
    _add_pool(scaled)

    assert run.code != 0
    assert "Pool burst cannot be converted from autoscaled to fixed-size" in run.text
    assert TRACEBACK not in run.text


def test_a_pool_takes_its_nodes_with_it(scaled: Stack) -> None:
    scaled.unset("workerPools")
    refused = scaled.run("preview")
    scaled.kubectl("delete", "deployment", "web")
    scaled.up()

    assert "No node could run pod default/web" in refused.text

    assert _scaled(scaled) == []
    # The cloud controller removes Nodes whose servers are gone.
    eventually("no Node is left", lambda: list(scaled.nodes()) == ["scaled-cp-1"])


def test_a_destroy_leaves_no_server_also_of_those_that_are_just_being_made(scaled: Stack) -> None:
    _add_pool(scaled)
    scaled.up()
    _run(scaled, 1)
    eventually("a new server is there", lambda: _scaled(scaled))
    run = scaled.destroy()

    assert "drain" not in run.text
    assert scaled.cloud_objects() == {}
