"""
Outdated nodes of an autoscaled pool are replaced one by one, and all are deleted with the pool.
"""

import threading
import time
from typing import Any

import pytest

from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.talos.node_api import Service, TalosNode
from oxide_components.cluster.autoscaling import autoscaler_groups, pending_pods, pool_nodes
from oxide_components.common.facts import naming
from oxide_components.common.facts.naming import NODE_GROUP_LABEL, node_group
from oxide_components.common.process import progress
from oxide_components.engine.life_cycle import UnfinishedError
from oxide_components.engine.properties import dump
from oxide_components.errors import OxideError
from oxide_components.provider.autoscaled_pool import AutoscaledPoolLifeCycle
from tests.support.fakes.nodes.autoscaled_pool import GROUP, Pool, autoscaler, server
from tests.support.fakes.nodes.running_cluster import RunningCluster, set_not_ready
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle


@pytest.fixture
def pool(cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> Pool:
    return Pool(cluster, monkeypatch)


def test_nodes_with_an_old_config_are_announced_and_replaced_one_after_another(pool: Pool) -> None:
    props = pool.props()

    assert DictLifeCycle(AutoscaledPoolLifeCycle()).diff("demo", props, props).changes
    assert pool.cluster.messages == [
        "demo-worker-1 is drained and deleted",
        "demo-worker-2 is drained and deleted",
    ]
    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)
    assert pool.fake.actions == [
        *("cordon demo-worker-1", "remove demo-worker-1", "delete demo-worker-1"),
        *("cordon demo-worker-2", "remove demo-worker-2", "delete demo-worker-2"),
    ]
    assert not DictLifeCycle(AutoscaledPoolLifeCycle()).diff("demo", props, props).changes


def test_nodes_on_renamed_servers_are_drained(pool: Pool) -> None:
    for pool_server, name in zip(
        pool.servers, ("demo-worker-2", "db", "demo-worker-3"), strict=True
    ):
        pool.fake.nodes[pool_server.name]["spec"]["providerID"] = f"hcloud://{pool_server.id}"
        pool_server.name = name
    props = pool.props()

    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)
    assert pool.fake.actions == [
        *("cordon demo-worker-1", "remove demo-worker-2", "delete demo-worker-1"),
        *("cordon demo-worker-2", "remove db", "delete demo-worker-2"),
    ]


def test_an_up_to_date_node_cordoned_by_an_interrupted_run_is_uncordoned(
    pool: Pool,
) -> None:
    pool.fake.set_unschedulable("demo-worker-3", True)
    props = pool.props(held="rollout.pause")
    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)

    assert pool.fake.cordoned() == []


def _label_as_autoscaled(pool: Pool) -> None:
    for pool_server in pool.servers:
        node = pool.fake.nodes[pool_server.name]
        labels = {NODE_GROUP_LABEL: GROUP, naming.POOL_NODE_LABEL: "worker"}
        node["metadata"].setdefault("labels", {}).update(labels)
        node["spec"]["providerID"] = f"hcloud://{pool_server.id}"


def _removed(pool: Pool) -> list[str]:
    return [action.split()[1] for action in pool.fake.actions if action.startswith("remove ")]


@pytest.mark.parametrize(
    ("not_ready", "cordoned", "order"),
    [((1, 2), (), (1, 2)), ((2,), (), (2, 1)), ((), (2,), (2, 1))],
    ids=["both NotReady", "the second NotReady", "the second cordoned by a killed run"],
)
def test_outdated_nodes_that_are_out_of_service_are_replaced_first(
    pool: Pool, not_ready: tuple[int, ...], cordoned: tuple[int, ...], order: tuple[int, ...]
) -> None:
    _label_as_autoscaled(pool)
    for index in not_ready:
        set_not_ready(pool.cluster, f"demo-worker-{index}")
    for index in cordoned:
        pool.fake.set_unschedulable(f"demo-worker-{index}", True)
    props = pool.props()

    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)

    assert _removed(pool) == [f"demo-worker-{index}" for index in order]


def test_the_error_for_a_not_ready_new_node_advises_deleting_its_server(pool: Pool) -> None:
    _label_as_autoscaled(pool)
    set_not_ready(pool.cluster, "demo-worker-3")
    props = pool.props()

    with pytest.raises(OxideError, match="`hcloud server delete 3`") as caught:
        DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)
    assert "skipNodes" not in str(caught.value)

    # The cloud controller deletes the Node object of a deleted server.
    del pool.servers[2], pool.fake.nodes["demo-worker-3"]
    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)
    assert _removed(pool) == ["demo-worker-1", "demo-worker-2"]


