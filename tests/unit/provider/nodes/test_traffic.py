"""A drain first moves the node's traffic, and waits only for what can happen."""

from itertools import combinations_with_replacement
from math import inf

import pytest

from oxide_components.clients.hetzner.api import HetznerError
from oxide_components.clients.kubernetes.drain import DrainTimeoutError
from oxide_components.clients.kubernetes.services import list_services
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from oxide_components.provider.nodes.actions.cluster_node import ClusterNode
from oxide_components.provider.nodes.inputs import DrainInputs
from oxide_components.provider.nodes.rescheduling import placement
from oxide_components.provider.nodes.traffic import handover, targets
from oxide_components.provider.nodes.traffic.pods import last_pods
from tests.support.served_site import CHECK_SECONDS, PODS, ServedSite, readiness

DRAIN_SECONDS = 1
"""The duration of a drain without a wait."""


@pytest.fixture
def warnings(monkeypatch):
    texts = []
    for module in (handover, targets):
        monkeypatch.setattr(module, "log_warning", lambda _urn, text: texts.append(text))
    return texts


@pytest.fixture
def new_site(monkeypatch):
    return lambda nodes="12", pods="11", policy="Local": ServedSite(
        monkeypatch, nodes, pods, policy
    )


def _cordon(site, names, **settings):
    cluster = DrainInputs(cluster_name="demo", **settings)
    nodes = [ClusterNode(site.store.client(), cluster, name) for name in names]
    for node in nodes:
        node.cordon()
    return nodes


def _drain(site, names="1", *, is_down=False, **settings):
    """Return the seconds that the drains take."""
    for node in _cordon(site, names, **settings):
        pod_placement = placement(node.api, [node.name], comes_back=True)
        node.drain(pod_placement, comes_back=True, is_down=is_down)
    return site.clock.now


