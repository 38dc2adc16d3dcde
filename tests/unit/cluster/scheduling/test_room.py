"""A removal stops if its pods find no room on the other nodes, and only then. A node has 8 GiB."""

import base64
import json
import re
from types import SimpleNamespace

import pytest

from oxide_components.clients.kubernetes.drain import DrainTimeoutError, drain
from oxide_components.clients.kubernetes.nodes import UNSCHEDULABLE
from oxide_components.clients.kubernetes.scheduling import HOST, Place
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.cluster.nodes.actions.cluster_node import ClusterNode
from oxide_components.cluster.nodes.inputs import DrainInputs, NodeInputs
from oxide_components.cluster.nodes.preview.announcement import Effect
from oxide_components.cluster.nodes.server_type_checks import refuse_smaller_type
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.cluster.scheduling.forecast import Change, Forecast
from oxide_components.cluster.scheduling.refusals import (
    PLACE_TIMEOUT,
    LeftBehindError,
    refuse_left_behind,
    wait_for_removal,
)
from oxide_components.cluster.scheduling.room import passing_shortage
from oxide_components.cluster.scheduling.room_watch import NoRoomError, warn_of_stranded_replicas
from oxide_components.commands.plan.drains import drain_obstacles
from oxide_components.commands.plan.node_steps import OMITTED, NodeStep
from oxide_components.common.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.common.facts.naming import (
    CLUSTER_AUTOSCALER,
    NODE_GROUP_LABEL,
    POOL_NODE_LABEL,
)
from oxide_components.common.facts.nodes import PlannedNode, WantedNode
from tests.support.fakes.kubernetes.served_cluster import ServedCluster, readiness
from tests.support.fakes.kubernetes.stored_objects import APPS, NODES, SYSTEM
from tests.support.fakes.kubernetes.workload import PODS, Workload

WORKER = {POOL_NODE_LABEL: "worker"}
FULL = Workload("full", "1", memory=6)
SHOP = Workload("shop", "22", memory=2)
RESERVED = {"key": "db", "effect": "NoSchedule"}
TO_INSIST = "`kubectl drain 2 --ignore-daemonsets --delete-emptydir-data`"


@pytest.fixture
def new_cluster(monkeypatch):
    def create(*workloads, nodes="12"):
        cluster = ServedCluster(monkeypatch, "")
        for name in nodes:
            cluster.add_node(name, WORKER)
        for workload in workloads:
            cluster.deploy(workload)
        return cluster

    return create


def _check(cluster, names="2", **change):
    return refuse_left_behind(
        Forecast(cluster.api, Change(leaving=[*names], **change)), names, None
    )


def _remove(cluster, names="2", drain_timeout=600, **change):
    """Check, cordon and drain, as a removal does."""
    removal = _check(cluster, names, **change)
    forecast = Forecast(cluster.api, Change(leaving=[*names], **change))
    inputs = DrainInputs(cluster_name="demo", drain_timeout=drain_timeout)
    nodes = [ClusterNode(cluster.api, inputs, name) for name in names]
    for node in nodes:
        node.cordon()
    for node in nodes:
        node.drain_for_good(forecast, wait_for_removal(forecast, [node.name], None))
    return removal


def _pods(cluster, app):
    return [replica.raw for replica in cluster.controllers[app].replicas]


def _nodes(cluster, app):
    return sorted(replica.node for replica in cluster.controllers[app].replicas)


def _autoscale(cluster, most, taints=(), pool="burst"):
    containers = [{"command": [f"--nodes=0:{most}:cx33:nbg1:burst"]}]
    volumes = [{"name": "config", "secret": {"secretName": CLUSTER_AUTOSCALER}}]
    spec = {"template": {"spec": {"containers": containers, "volumes": volumes}}}
    metadata = {"name": CLUSTER_AUTOSCALER}
    cluster.add(f"{APPS}/deployments", {"metadata": metadata, "spec": spec})
    file = {"nodeConfigs": {"burst": {"labels": {POOL_NODE_LABEL: pool}, "taints": taints}}}
    data = {"cluster.json": base64.b64encode(json.dumps(file).encode()).decode()}
    cluster.add(f"{SYSTEM}/secrets", {"metadata": metadata, "data": data})


