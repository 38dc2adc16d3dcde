"""A drain first moves the node's traffic, and waits only for what can happen."""

from itertools import combinations_with_replacement
from math import inf

import pytest

from oxide_components.clients.hetzner.api import HetznerError
from oxide_components.clients.kubernetes.drain import DrainTimeoutError
from oxide_components.cluster.nodes.actions.cluster_node import ClusterNode
from oxide_components.cluster.nodes.inputs import DrainInputs
from oxide_components.cluster.nodes.traffic.handover import TrafficHandover
from oxide_components.cluster.scheduling.forecast import Drain, Forecast
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from tests.support.fakes.kubernetes.served_cluster import CHECK_SECONDS, ServedCluster, readiness
from tests.support.fakes.kubernetes.stored_objects import ATTACHMENTS
from tests.support.fakes.kubernetes.workload import (
    BROKEN,
    CRASH_LOOP,
    CRASHING,
    PODS,
    READY,
    STARTING,
    Workload,
)

DRAIN_SECONDS = 1
"""The longest duration of a drain without a wait."""

NO_READY_POD = "Service default/web has no Ready pod on another node"


@pytest.fixture
def new_site(monkeypatch):
    def create(nodes="12", pods="11", policy="Local", **workload):
        cluster = ServedCluster(monkeypatch, nodes)
        return cluster, cluster.deploy(Workload("web", pods, policy, **workload))

    return create


def _cordon(cluster, names, **settings):
    inputs = DrainInputs(cluster_name="demo", **settings)
    nodes = [ClusterNode(cluster.api, inputs, name) for name in names]
    for node in nodes:
        node.cordon()
    return nodes


def _drain(cluster, names="1", *, is_down=False, **settings):
    """Return the seconds that the drains take."""
    start = cluster.clock.now
    for node in _cordon(cluster, names, **settings):
        restart = Forecast(node.api).restart(node.name)
        node.drain(restart, is_down=is_down)
    return cluster.clock.now - start


def _restart_first_node(cluster):
    _drain(cluster)
    cluster.sleep(45)
    (node,) = _cordon(cluster, "1")
    node.put_back()