def test_the_revert_of_a_killed_replacement_uncordons_the_node(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def killed(*_args: Any, **_options: Any) -> None:
        raise SystemExit

    del pool.servers[2]
    life_cycle = DictLifeCycle(AutoscaledPoolLifeCycle())
    old = pool.props(config="old")
    monkeypatch.setattr(pool_nodes.AutoscaledNode, "empty", killed)
    with pytest.raises(SystemExit):
        life_cycle.update("demo", old, pool.props())
    assert pool.fake.cordoned() == ["demo-worker-1"]

    assert life_cycle.diff("demo", old, old).changes
    life_cycle.update("demo", old, old)

    assert pool.fake.cordoned() == []
    assert not life_cycle.diff("demo", old, old).changes


def test_a_pause_keeps_old_nodes(pool: Pool) -> None:
    props = pool.props(held="rollout.pause")

    assert not DictLifeCycle(AutoscaledPoolLifeCycle()).diff("demo", props, props).changes
    assert pool.cluster.messages[0].startswith("waits (rollout.pause): demo-worker-1")
    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)
    assert pool.fake.actions == []


def test_a_node_that_cannot_be_drained_stays_in_service_and_stops_the_roll_out(pool: Pool) -> None:
    pool.fake.pdb_blocked = {"demo-worker-1"}
    props = pool.props()

    with pytest.raises(
        OxideError, match=r"demo-worker-1: timed out waiting for the drain.*disruption budget web"
    ):
        DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)
    assert pool.fake.actions == ["cordon demo-worker-1", "uncordon demo-worker-1"]
    assert len(pool.servers) == 3


def test_a_protected_node_is_rejected_before_it_is_drained(pool: Pool) -> None:
    pool.servers[0].protection = {"delete": True, "rebuild": True}
    props = pool.props()

    life_cycle = DictLifeCycle(AutoscaledPoolLifeCycle())
    for step in (life_cycle.diff, life_cycle.update):
        with pytest.raises(OxideError, match="hcloud server disable-protection demo-worker-1"):
            step("demo", props, props)
    with pytest.raises(OxideError, match="demo-worker-1 cannot be removed"):
        life_cycle.delete("demo", props)
    assert pool.fake.actions == []
    assert len(pool.servers) == 3
    # Nothing is to be deleted there.
    assert not life_cycle.diff("demo", props, pool.props(held="rollout.pause")).changes


def test_an_unreachable_hetzner_api_fails_the_update_but_not_the_preview(pool: Pool) -> None:
    pool.hetzner_is_down = True
    props = pool.props()

    assert DictLifeCycle(AutoscaledPoolLifeCycle()).diff("demo", props, props).changes
    assert "Hetzner: timed out" in pool.cluster.messages[0]
    with pytest.raises(OxideError, match="Hetzner: timed out"):
        DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)


def test_a_server_with_the_pools_labels_in_another_network_is_not_deleted(pool: Pool) -> None:
    pool.servers.append(server("demo-worker-4", "10.0.1.4", "old", network=8))
    DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", pool.props())

    assert [remaining.name for remaining in pool.servers] == ["demo-worker-4"]


def _make_pods_unschedulable(monkeypatch: pytest.MonkeyPatch, seconds: float = 10**6) -> None:
    """Leave the pods unschedulable for a while after the first drain."""
    poll_times: list[float] = []

    def waiting(*_: Any) -> set[str]:
        poll_times.append(time.monotonic())
        return (
            {"default/web"}
            if len(poll_times) > 1 and poll_times[-1] < poll_times[0] + seconds
            else set()
        )

    pod = {"metadata": {"ownerReferences": [{"uid": "web"}]}}
    monkeypatch.setattr(pool_nodes, "pods_to_move", lambda *_: [Pod(pod)])
    for module in (pool_nodes, pending_pods):
        monkeypatch.setattr(module, "waiting_pods", waiting)