def _mount(cluster, app, count, driver=CSI_DRIVER):
    """Let all pods of the app share this many PVCs."""
    claims = [f"{app}-{index}" for index in range(count)]
    for claim in claims:
        spec = {"claimRef": {"namespace": "default", "name": claim}, "csi": {"driver": driver}}
        volume = {"metadata": {"name": claim}, "spec": spec, "status": {"phase": "Bound"}}
        cluster.add("/api/v1/persistentvolumes", volume)
    for pod in _pods(cluster, app):
        pod["spec"]["volumes"] = [{"persistentVolumeClaim": {"claimName": name}} for name in claims]


def _at(cluster, second, action):
    def act(*_):
        if cluster.clock.now >= second:
            cluster.before_request = lambda *_: None
            action()

    cluster.before_request = act


def _cordon_with_taint(cluster, name):
    cluster.api.set_unschedulable(name, True)
    taint = {"key": UNSCHEDULABLE, "effect": "NoSchedule", "timeAdded": cluster.timestamp()}
    cluster.nodes[name]["spec"]["taints"] = [taint]


def _requests(**requests):
    return {"resources": {"requests": requests}}


def test_pods_whose_sum_exceeds_the_free_memory_keep_their_node(new_cluster):
    cluster = new_cluster(FULL, SHOP)

    with pytest.raises(LeftBehindError) as caught:
        _remove(cluster)

    assert (
        "4096Mi of memory is requested by pod default/shop-1, default/shop-2, but in total 2048Mi "
        "is free on 1"
    ) in str(caught.value)
    assert TO_INSIST in str(caught.value)
    assert cluster.writes == []


def test_a_pod_that_exceeds_the_free_memory_of_each_node_keeps_its_node(new_cluster):
    small = Workload("small", "2", memory=1)
    large = Workload("large", "2", memory=3)
    cluster = new_cluster(Workload("full", "13", memory=6), small, large, nodes="123")

    with pytest.raises(LeftBehindError, match="pod default/large-1, but at most 2048Mi"):
        _check(cluster)


@pytest.mark.parametrize(
    "spec",
    [
        {"containers": [_requests(cpu="2500m"), _requests(cpu="2")]},
        {"containers": [_requests(memory="3e9")]},
        {"initContainers": [_requests(memory="3G")]},
        {"initContainers": [{**_requests(memory="2Gi"), "restartPolicy": "Always"}]},
        _requests(memory="3Gi"),
    ],
)
def test_every_kind_of_request_counts(new_cluster, spec):
    cluster = new_cluster(FULL, Workload("shop", "2", memory=1))
    _pods(cluster, "shop")[0]["spec"].update(spec)

    with pytest.raises(LeftBehindError, match="requested by pod default/shop-1"):
        _check(cluster)


@pytest.mark.parametrize(
    ("spec", "fix"),
    [
        ({"taints": [{"key": "db", "effect": "NoSchedule"}]}, "add a worker"),
        ({"unschedulable": True}, "run `kubectl uncordon 3`"),
    ],
)
def test_the_room_of_a_node_that_rejects_the_pods_does_not_count(new_cluster, spec, fix):
    cluster = new_cluster(FULL, SHOP, nodes="123")
    cluster.nodes["3"]["spec"].update(spec)

    with pytest.raises(LeftBehindError, match=fix):
        _check(cluster)


def test_an_autoscaled_pool_at_its_maximum_has_no_more_room(new_cluster):
    cluster = new_cluster(Workload("full", "13", memory=7), SHOP)
    cluster.add_node("3", {NODE_GROUP_LABEL: "burst"})
    _autoscale(cluster, 1)

    with pytest.raises(LeftBehindError, match="is free on 1, 3"):
        _check(cluster)


def test_an_autoscaled_pool_whose_taint_rejects_the_pods_has_no_room(new_cluster):
    cluster = new_cluster(FULL, SHOP)
    _autoscale(cluster, 2, [RESERVED])

    with pytest.raises(LeftBehindError, match="requested by pod default/shop-1"):
        _check(cluster)

    for pod in _pods(cluster, "shop"):
        pod["spec"]["tolerations"] = [RESERVED]
    _check(cluster)