def _share_a_volume(cluster, mode="ReadWriteOnce"):
    spec = {"accessModes": [mode], "volumeName": "disk"}
    claim = {"metadata": {"name": "data", "namespace": "default"}, "spec": spec}
    cluster.add("/api/v1/namespaces/default/persistentvolumeclaims", claim)
    for pod in cluster.named(PODS).values():
        pod["spec"]["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]


def _container(state, reason, restarts=0):
    details = {"reason": reason, "exitCode": 1} if state == "terminated" else {"reason": reason}
    return {"name": "app", "ready": False, "restartCount": restarts, "state": {state: details}}


def _labels(cluster, node):
    return cluster.nodes[node]["metadata"]["labels"]


@pytest.mark.parametrize("policy", ["", "Cluster", "Local"])
@pytest.mark.parametrize("drained", ["1", "12"])
@pytest.mark.parametrize("replicas", [2, 3])
def test_no_request_fails_wherever_the_replicas_run(new_site, policy, drained, replicas):
    for pods in combinations_with_replacement("123", replicas):
        cluster, web = new_site("123", pods, policy)

        _drain(cluster, drained)

        assert (web.failures, cluster.warnings) == ([], []), pods
        assert {pod["spec"]["nodeName"] for pod in cluster.named(PODS).values()}.isdisjoint(drained)
        assert bool(cluster.listings) == bool(policy)


@pytest.mark.parametrize("state", [READY, STARTING])
def test_two_parallel_drains_do_not_rely_on_each_other(new_site, state):
    cluster, web = new_site("123", pods="12", policy="", states=(state,))
    first, second = _cordon(cluster, "12")
    TrafficHandover(first.api, first.cluster, "1").await_takeover(lambda _pod: False, Drain())
    cluster.clock.after(5, lambda: first.api.evict("default", "web-1"))

    second.drain()

    assert cluster.evicted == ["web-1", "web-2"]
    assert (web.failures, cluster.warnings) == ([], [])


def test_a_node_stays_a_target_until_the_returned_one_is_healthy(new_site):
    """Until then, the status of the returned one is `unknown`."""
    cluster, web = new_site(pods="12", policy="Cluster")
    del web.targets["2"]

    seconds = _drain(cluster)

    assert web.failures == []
    assert web.targets == {"2": True}
    assert cluster.listings <= seconds / 5 + 1


def test_a_load_balancer_is_also_found_by_its_name(new_site):
    cluster, web = new_site()
    web.raw["metadata"].update(uid="recreated", annotations={BALANCER_NAME: "web-front"})

    assert _drain(cluster) > CHECK_SECONDS
    assert web.failures == []


def test_a_node_whose_exclusion_label_is_false_is_a_target_and_keeps_that_label(new_site):
    cluster, web = new_site()
    for node in "12":
        _labels(cluster, node)[NOT_A_LOAD_BALANCER_TARGET] = "false"

    _drain(cluster)
    assert (web.targets, web.failures) == ({"2": True}, [])
    assert cluster.api.node("1").is_excluded_by_oxide

    _restart_first_node(cluster)
    assert _labels(cluster, "1") == {NOT_A_LOAD_BALANCER_TARGET: "false"}


def test_a_pod_that_a_pdb_protects_is_not_the_first_to_go(new_site):
    cluster, web = new_site(policy="")
    cluster.blocked["web-1"] = "it is the primary"
    cluster.clock.after(30, cluster.blocked.clear)

    _drain(cluster)

    assert cluster.evicted == ["web-2", "web-1"]
    assert web.failures == []


def test_a_spare_pod_of_one_service_stays_if_it_is_the_last_of_another(new_site):
    cluster, _ = new_site(pods="111", policy="", start_seconds=inf)
    for name in ("web-1", "web-2"):
        cluster.named(PODS)[name]["metadata"]["labels"]["track"] = "stable"
    stable = cluster.expose("stable", cluster.controllers["web"], {"track": "stable"})

    seconds = _drain(cluster)

    assert cluster.evicted == ["web-1", "web-3", "web-2"]
    assert all(second >= seconds - DRAIN_SECONDS for second in stable.outages)


def test_a_pod_without_a_controller_is_not_evicted_for_a_restart(new_site):
    cluster, _ = new_site(policy="")
    del cluster.named(PODS)["web-1"]["metadata"]["ownerReferences"]

    assert _drain(cluster) <= DRAIN_SECONDS
    assert cluster.evicted == ["web-2"]


@pytest.mark.parametrize("pods", ["1", "11"])
def test_the_last_pod_keeps_its_target_while_a_pdb_blocks_the_drain(new_site, pods):
    cluster, web = new_site(pods=pods, start_seconds=inf, pdb="minAvailable")

    with pytest.raises(DrainTimeoutError, match="the PDB needs"):
        _drain(cluster)

    assert web.failures == []


@pytest.mark.parametrize("seconds", [30, 200])
def test_a_node_that_a_pdb_has_held_is_excluded_after_its_last_pod(new_site, seconds):
    cluster, web = new_site(pods="1")
    cluster.blocked["web-1"] = "the PDB needs 1 healthy pod"
    cluster.clock.after(seconds, cluster.blocked.clear)

    _drain(cluster)

    assert NOT_A_LOAD_BALANCER_TARGET in _labels(cluster, "1")
    assert min(web.outages, default=inf) >= seconds


def test_other_sites_keep_their_pods_while_a_pdb_briefly_holds_a_last_pod(new_site):
    cluster, _ = new_site(pods="1")
    other = cluster.deploy(Workload("other", "12", "Local"))
    cluster.blocked["web-1"] = "the PDB needs 1 healthy pod"
    cluster.clock.after(55, cluster.blocked.clear)

    _drain(cluster)

    assert (other.failures, cluster.warnings) == ([], [])


def test_a_crashing_replica_does_not_hold_the_last_pod(new_site):
    cluster, web = new_site(states=(READY, CRASHING), pdb="maxUnavailable")

    _drain(cluster)

    assert cluster.evicted == ["web-2", "web-1"]
    assert (web.failures, cluster.warnings) == ([], [])


def test_the_replica_for_which_a_primary_waits_leaves_before_the_exclusion(new_site):
    cluster, _ = new_site(primary="switchover")
    other = cluster.deploy(Workload("other", "12", "Local"))

    assert _drain(cluster) < 30
    assert cluster.evicted == ["web-2", "web-1", "other-1"]
    assert (other.failures, cluster.warnings) == ([], [])


def test_a_last_pod_that_waits_for_another_local_site_only_delays_the_drain(new_site):
    def refusal(_pod):
        return None if "other-1" in cluster.evicted else "the PDB waits for other-1"

    cluster, _ = new_site(pods="1")
    cluster.deploy(Workload("other", "12", "Local"))
    cluster.controllers["web"].refusal = refusal

    assert 60 <= _drain(cluster) < 70
    (warning,) = cluster.warnings
    assert "pod default/web-1" in warning


def test_last_pods_use_a_shared_pdb_in_the_order_of_a_plain_drain(monkeypatch):
    def refusal(_pod):
        pods = (pod for controller in controllers for pod in controller.replicas)
        return None if all(pod.is_serving for pod in pods) else "the PDB needs 2 healthy pods"

    cluster = ServedCluster(monkeypatch, "12")
    cluster.deploy(Workload("api", "1"))
    cluster.deploy(Workload("front", "1", "Local", scheduling="pinned"))
    controllers = cluster.controllers.values()
    for controller in controllers:
        controller.refusal = refusal

    assert _drain(cluster) < 30
    assert cluster.evicted == ["api-1", "front-1"]


@pytest.mark.parametrize("kind", ["StatefulSet", "StrimziPodSet"])
def test_a_resumed_drain_waits_for_the_successor_of_a_terminating_pod(new_site, kind):
    cluster, web = new_site(kind=kind, stop_seconds=30)
    _cordon(cluster, "1")
    cluster.api.evict("default", "web-1")

    _drain(cluster)

    assert (web.failures, cluster.warnings) == ([], [])


@pytest.mark.parametrize("kind", ["ReplicaSet", "StatefulSet"])
def test_a_service_that_selects_the_primary_is_not_awaited(new_site, kind):
    cluster, _ = new_site(
        policy="", primary="failover", has_second_service=True, kind=kind, stop_seconds=5
    )

    assert _drain(cluster) < 40
    assert cluster.warnings == []


@pytest.mark.parametrize("pdb", ["", "maxUnavailable"])
def test_the_second_drain_moves_a_starting_replica_first(new_site, pdb):
    cluster, web = new_site(pods="12", start_seconds=100, pdb=pdb)
    _restart_first_node(cluster)

    _drain(cluster, "2")

    assert cluster.evicted == ["web-1", "web-3", "web-2"]
    assert (web.failures, cluster.warnings) == ([], [])


@pytest.mark.parametrize(("seconds", "is_in_time"), [(180, True), (400, False)])
def test_a_slow_pod_is_awaited_until_it_is_ready_or_oxide_warns(new_site, seconds, is_in_time):
    cluster, web = new_site(pods="12", policy="", scheduling="spread", start_seconds=seconds)
    _restart_first_node(cluster)

    _drain(cluster, "2")
    cluster.sleep(1)

    assert bool(web.outages) == bool(cluster.warnings) == (not is_in_time)


def test_a_pod_that_fits_no_other_node_waits_for_the_replica_on_the_returned_one(new_site):
    cluster, web = new_site(pods="12", scheduling="pinned")
    _restart_first_node(cluster)

    _drain(cluster, "2")

    assert (web.failures, cluster.warnings) == ([], [])


def test_grace_periods_do_not_add_up(new_site):
    cluster, _ = new_site(pods="1", stop_seconds=550)
    cluster.deploy(Workload("other", "1", stop_seconds=550))

    assert _drain(cluster) <= 551


def test_a_last_pod_goes_together_with_the_pod_that_holds_its_volume(new_site):
    cluster, _ = new_site(pods="1")
    cluster.deploy(Workload("jobs", "1"))
    _share_a_volume(cluster)

    assert _drain(cluster) <= DRAIN_SECONDS
    assert cluster.evicted == ["web-1", "jobs-1"]


def test_the_drain_waits_for_the_volume_of_a_pod_that_has_left_early(new_site):
    cluster, _ = new_site(pods="1")
    _share_a_volume(cluster)
    spec = {"nodeName": "1", "source": {"persistentVolumeName": "disk"}}
    cluster.add(ATTACHMENTS, {"metadata": {"name": "disk"}, "spec": spec})
    cluster.clock.after(20, lambda: cluster.objects.pop(f"{ATTACHMENTS}/disk"))

    assert _drain(cluster) == 20


def test_a_slow_pod_leaves_time_for_the_health_check(new_site):
    cluster, web = new_site(start_seconds=170)

    _drain(cluster)

    assert (web.failures, cluster.warnings) == ([], [])


def test_a_short_outage_of_both_apis_does_not_end_the_wait(new_site):
    def failing(function, error, start):
        def call(*arguments):
            if start <= cluster.clock.now < start + 10:
                raise error
            return function(*arguments)

        return call

    cluster, web = new_site()
    cluster.before_request = failing(cluster.before_request, TimeoutError("timed out"), 5)
    cluster.all = failing(cluster.all, HetznerError("unavailable"), 40)

    _drain(cluster)

    assert (web.failures, cluster.warnings) == ([], [])


@pytest.mark.parametrize("resource", ["/default/pods", "/eviction"])
def test_one_failed_request_for_a_pod_does_not_end_the_handover(new_site, resource):
    def fail_once(_method, path):
        if path.endswith(resource) and not failed:
            failed.append(path)
            raise TimeoutError("timed out")

    failed = []
    cluster, web = new_site(states=(READY, CRASHING))
    cluster.before_request = fail_once

    _drain(cluster)

    assert failed
    assert (web.failures, cluster.warnings) == ([], [])


@pytest.mark.parametrize(("mode", "waits"), [("ReadWriteOnce", False), ("ReadWriteMany", True)])
def test_replicas_that_share_a_disk_move_together_with_a_warning(new_site, mode, waits):
    cluster, _ = new_site(policy="")
    _share_a_volume(cluster, mode)

    assert (_drain(cluster) > DRAIN_SECONDS) == waits
    assert bool(cluster.warnings) != waits


def test_a_single_node_does_not_wait(new_site):
    cluster, _ = new_site(nodes="1")

    assert _drain(cluster) == 0
    assert (cluster.listings, cluster.evicted) == (0, [])


def test_a_single_replica_neither_waits_nor_warns(new_site):
    cluster, _ = new_site(pods="1")

    assert _drain(cluster) <= DRAIN_SECONDS
    assert cluster.warnings == []


def test_the_terminating_predecessor_of_a_single_replica_is_no_second_one(new_site):
    cluster, _ = new_site(pods="2", policy="", stop_seconds=100)
    cluster.api.evict("default", "web-1")
    cluster.sleep(30)

    _drain(cluster)

    assert cluster.evicted == ["web-1", "web-2"]
    assert cluster.warnings == []


@pytest.mark.parametrize(
    "workload", [{"pods": "12", "states": (READY, CRASHING)}, {"scheduling": "pinned"}]
)
def test_replicas_that_cannot_take_over_cause_a_warning_and_no_wait(new_site, workload):
    cluster, _ = new_site(**workload)

    assert _drain(cluster) <= DRAIN_SECONDS
    (warning,) = cluster.warnings
    assert NO_READY_POD in warning


@pytest.mark.parametrize("kind", ["ReplicaSet", "StatefulSet"])
@pytest.mark.parametrize(
    ("failure", "seconds"),
    [
        (CRASH_LOOP, 40),
        (_container("terminated", "Error", restarts=3), 40),
        (_container("waiting", "CrashLoopBackOff", restarts=1), 100),
        (_container("waiting", "ImagePullBackOff"), 100),
        (_container("waiting", "CreateContainerConfigError"), 100),
    ],
)
def test_the_wait_ends_with_a_warning_if_the_replacement_fails_too(
    new_site, kind, failure, seconds
):
    cluster, _ = new_site(policy="", states=(READY, BROKEN), failure=failure, kind=kind)

    assert seconds <= _drain(cluster) < seconds + 5
    (warning,) = cluster.warnings
    assert NO_READY_POD in warning


def test_the_wait_ends_if_an_init_container_keeps_crashing(new_site):
    cluster, _ = new_site(pods="12", states=(READY, STARTING), start_seconds=inf)
    status = cluster.named(PODS)["web-2"]["status"]
    status["initContainerStatuses"] = [{"ready": False, **CRASH_LOOP}]

    assert _drain(cluster) <= DRAIN_SECONDS


@pytest.mark.parametrize(
    "container",
    [
        _container("waiting", "CrashLoopBackOff", restarts=2),
        _container("waiting", "ErrImagePull"),
        # These have restarted long ago, and now start with their node.
        _container("terminated", "Unknown", restarts=9),
        _container("waiting", "PodInitializing", restarts=9),
        {"ready": False, "restartCount": 9, "state": {"running": {}}},
    ],
)
def test_a_pod_that_recovers_from_a_failed_start_is_awaited(new_site, container):
    cluster, web = new_site(pods="12", states=(READY, STARTING), start_seconds=45)
    pod = cluster.named(PODS)["web-2"]
    pod["metadata"]["creationTimestamp"] = cluster.timestamp(3600)
    pod["status"]["containerStatuses"] = [container]

    _drain(cluster)

    assert (web.failures, cluster.warnings) == ([], [])


@pytest.mark.parametrize(
    "container", [_container("terminated", "Error"), _container("waiting", "ErrImagePull")]
)
def test_a_slow_pod_that_fails_once_is_awaited(new_site, container):
    cluster, web = new_site(pods="12", states=(READY, STARTING), start_seconds=90)
    status = cluster.named(PODS)["web-2"]["status"]
    cluster.clock.after(70, lambda: status.update(containerStatuses=[container]))
    cluster.clock.after(80, lambda: status.update(containerStatuses=[]))

    _drain(cluster)

    assert (web.failures, cluster.warnings) == ([], [])


@pytest.mark.parametrize("delay", ["controller", "PDB"])
def test_a_late_replacement_is_awaited_although_another_replica_crashes(new_site, delay):
    cluster, web = new_site(pods="112", policy="", states=(READY, READY, BROKEN))
    controller = cluster.controllers["web"]
    if delay == "PDB":
        cluster.blocked |= dict.fromkeys(["web-1", "web-2"], "the PDB is not up to date")
        cluster.clock.after(10, cluster.blocked.clear)
    else:
        controller.reconcile = lambda: None
        cluster.clock.after(10, lambda: delattr(controller, "reconcile"))

    _drain(cluster)

    assert (web.failures, cluster.warnings) == ([], [])


def test_a_node_that_is_down_does_not_wait(new_site):
    cluster, _ = new_site()
    assert _drain(cluster, is_down=True) <= DRAIN_SECONDS

    cluster, _ = new_site()
    cluster.nodes["1"]["status"] = readiness(False)
    assert _drain(cluster) <= DRAIN_SECONDS


def test_a_load_balancer_without_a_healthy_target_is_not_awaited(new_site):
    cluster, web = new_site(pods="12")
    web.targets = {"1": False, "2": False}

    assert _drain(cluster) <= DRAIN_SECONDS


@pytest.mark.parametrize("obstacle", ["label", "selector", "limit"])
def test_a_node_that_cannot_become_a_target_is_not_awaited(new_site, obstacle):
    cluster, web = new_site(pods="12")
    del web.targets["2"]
    if obstacle == "label":
        _labels(cluster, "2")[NOT_A_LOAD_BALANCER_TARGET] = ""
    elif obstacle == "selector":
        annotations = web.raw["metadata"]["annotations"]
        annotations["load-balancer.hetzner.cloud/node-selector"] = "edge=true"
    else:
        cluster.max_targets = 1

    assert _drain(cluster) <= DRAIN_SECONDS


@pytest.mark.parametrize(("drain_timeout", "limit"), [(600, 230), (30, 30)])
def test_a_pod_that_never_starts_only_delays_the_drain(new_site, drain_timeout, limit):
    cluster, _ = new_site(start_seconds=inf)

    assert limit <= _drain(cluster, drain_timeout=drain_timeout) < limit + 5
    assert cluster.evicted == ["web-1", "web-2"]
    (warning,) = cluster.warnings
    assert NO_READY_POD in warning


def test_all_waits_together_end_within_five_minutes(new_site):
    cluster, _ = new_site(start_seconds=inf)
    cluster.deploy(Workload("db", "1", "Local"))
    cluster.blocked["db-1"] = "the PDB needs 1 healthy pod"
    cluster.clock.after(235, cluster.blocked.clear)
    cluster.deploy(Workload("other", "12", "Cluster"))
    cluster.has_cloud_controller = False

    assert 290 <= _drain(cluster) <= 300
    assert len(cluster.warnings) == 3
    assert "after 0 s" not in str(cluster.warnings)


def test_a_broken_cloud_controller_only_delays_the_drain(new_site):
    cluster, _ = new_site(pods="12")
    cluster.has_cloud_controller = False

    assert 60 <= _drain(cluster) < 65
    (warning,) = cluster.warnings
    assert "the cloud controller has not removed it for Service default/web" in warning


def test_an_error_of_hetzner_ends_the_wait(new_site):
    def refuse(*_arguments):
        raise HetznerError("rate_limit_exceeded")

    cluster, _ = new_site(pods="12")
    cluster.all = refuse

    assert _drain(cluster) <= DRAIN_SECONDS
    assert cluster.warnings == [
        "1 is drained without waiting for its load balancers: rate_limit_exceeded"
    ]


def test_an_error_of_kubernetes_ends_the_wait(new_site):
    def refuse(_method, path):
        if path.endswith("/services"):
            raise TimeoutError("timed out")

    cluster, _ = new_site()
    cluster.before_request = refuse

    assert _drain(cluster) <= DRAIN_SECONDS
    assert "timed out" in cluster.warnings[0]