def test_an_outdated_node_is_kept_if_its_evicted_pods_stay_pending(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """New nodes may fail with the new config. The old nodes must then keep running."""
    props = pool.props()

    for _ in range(2):
        _make_pods_unschedulable(monkeypatch)
        with pytest.raises(OxideError, match="no node runs default/web"):
            DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)
        assert len(pool.servers) == 3
        assert pool.fake.cordoned() == []
        assert pool.fake.nodes["demo-worker-1"]["metadata"]["annotations"] == {}
        assert DictLifeCycle(AutoscaledPoolLifeCycle()).diff("demo", props, props).changes


def _keep_booting(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    _make_pods_unschedulable(monkeypatch, seconds=0)
    service = Service(state="Waiting", event="", is_given_up=False, awaits_config=True)
    stages = {name: "booting"}
    monkeypatch.setattr(TalosNode, "stage", lambda node: stages.get(node.name, "running"))
    monkeypatch.setattr(TalosNode, "pending_services", lambda _: {"ext-tailscale": service})


@pytest.mark.parametrize(("max_nodes", "removed"), [(5, []), (3, ["demo-worker-1"])])
def test_a_new_node_that_keeps_booting_stops_the_replacement_until_the_config_changes(
    pool: Pool, monkeypatch: pytest.MonkeyPatch, max_nodes: int, removed: list[str]
) -> None:
    _keep_booting(monkeypatch, "demo-worker-3")
    pool.max_nodes = max_nodes
    life_cycle = DictLifeCycle(AutoscaledPoolLifeCycle())
    recorded = pool.props()

    for _ in range(2):
        with pytest.raises(UnfinishedError, match=r"demo-worker-3: .* ext-tailscale") as failed:
            life_cycle.update("demo", recorded, pool.props())
        recorded = dump(failed.value.recorded)
        assert _removed(pool) == removed
        assert pool.fake.cordoned() == []

    life_cycle.update("demo", recorded, pool.props(config="old"))
    assert _removed(pool) == [*removed, "demo-worker-3"]


def test_a_node_that_the_autoscaler_has_just_added_does_not_hold_up_the_replacement(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    _keep_booting(monkeypatch, "demo-worker-3")
    pool.servers[1].labels["config"] = "new"
    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", pool.props(), pool.props())

    assert _removed(pool) == ["demo-worker-1"]


def test_a_new_node_with_an_unreachable_talos_api_gets_a_warning(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    _make_pods_unschedulable(monkeypatch, seconds=0)
    del pool.fake.alive["10.0.1.3"]
    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", pool.props(), pool.props())

    assert _removed(pool) == ["demo-worker-1", "demo-worker-2"]
    assert "cannot check that demo-worker-3 has finished booting" in str(pool.cluster.messages)


def test_pods_that_were_already_pending_do_not_block_the_replacement(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """More pods may be pending than the pool can ever hold."""
    pod = {"metadata": {"ownerReferences": [{"uid": "queue"}]}}
    monkeypatch.setattr(pool_nodes, "pods_to_move", lambda *_: [Pod(pod)])
    for module in (pool_nodes, pending_pods):
        monkeypatch.setattr(module, "waiting_pods", lambda *_: {"default/queue-9"})
    props = pool.props()
    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)

    assert [server.name for server in pool.servers] == ["demo-worker-3"]


def test_a_full_pool_deletes_a_node_first_and_a_retry_waits_for_its_pods(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    _make_pods_unschedulable(monkeypatch, seconds=100)
    pool.max_nodes = 3
    pool.servers[1].labels["config"] = "new"
    props = pool.props()
    life_cycle = DictLifeCycle(AutoscaledPoolLifeCycle())

    with pytest.raises(UnfinishedError, match="no node runs default/web") as failed:
        life_cycle.update("demo", props, props)
    assert [server.name for server in pool.servers] == ["demo-worker-2", "demo-worker-3"]
    recorded = dump(failed.value.recorded)
    # Hetzner has no old node any more.
    assert life_cycle.diff("demo", recorded, props).changes
    outs = life_cycle.update("demo", recorded, props).outs
    assert not life_cycle.diff("demo", outs, props).changes


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"labels": {"hcloud/node-group": GROUP, "kind": "new"}}, "it needs kind=old"),
        (
            {"taints": [{"key": "gpu", "value": "", "effect": "NoSchedule"}]},
            "every other node has a taint",
        ),
    ],
    ids=["label", "taint"],
)
def test_a_node_is_not_drained_if_its_pods_would_fit_no_new_node(
    pool: Pool, change: dict[str, Any], reason: str
) -> None:
    pool.node_groups = [GROUP]
    owner = {"uid": "web", "controller": True}
    pool.pods["demo-worker-1"] = {
        "metadata": {"name": "web", "namespace": "default", "ownerReferences": [owner]},
        "spec": {"nodeSelector": {"kind": "old", "kubernetes.io/os": "linux"}},
    }
    node = {"hcloud/node-group": GROUP, "kubernetes.io/os": "linux", "kind": "old"}
    for other in ("demo-worker-3", "demo-cp-1", "demo-cp-2", "demo-cp-3"):
        pool.fake.nodes[other]["spec"]["taints"] = [{"key": "own", "effect": "NoSchedule"}]
    props = pool.props(expected={"labels": node, **change})
    life_cycle = DictLifeCycle(AutoscaledPoolLifeCycle())

    assert life_cycle.diff("demo", props, props).changes
    assert reason in pool.cluster.messages[-1]
    for _ in range(2):
        with pytest.raises(OxideError, match=r"default/web .* new nodes of pool worker have diff"):
            life_cycle.update("demo", props, props)
    assert pool.fake.actions == []

    # The autoscaler has just deleted a server, and its Node still accepts any pod.
    pool.servers.pop()
    pool.fake.nodes["demo-worker-3"]["spec"]["taints"] = []
    pool.fake.nodes["demo-worker-3"]["metadata"]["labels"] = node
    with pytest.raises(OxideError, match="new nodes of pool worker have diff"):
        life_cycle.update("demo", props, props)

    fitting = pool.props(expected={"labels": node})
    assert life_cycle.diff("demo", props, fitting).changes
    assert pool.cluster.messages[-1] == "demo-worker-2 is drained and deleted"