def test_an_autoscaled_pool_that_the_pods_do_not_select_has_no_room(new_cluster):
    cluster = new_cluster(FULL, SHOP)
    for pod in _pods(cluster, "shop"):
        pod["spec"]["nodeSelector"] = WORKER
    _autoscale(cluster, 2)

    with pytest.raises(LeftBehindError, match="requested by pod default/shop-1"):
        _check(cluster)


@pytest.mark.parametrize("data", [None, {}, {"cluster.json": "e30="}, {"cluster.json": "bm8="}])
def test_an_autoscaled_pool_with_an_unreadable_config_may_have_room(new_cluster, data):
    cluster = new_cluster(FULL, SHOP)
    _autoscale(cluster, 2, [RESERVED])
    path = f"{SYSTEM}/secrets/{CLUSTER_AUTOSCALER}"
    cluster.objects[path]["data"] = data
    if data is None:
        del cluster.objects[path]

    _check(cluster)


def test_a_pod_does_not_wait_for_an_autoscaled_pool_that_rejects_it(new_cluster):
    cluster = new_cluster(Workload("shop", "12", scheduling="spread"))
    _autoscale(cluster, 2, [RESERVED])

    with pytest.raises(NoRoomError, match=f"for {PLACE_TIMEOUT:.0f} s"):
        _remove(cluster)


def test_a_server_attaches_at_most_16_volumes(new_cluster):
    cluster = new_cluster(Workload("full", "1"), Workload("a", "2"), Workload("b", "2"))
    for app, count in {"full": 15, "a": 1, "b": 1}.items():
        _mount(cluster, app, count)

    with pytest.raises(LeftBehindError) as caught:
        _check(cluster)

    assert "pod default/a-1, default/b-1 need 2 Hetzner volumes" in str(caught.value)
    assert "in total 1 more can be attached to 1" in str(caught.value)
    assert "larger server type" not in str(caught.value)


@pytest.mark.parametrize(
    ("nodes", "count", "driver"),
    [("2", 1, CSI_DRIVER), ("22", 1, CSI_DRIVER), ("2", 2, "nfs.csi.k8s.io")],
    ids=["the sixteenth", "shared by two pods", "not Hetzner's"],
)
def test_volumes_within_the_limit_keep_no_node(new_cluster, nodes, count, driver):
    cluster = new_cluster(Workload("full", "11"), Workload("db", nodes))
    _mount(cluster, "full", 15)
    _mount(cluster, "db", count, driver)

    _check(cluster)


def test_the_refusal_says_that_a_larger_type_comes_first(new_cluster):
    with pytest.raises(LeftBehindError, match="larger server type in an earlier update"):
        _check(new_cluster(FULL, SHOP))


@pytest.mark.parametrize("taints", [[], [RESERVED]], ids=["full", "tainted"])
@pytest.mark.parametrize("is_joined", [True, False])
def test_the_last_workers_beside_a_joined_pool_name_the_control_planes(
    new_cluster, taints, is_joined
):
    cluster = new_cluster(FULL, SHOP, nodes="123")
    cluster.nodes["1"]["spec"]["taints"] = taints
    cluster.nodes["3"]["metadata"]["labels"] = {POOL_NODE_LABEL: "cp"}
    cluster.nodes["3"]["spec"]["taints"] = [{"key": CONTROL_PLANE, "effect": "NoSchedule"}]
    staying = [PlannedNode(name="3", role="control-plane", pool="cp", index=1)]
    staying += [PlannedNode(name="1", role="worker", pool="worker", index=1)] * (not is_joined)

    with pytest.raises(LeftBehindError) as caught:
        _check(cluster, staying=staying)

    assert ("allowSchedulingOnControlPlanes" in str(caught.value)) == is_joined
    cluster.nodes["3"]["spec"]["taints"] = []
    _check(cluster, staying=staying)