def _share_a_volume(site, mode):
    claim = {"metadata": {"name": "data", "namespace": "default"}, "spec": {"accessModes": [mode]}}
    site.store.add("/api/v1/namespaces/default/persistentvolumeclaims", claim)
    for pod in site.store.named(PODS).values():
        pod["spec"]["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]


@pytest.mark.parametrize("policy", ["", "Cluster", "Local"])
@pytest.mark.parametrize("drained", ["1", "12"])
@pytest.mark.parametrize("replicas", [2, 3])
def test_no_request_fails_wherever_the_replicas_run(new_site, warnings, policy, drained, replicas):
    for pods in combinations_with_replacement("123", replicas):
        site = new_site("123", pods, policy)

        _drain(site, drained)

        assert (site.failures, warnings) == ([], []), pods
        assert {pod["spec"]["nodeName"] for pod in site.store.named(PODS).values()}.isdisjoint(
            drained
        )
        assert bool(site.listings) == bool(policy)


def test_two_parallel_drains_do_not_rely_on_each_other(new_site):
    site = new_site("123", pods="12", policy="")
    first, second = _cordon(site, "12")
    handover.TrafficHandover(first.api, first.cluster, first.name).await_takeover(
        lambda _pod: False
    )
    site.clock.after(5, lambda: first.api.evict("default", "web-1"))

    second.drain()

    assert site.store.evicted == ["web-1", "web-2"]
    assert site.failures == []


def test_a_node_stays_a_target_until_the_returned_one_is_healthy(new_site):
    site = new_site(pods="12", policy="Cluster")
    site.targets["2"] = False

    seconds = _drain(site)

    assert site.failures == []
    assert site.targets == {"2": True}
    assert site.listings <= seconds / 5 + 1


def test_a_load_balancer_is_also_found_by_its_name(new_site):
    site = new_site()
    site.service["metadata"].update(uid="recreated", annotations={BALANCER_NAME: "front"})

    assert _drain(site) > CHECK_SECONDS
    assert site.failures == []


def test_a_pod_that_a_pdb_protects_is_not_the_first_to_go(new_site):
    site = new_site(policy="")
    site.store.blocked["web-1"] = "it is the primary"
    site.clock.after(30, site.store.blocked.clear)

    _drain(site)

    assert site.store.evicted == ["web-2", "web-1"]
    assert site.failures == []


def test_a_pod_without_a_controller_is_not_evicted_for_a_restart(new_site):
    site = new_site(policy="")
    del site.store.named(PODS)["web-1"]["metadata"]["ownerReferences"]

    _drain(site)

    assert site.store.evicted == ["web-2"]


@pytest.mark.parametrize("pods", ["1", "11"])
def test_the_last_pod_keeps_its_target_while_a_pdb_blocks_the_drain(new_site, pods):
    site = new_site(pods=pods)
    site.pod_seconds = inf
    site.store.blocked["web-1"] = "the PDB needs 1 healthy pod"

    with pytest.raises(DrainTimeoutError, match="the PDB needs"):
        _drain(site)

    assert site.failures == []


def test_a_node_that_a_pdb_has_held_is_excluded_after_its_drain(new_site):
    site = new_site(pods="1")
    site.store.blocked["web-1"] = "the PDB needs 1 healthy pod"
    site.clock.after(30, site.store.blocked.clear)

    _drain(site)

    assert NOT_A_LOAD_BALANCER_TARGET in site.node("1")["metadata"]["labels"]


def test_other_pods_keep_running_while_a_pdb_holds_a_last_pod(new_site):
    site = new_site(pods="1")
    site.store.blocked["web-1"] = "the PDB needs 1 healthy pod"
    site.add_pod("1")["metadata"]["labels"] = {"app": "other"}

    with pytest.raises(DrainTimeoutError, match="the PDB needs"):
        _drain(site)

    assert site.store.evicted == []


def test_a_last_pod_goes_together_with_the_pod_that_holds_its_volume(new_site):
    site = new_site(pods="1")
    site.add_pod("1")["metadata"]["labels"] = {"app": "jobs"}
    _share_a_volume(site, "ReadWriteOnce")

    assert _drain(site) == DRAIN_SECONDS
    assert site.store.evicted == ["web-1", "web-2"]


def test_a_last_pod_goes_alone_if_other_nodes_can_mount_its_volume(new_site):
    site = new_site(pods="1")
    site.add_pod("1")["metadata"]["labels"] = {"app": "jobs"}
    _share_a_volume(site, "ReadWriteMany")
    api = site.store.client()
    (service,) = list_services(api)

    assert set(last_pods(api, "1", service)) == {"default/web-1"}


def test_a_slow_pod_leaves_time_for_the_health_check(new_site, warnings):
    site = new_site()
    site.pod_seconds = 110

    _drain(site)

    assert (site.failures, warnings) == ([], [])


def test_a_short_outage_of_both_apis_does_not_end_the_wait(new_site, warnings):
    def failing(function, error, start):
        def call(*arguments):
            if start <= site.clock.now < start + 10:
                raise error
            return function(*arguments)

        return call

    site = new_site()
    site.store.before_request = failing(site.store.before_request, TimeoutError("timed out"), 5)
    site.all = failing(site.all, HetznerError("unavailable"), 40)

    _drain(site)

    assert (site.failures, warnings) == ([], [])


@pytest.mark.parametrize(("mode", "waits"), [("ReadWriteOnce", False), ("ReadWriteMany", True)])
def test_replicas_that_share_a_disk_move_together(new_site, mode, waits):
    site = new_site(policy="")
    _share_a_volume(site, mode)

    assert (_drain(site) > DRAIN_SECONDS) == waits


def test_a_single_node_does_not_wait(new_site):
    site = new_site(nodes="1")

    assert _drain(site) == 0
    assert (site.listings, site.store.evicted) == (0, [])


def test_a_single_replica_does_not_wait(new_site):
    assert _drain(new_site(pods="1")) == DRAIN_SECONDS


def test_a_replica_that_has_long_been_broken_is_not_awaited(new_site):
    site = new_site(pods="1")
    site.add_pod("2", is_ready=False, age=180)

    assert _drain(site) == DRAIN_SECONDS


def test_pods_that_fit_no_other_node_are_not_awaited(new_site):
    site = new_site()
    for pod in site.store.named(PODS).values():
        pod["spec"]["nodeSelector"] = {"disk": "fast"}

    assert _drain(site) == DRAIN_SECONDS


def test_a_node_that_is_down_does_not_wait(new_site):
    assert _drain(new_site(), is_down=True) == DRAIN_SECONDS

    site = new_site()
    site.node("1")["status"] = readiness(False)
    assert _drain(site) == DRAIN_SECONDS


def test_a_load_balancer_without_a_healthy_target_is_not_awaited(new_site):
    site = new_site(pods="12")
    site.targets = {"1": False, "2": False}

    assert _drain(site) == DRAIN_SECONDS


@pytest.mark.parametrize("obstacle", ["label", "selector", "limit"])
def test_a_node_that_cannot_become_a_target_is_not_awaited(new_site, obstacle):
    site = new_site(pods="12")
    del site.targets["2"]
    if obstacle == "label":
        site.node("2")["metadata"]["labels"][NOT_A_LOAD_BALANCER_TARGET] = ""
    elif obstacle == "selector":
        annotations = site.service["metadata"]["annotations"]
        annotations["load-balancer.hetzner.cloud/node-selector"] = "edge=true"
    else:
        site.max_targets = 1

    assert _drain(site) == DRAIN_SECONDS


@pytest.mark.parametrize(("drain_timeout", "limit"), [(600, 240), (30, 60)])
def test_a_pod_that_never_starts_only_delays_the_drain(new_site, warnings, drain_timeout, limit):
    site = new_site()
    site.pod_seconds = inf

    assert limit <= _drain(site, drain_timeout=drain_timeout) < limit + 5
    assert site.store.evicted == ["web-1", "web-2"]
    pod_warning, target_warning = warnings
    assert "Service default/web has no Ready pod on another node" in pod_warning
    assert "it is the only healthy target" in target_warning


def test_a_broken_cloud_controller_only_delays_the_drain(new_site, warnings):
    site = new_site(pods="12")
    site.has_cloud_controller = False

    assert 60 <= _drain(site) < 65
    (warning,) = warnings
    assert "the cloud controller has not removed it for Service default/web" in warning


def test_an_error_of_hetzner_ends_the_wait(new_site, warnings):
    def refuse(*_arguments):
        raise HetznerError("rate_limit_exceeded")

    site = new_site(pods="12")
    site.all = refuse

    assert _drain(site) == DRAIN_SECONDS
    assert warnings == ["1 is drained without waiting for its load balancers: rate_limit_exceeded"]


def test_an_error_of_kubernetes_ends_the_wait(new_site, warnings):
    def refuse(_method, path):
        if path.endswith("/services"):
            raise TimeoutError("timed out")

    site = new_site()
    site.store.before_request = refuse

    assert _drain(site) == DRAIN_SECONDS
    assert "timed out" in warnings[0]