def test_deleting_the_last_pool_stops_the_autoscaler_first(pool: Pool) -> None:
    pool.node_groups = [GROUP]
    DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", pool.props())

    assert pool.fake.actions[0] == "the autoscaler serves nothing"
    assert pool.servers == []


def test_deleting_a_pool_keeps_the_nodes_of_other_pools(pool: Pool) -> None:
    """As with `pulumi destroy --target`, the autoscaler still creates nodes for all pools."""
    other = node_group("demo", "other")
    pool.node_groups = [other, GROUP]
    pool.servers[2].labels["pool"] = "other"
    life_cycle = DictLifeCycle(AutoscaledPoolLifeCycle())
    life_cycle.delete("demo", pool.props())

    assert pool.fake.actions[0] == f"the autoscaler serves {other}"
    assert [server.name for server in pool.servers] == ["demo-worker-3"]

    # The next run has the pool again, but its state does not show that the Deployment was changed.
    life_cycle.create(pool.props())
    assert pool.node_groups == [other, GROUP]


def test_deleting_a_pool_does_not_stop_an_autoscaler_with_other_pools(pool: Pool) -> None:
    pool.node_groups = [node_group("demo", "other")]
    DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", pool.props())

    assert not any("autoscaler" in action for action in pool.fake.actions)
    assert pool.servers == []


def test_a_failed_pool_deletion_uncordons_nodes_and_restarts_the_autoscaler(pool: Pool) -> None:
    """The operator may revert the removal, and Pulumi would then see no diff."""
    pool.node_groups = [GROUP]
    pool.fake.pdb_blocked = {"demo-worker-2"}
    annotations = {"cluster-autoscaler.kubernetes.io/scale-down-disabled": "true"}
    metadata = pool.fake.nodes["demo-worker-3"]["metadata"]
    metadata["annotations"] = dict(annotations)

    with pytest.raises(OxideError, match="demo-worker-2: timed out waiting for the drain"):
        DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", pool.props())
    assert pool.fake.cordoned() == []
    assert metadata["annotations"] == annotations, "it is the user's"
    assert f"the autoscaler serves {GROUP}" in pool.fake.actions


def test_an_autoscaler_that_does_not_stop_in_time_is_scaled_up_again(pool: Pool) -> None:
    pool.node_groups = [GROUP]
    pool.autoscaler_pods = [autoscaler(3, [GROUP])]

    with pytest.raises(OxideError, match="the cluster autoscaler to stop after"):
        DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", pool.props())
    assert pool.fake.actions == ["the autoscaler serves nothing", f"the autoscaler serves {GROUP}"]