@pytest.mark.parametrize("kind", ["ReplicaSet", "StatefulSet"])
@pytest.mark.parametrize("pdb", ["", "maxUnavailable"])
def test_an_unschedulable_replacement_stops_the_drain_before_the_last_pod(new_cluster, kind, pdb):
    """The pool could grow, so nothing is certain."""
    shop = Workload("shop", "22", memory=3, kind=kind, pdb=pdb, stop_seconds=10)
    cluster = new_cluster(FULL, shop)
    _autoscale(cluster, 1)

    with pytest.raises(NoRoomError) as caught:
        _remove(cluster)

    assert re.search(r"pod default/shop-\d \(.* 1 Insufficient memory\) for", str(caught.value))
    assert TO_INSIST in str(caught.value)
    cluster.sleep(30)
    assert cluster.services["shop"].outages == []
    assert _nodes(cluster, "shop") == ["2", "2"]


@pytest.mark.parametrize("drain_timeout", [5, 600])
def test_an_anti_affinity_puts_the_node_back_in_service(new_cluster, drain_timeout):
    cluster = new_cluster(Workload("shop", "12", scheduling="spread", stop_seconds=30))

    with pytest.raises((NoRoomError, DrainTimeoutError)):
        _remove(cluster, drain_timeout=drain_timeout)

    assert cluster.clock.now < PLACE_TIMEOUT + 10
    cluster.sleep(30)
    assert _nodes(cluster, "shop") == ["1", "2"]


def test_a_single_pod_returns_to_its_node_if_the_free_memory_is_in_pieces(new_cluster):
    workloads = [Workload(name, "2", memory=2) for name in "abc"]
    cluster = new_cluster(Workload("full", "13", memory=5), *workloads, nodes="123")

    with pytest.raises(NoRoomError, match="pod default/c-2"):
        _remove(cluster)

    cluster.sleep(1)
    assert _nodes(cluster, "c") == ["2"]


def test_a_later_node_is_not_drained_if_an_earlier_one_has_taken_the_room(new_cluster):
    workloads = [Workload("a", "4", memory=1), Workload("b", "2", memory=3)]
    residents = [Workload("full", "1", memory=5), Workload("fuller", "3", memory=7)]
    cluster = new_cluster(*residents, *workloads, nodes="1234")

    with pytest.raises(NoRoomError, match=r"pod default/b-1, .*`kubectl drain 2 4 "):
        _remove(cluster, "42")

    assert cluster.evicted == ["a-1"]
    assert "2" in cluster.schedulable_nodes()


def test_a_preempted_pod_stops_the_removal(new_cluster):
    cluster = new_cluster(FULL, Workload("shop", "2", memory=4))
    _pods(cluster, "shop")[0]["spec"]["priority"] = 1000

    def preempt():
        cluster.controllers["full"].terminate(_pods(cluster, "full")[0])
        cluster.controllers["shop"].reconcile()
        cluster.controllers["full"].reconcile()

    _at(cluster, 1, preempt)
    with pytest.raises(NoRoomError, match="pod default/full-2"):
        _remove(cluster)


def test_the_run_after_a_kill_does_not_take_oxides_evictions_for_consent(new_cluster):
    cluster = new_cluster(FULL, Workload("shop", "2", memory=4))
    _cordon_with_taint(cluster, "2")
    drain(cluster.api, "2", 60, None)
    cluster.sleep(300)

    with pytest.raises(NoRoomError, match="pod default/shop-2"):
        _remove(cluster)

    assert "2" in cluster.schedulable_nodes()


def test_a_users_cordon_stays_and_is_named(new_cluster):
    cluster = new_cluster(Workload("shop", "12", scheduling="spread"))
    cluster.nodes["2"]["spec"]["unschedulable"] = True

    with pytest.raises(NoRoomError, match="run `kubectl uncordon 2`"):
        _remove(cluster)

    assert cluster.schedulable_nodes() == ["1"]


def test_a_node_that_the_user_has_drained_is_removed(new_cluster):
    cluster = new_cluster(FULL, SHOP)
    cluster.nodes["2"]["spec"]["unschedulable"] = True
    drain(cluster.api, "2", 60, None)
    cluster.sleep(1)

    _remove(cluster)

    assert _nodes(cluster, "shop") == ["", "1"]


@pytest.mark.parametrize(("used", "requested"), [(4, 2), (8, 0)], ids=["exact fit", "no requests"])
@pytest.mark.parametrize("kind", ["ReplicaSet", "StatefulSet"])
def test_pods_that_fit_move_without_an_outage(new_cluster, used, requested, kind):
    shop = Workload("shop", "22", memory=requested, kind=kind, stop_seconds=5)
    cluster = new_cluster(Workload("full", "1", memory=used), shop)

    _remove(cluster)

    assert _nodes(cluster, "shop") == ["1", "1"]
    assert cluster.services["shop"].outages == []
    assert cluster.warnings == []
    assert cluster.clock.now < 45


def test_a_failed_first_eviction_is_repeated(new_cluster):
    cluster = new_cluster(SHOP)

    def fail_once(_method, path):
        if path.endswith("/eviction"):
            cluster.before_request = lambda *_: None
            raise ConnectionRefusedError

    cluster.before_request = fail_once
    _remove(cluster)

    assert _nodes(cluster, "shop") == ["1", "1"]


def test_the_pod_of_a_daemon_set_needs_no_other_node(new_cluster):
    cluster = new_cluster(Workload("agent", "12", memory=6, kind="DaemonSet"))

    _remove(cluster)

    assert (cluster.evicted, cluster.clock.now) == ([], 0)


@pytest.mark.parametrize("app", ["full", "shop"])
def test_a_pod_that_was_pending_before_stops_nothing(new_cluster, app):
    cluster = new_cluster(Workload("full", "1", memory=4), SHOP)
    sibling = _pods(cluster, app)[0]
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
    metadata = {**sibling["metadata"], "name": "waiting", "uid": "waiting"}
    status = {"phase": "Pending", "conditions": [condition]}
    cluster.add(PODS, {"metadata": metadata, "status": status})

    _remove(cluster)

    assert _nodes(cluster, "shop") == ["1", "1"]


def test_an_autoscaled_pool_that_can_grow_gets_the_time_to_do_so(new_cluster):
    cluster = new_cluster(FULL, Workload("shop", "22", memory=3))
    _autoscale(cluster, 1)
    _at(cluster, 4 * PLACE_TIMEOUT, lambda: cluster.add_node("3", {NODE_GROUP_LABEL: "burst"}))

    _remove(cluster)

    assert _nodes(cluster, "shop") == ["3", "3"]
    assert cluster.services["shop"].outages == []


def test_workers_that_are_created_first_may_have_room(new_cluster):
    _check(new_cluster(FULL, SHOP), coming=[Place.planned("nbg1", "large")])


@pytest.mark.parametrize("taints", [[], [RESERVED]])
def test_workers_that_are_created_afterwards_may_have_room(new_cluster, taints):
    cluster = new_cluster(FULL, Workload("shop", "22", memory=2, tolerations=taints))

    _remove(cluster, later=[Place(labels={}, taints=taints)])

    assert _nodes(cluster, "shop") == ["", "1"]


def test_a_new_pool_whose_taint_rejects_the_pods_has_no_room(new_cluster):
    with pytest.raises(LeftBehindError, match="requested by pod default/shop-1"):
        _check(new_cluster(FULL, SHOP), later=[Place(labels={}, taints=[RESERVED])])


def test_a_new_pool_that_the_pods_do_not_select_has_no_room(new_cluster):
    cluster = new_cluster(FULL, SHOP)
    for pod in _pods(cluster, "shop"):
        pod["spec"]["nodeSelector"] = WORKER

    with pytest.raises(LeftBehindError, match="requested by pod default/shop-1"):
        _check(cluster, later=[Place.planned("", "db")])


def test_a_pod_that_fits_elsewhere_need_not_tolerate_the_new_pool(new_cluster):
    shop = Workload("shop", "22", memory=3, tolerations=[RESERVED])
    cluster = new_cluster(FULL, shop, Workload("dns", "2", memory=1))
    later = [Place.planned("", "db", taints=[RESERVED])]

    assert "default/shop-1" in passing_shortage(cluster.api, _check(cluster, later=later)).pods
    _remove(cluster, later=later)

    assert (_nodes(cluster, "dns"), _nodes(cluster, "shop")) == (["1"], ["", ""])


def test_a_pod_that_cannot_use_the_new_pool_is_still_watched(new_cluster):
    cluster = new_cluster(Workload("shop", "12", scheduling="spread"))

    with pytest.raises(NoRoomError):
        _remove(cluster, later=[Place.planned("", "db", taints=[RESERVED])])