@pytest.mark.parametrize("phase", ["Failed", "Succeeded"])
def test_a_finished_autoscaler_pod_does_not_block_the_pools_deletion(
    pool: Pool, phase: str
) -> None:
    pool.node_groups = [GROUP]
    pool.autoscaler_pods = [{**autoscaler(3, [GROUP]), "status": {"phase": phase}}]
    DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", pool.props())

    assert pool.servers == []


def test_the_autoscaler_is_restarted_when_an_update_empties_the_pool(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a new label of the pool would start no node."""
    pool.servers.pop()
    pool.autoscaler_pods = [autoscaler(3, [GROUP])]
    props = pool.props()
    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)

    assert "delete pod autoscaler-1" in pool.fake.actions


def test_a_refresh_and_an_update_restore_a_pool_after_an_interrupted_run(
    pool: Pool,
) -> None:
    props = pool.props(held="rollout.pause")
    pool.node_groups = [GROUP]
    pool.replicas = 0
    assert DictLifeCycle(AutoscaledPoolLifeCycle()).read("demo", props).outs == props
    pool.fake.set_unschedulable("demo-worker-3", True)
    olds = DictLifeCycle(AutoscaledPoolLifeCycle()).read("demo", props).outs

    assert DictLifeCycle(AutoscaledPoolLifeCycle()).diff("demo", olds, props).changes
    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", olds, props)
    assert pool.fake.cordoned() == []
    assert f"the autoscaler serves {GROUP}" in pool.fake.actions


def test_pending_pods_of_other_controllers_are_not_waited_for(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """
    More pods may be pending than the pool can hold, and their number may grow during the
    replacement.
    """
    pods = [
        {
            "metadata": {"namespace": "default", "name": name, "ownerReferences": [{"uid": name}]},
        }
        for name in ("queue", "web")
    ]
    monkeypatch.setattr(pool.fake, "items", lambda _: pods)

    api: Any = pool.fake
    assert pending_pods.waiting_pods(api, {"web"}) == {"default/web"}


def test_no_server_is_deleted_while_the_kubernetes_api_is_down(pool: Pool) -> None:
    """The API may only be restarting, and the server's pods would be killed without a drain."""
    pool.fake.api_down = True

    with pytest.raises(OxideError, match="timed out"):
        DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", pool.props())
    assert len(pool.servers) == 3


def test_no_node_is_deleted_with_a_local_volume(pool: Pool) -> None:
    pool.fake.local_volumes = {"demo-worker-2"}
    life_cycle = DictLifeCycle(AutoscaledPoolLifeCycle())
    props = pool.props()
    erased = "default/local-demo-worker-2 would be erased"

    for change in (life_cycle.diff, life_cycle.update):
        with pytest.raises(OxideError, match=erased):
            change("demo", props, props)
    with pytest.raises(OxideError, match=erased):
        life_cycle.delete("demo", props)
    assert pool.fake.actions == []


def test_a_pool_is_not_removed_while_the_fixed_workers_are_down(pool: Pool) -> None:
    fake = pool.fake
    del pool.servers[2]
    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        fake.nodes[name]["spec"]["taints"] = [{"key": "cp", "effect": "NoSchedule"}]
    fake.kill("demo-worker-3")
    fake.pdb_blocked = {"demo-worker-1"}

    with pytest.raises(OxideError, match="demo-worker-3 is not Ready"):
        DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", pool.props())
    assert fake.actions == []


FALLBACK = f"{GROUP}-cpx32"


def test_a_node_is_replaced_once_its_fallback_type_is_no_longer_listed(pool: Pool) -> None:
    del pool.servers[:2]
    pool.servers[0].labels[NODE_GROUP_LABEL] = FALLBACK
    listed = pool.props(fallback_options=[f"0:5:cpx32:nbg1:{FALLBACK}"])
    life_cycle = DictLifeCycle(AutoscaledPoolLifeCycle())

    assert not life_cycle.diff("demo", listed, listed).changes
    life_cycle.update("demo", listed, pool.props())
    assert "remove demo-worker-3" in pool.fake.actions


CLOSED = [f"0:0:cpx32:nbg1:{FALLBACK}"]


def test_a_pool_above_its_maximum_keeps_the_nodes_of_a_closed_group(pool: Pool) -> None:
    pool.max_nodes = 2
    pool.servers[0].labels[NODE_GROUP_LABEL] = FALLBACK
    for existing in pool.servers:
        existing.labels["config"] = "new"
    olds = pool.props(fallback_options=[f"0:2:cpx32:nbg1:{FALLBACK}"])

    DictLifeCycle(AutoscaledPoolLifeCycle()).update(
        "demo", olds, pool.props(fallback_options=CLOSED)
    )

    assert (len(pool.servers), pool.fake.actions) == (3, [])


def test_a_node_of_a_closed_group_is_replaced_only_if_its_successor_can_come_first(
    pool: Pool,
) -> None:
    pool.max_nodes = 3
    pool.servers[0].labels[NODE_GROUP_LABEL] = FALLBACK
    life_cycle = DictLifeCycle(AutoscaledPoolLifeCycle())
    props = pool.props(fallback_options=CLOSED)

    for operation in (life_cycle.diff, life_cycle.update):
        with pytest.raises(OxideError, match=r"Increase autoscale\.max to 4"):
            operation("demo", props, props)
    assert pool.fake.actions == []

    pool.max_nodes = 4
    life_cycle.update("demo", props, pool.props(fallback_options=CLOSED))
    assert "remove demo-worker-1" in pool.fake.actions


def test_fallback_node_groups_are_removed_and_added_with_their_pool(pool: Pool) -> None:
    pool.node_groups = [GROUP, FALLBACK, "other"]
    props = pool.props(fallback_options=[f"0:5:cpx32:nbg1:{FALLBACK}"])

    DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", props)
    assert pool.node_groups == ["other"]
    DictLifeCycle(AutoscaledPoolLifeCycle()).create(props)
    assert pool.node_groups == ["other", GROUP, FALLBACK]


@pytest.mark.parametrize("fallbacks", [[], [f"0:5:cpx32:nbg1:{GROUP}-cpx32"]])
def test_an_autoscaler_with_fallback_types_is_restarted_between_drains(
    pool: Pool, fallbacks: list[str]
) -> None:
    pool.autoscaler_pods = [autoscaler(5, [GROUP])]
    props = pool.props(fallback_options=fallbacks)
    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", props, props)

    steps = pool.fake.actions
    between = steps[steps.index("remove demo-worker-1") : steps.index("cordon demo-worker-2")]
    assert ("delete pod autoscaler-1" in between) == bool(fallbacks)


@pytest.mark.parametrize(("room", "servers_while_waiting"), [(0, [2, 1]), (1, [3, 2])])
def test_a_full_cluster_deletes_a_node_before_it_waits_for_the_replacement(
    pool: Pool, monkeypatch: pytest.MonkeyPatch, room: int, servers_while_waiting: list[int]
) -> None:
    counts = []
    monkeypatch.setattr(
        autoscaler_groups,
        "command",
        lambda _: [f"--max-nodes-total={len(pool.fake.nodes) + room}"],
    )
    monkeypatch.setattr(
        pool_nodes, "wait_for_replacement", lambda *_: counts.append(len(pool.servers))
    )

    DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", pool.props(), pool.props())

    assert counts == servers_while_waiting


def test_another_clusters_pool_with_the_same_name_and_network_is_kept(pool: Pool) -> None:
    pool.servers[0].labels["cluster"] = "other"

    DictLifeCycle(AutoscaledPoolLifeCycle()).create(pool.props())

    assert _removed(pool) == ["demo-worker-2"]


def test_a_node_that_gets_a_local_volume_during_its_drain_is_kept(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def drain(node: pool_nodes.AutoscaledNode, *_: object) -> None:
        pool.fake.local_volumes.add(node.name)

    monkeypatch.setattr(pool_nodes.AutoscaledNode, "drain", drain)

    with pytest.raises(OxideError, match="would be erased"):
        DictLifeCycle(AutoscaledPoolLifeCycle()).create(pool.props())
    assert _removed(pool) == []


def test_ctrl_c_at_the_end_of_a_drain_keeps_the_server(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(progress, "_interrupted", threading.Event())
    monkeypatch.setattr(pool_nodes.AutoscaledNode, "drain", lambda *_: progress.interrupt())

    with pytest.raises(OxideError, match="interrupted"):
        DictLifeCycle(AutoscaledPoolLifeCycle()).create(pool.props())
    assert _removed(pool) == []


def test_a_drain_timeout_of_a_removed_pool_advises_a_manual_drain(pool: Pool) -> None:
    pool.fake.pdb_blocked = {"demo-worker-2"}

    with pytest.raises(OxideError, match=r"keeps its old timeout.*`kubectl drain demo-worker-2 "):
        DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", pool.props())