def test_the_waiting_pods_of_an_earlier_node_do_not_stop_the_next(new_cluster):
    shop = Workload("shop", "3", memory=3, tolerations=[RESERVED])
    cluster = new_cluster(FULL, shop, Workload("dns", "2", memory=1), nodes="123")
    _cordon_with_taint(cluster, "2")

    _remove(cluster, "32", later=[Place.planned("", "db", taints=[RESERVED])])

    assert (_nodes(cluster, "dns"), _nodes(cluster, "shop")) == (["1"], [""])


def test_the_last_worker_is_removed_without_room(new_cluster):
    cluster = new_cluster(FULL, SHOP, nodes="123")
    cluster.nodes["1"]["metadata"]["labels"] = {NODE_GROUP_LABEL: "burst"}
    cluster.nodes["3"]["metadata"]["labels"] = {}
    cluster.nodes["3"]["spec"]["taints"] = [{"key": CONTROL_PLANE, "effect": "NoSchedule"}]

    _remove(cluster)

    assert "2" not in _nodes(cluster, "shop")


def test_control_planes_that_are_already_schedulable_gain_no_room(new_cluster):
    cluster = new_cluster(FULL, SHOP)
    cluster.nodes["1"]["metadata"]["labels"] = {}

    with pytest.raises(LeftBehindError, match="is free on 1"):
        _check(cluster)


def test_the_plan_says_if_a_deleted_pools_pods_have_no_room(new_cluster):
    def obstacles(*roles):
        steps = [NodeStep("demo", "2", role, OMITTED, Effect.DELETED) for role in roles]
        return [*drain_obstacles(cluster.api, steps)]

    cluster = new_cluster(FULL, SHOP)
    (obstacle,) = obstacles("worker")

    assert obstacle.startswith(
        "The update stops at its end, unless its other changes make room: "
        "The other nodes have no room"
    )
    assert obstacles("worker", "control-plane") == []
    cluster.add_node("3", WORKER)
    assert obstacles("worker") == []


def test_the_plan_does_not_advise_deleting_a_pvc_that_may_be_on_a_hetzner_volume(new_cluster):
    cluster = new_cluster()
    terms = [{"matchExpressions": [{"key": HOST, "operator": "In", "values": ["2"]}]}]
    spec = {
        "claimRef": {"namespace": "default", "name": "db"},
        "hostPath": {"path": "/var/mnt/data/db"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": terms}},
    }
    volume = {"metadata": {"name": "db"}, "spec": spec, "status": {"phase": "Bound"}}
    cluster.add("/api/v1/persistentvolumes", volume)
    step = NodeStep("demo", "2", "worker", OMITTED, Effect.DELETED)

    assert [*drain_obstacles(cluster.api, [step])] == []


def test_control_planes_that_run_all_pods_are_not_removed_without_room(new_cluster):
    cluster = new_cluster(FULL, SHOP)
    for node in cluster.nodes.values():
        node["metadata"]["labels"] = {}

    with pytest.raises(LeftBehindError):
        _check(cluster)


def test_a_node_that_is_down_is_removed_without_room(new_cluster):
    cluster = new_cluster(FULL, SHOP)
    cluster.nodes["2"]["status"] = readiness(False)

    _remove(cluster)

    assert cluster.api.node("2").is_cordoned
    assert "2" not in _nodes(cluster, "shop")


@pytest.mark.parametrize(
    ("app", "part", "values"),
    [
        ("full", "spec", {"priority": -1}),
        ("full", "status", {"phase": "Succeeded"}),
        ("full", "metadata", {"deletionTimestamp": "2027-01-01T00:00:00Z"}),
        ("full", "metadata", {"ownerReferences": [{"kind": "Job", "controller": True}]}),
        ("shop", "spec", {"priority": -1}),
        ("shop", "metadata", {"ownerReferences": []}),
    ],
)
def test_pods_that_give_way_or_end_need_no_room(new_cluster, app, part, values):
    cluster = new_cluster(FULL, SHOP)
    _pods(cluster, app)[0][part].update(values)

    _check(cluster)


@pytest.mark.parametrize(
    ("namespace", "reason"),
    [("kube-system", "anti-affinity rules"), ("default", "topology spread constraints")],
)
def test_a_replica_that_has_to_wait_for_the_end_of_the_update_stops_nothing(
    new_cluster, namespace, reason
):
    cluster = new_cluster(Workload("shop", "12", scheduling="spread"))

    def relabel(*_):
        for pod in cluster.named(PODS).values():
            if not pod["spec"]["nodeName"]:
                pod["metadata"]["namespace"] = namespace
                pod["status"]["conditions"][0]["message"] = f"1 node(s) didn't match pod {reason}"

    cluster.before_request = relabel
    _remove(cluster)

    assert _nodes(cluster, "shop") == ["", "1"]
    assert cluster.clock.now < 5


def _remove_a_spread_replica(cluster):
    def hold_by_spread(*_):
        for pod in cluster.named(PODS).values():
            if not pod["spec"]["nodeName"]:
                message = "1 node(s) didn't match pod topology spread constraints"
                pod["status"]["conditions"][0]["message"] = message

    cluster.before_request = hold_by_spread
    removal = _remove(cluster)
    cluster.api.delete_node("2")
    cluster.nodes = cluster.named(NODES)
    return removal


def test_a_replica_that_stays_pending_after_the_deletion_is_named(new_cluster):
    cluster = new_cluster(Workload("shop", "12", scheduling="spread"))

    warn_of_stranded_replicas(cluster.api, _remove_a_spread_replica(cluster), None)

    (warning,) = cluster.warnings
    assert "no node accepts pod default/shop-3 (" in warning
    assert "nodeTaintsPolicy: Honor" in warning


def test_a_replica_that_the_deletion_releases_causes_no_warning(new_cluster):
    shop = Workload("shop", "12", scheduling="spread")
    cluster = new_cluster(shop)
    removal = _remove_a_spread_replica(cluster)
    _at(cluster, cluster.clock.now + 10, lambda: setattr(shop, "scheduling", ""))

    warn_of_stranded_replicas(cluster.api, removal, None)

    assert (_nodes(cluster, "shop"), cluster.warnings) == (["1", "1"], [])


def test_a_finished_removal_does_not_fail_if_the_api_goes_down(new_cluster):
    cluster = new_cluster(Workload("shop", "12", scheduling="spread"))
    removal = _remove_a_spread_replica(cluster)
    cluster.unreachable.update(cluster.api.servers)

    warn_of_stranded_replicas(cluster.api, removal, None)


def _halve_memory(cluster, *new_workers, taints=()):
    config = json.dumps({"machine": {"kubelet": {"extraConfig": {"registerWithTaints": taints}}}})
    node = NodeInputs(cluster_name="demo", node_name="2", role="worker", pool="worker")
    for name in new_workers:
        wanted = WantedNode(
            name=name, role="worker", pool="b", server_type="", talos_version="", config=config
        )
        Handovers.of(node).record_wanted(wanted)
    old = SimpleNamespace(name="cx33", memory=8, cores=4)
    refuse_smaller_type(cluster.api, node, old, SimpleNamespace(name="cx23", memory=4, cores=2))


@pytest.mark.parametrize("others", ["", "1"])
def test_a_node_keeps_its_type_if_its_pods_would_have_no_room(new_cluster, others):
    full = Workload("full", others, memory=7)
    cluster = new_cluster(full, Workload("shop", "22", memory=3), nodes=f"2{others}")

    with pytest.raises(LeftBehindError, match=f"2 stays cx33.*default/shop-1.*{TO_INSIST}"):
        _halve_memory(cluster)

    _halve_memory(cluster, "3")


def test_a_new_pool_whose_taint_rejects_the_pods_allows_no_smaller_type(new_cluster):
    cluster = new_cluster(Workload("shop", "22", memory=3), nodes="2")

    with pytest.raises(LeftBehindError, match="2 stays cx33"):
        _halve_memory(cluster, "3", taints=[RESERVED])


@pytest.mark.parametrize(("used", "requested"), [(8, 2), (5, 3)], ids=["at home", "spread out"])
def test_a_node_gets_a_smaller_type_if_its_pods_fit(new_cluster, used, requested):
    shop = Workload("shop", "22", memory=requested)

    _halve_memory(new_cluster(Workload("full", "1", memory=used), shop))
