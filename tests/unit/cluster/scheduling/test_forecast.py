"""Which pods would be unschedulable, according to the constraints that the scheduler reads."""

import re
from typing import Any

import pytest

from oxide_components.clients.kubernetes.scheduling import Place
from oxide_components.cluster.autoscaling.expected_node import ExpectedNode
from oxide_components.cluster.autoscaling.pending_pods import unschedulable_reason
from oxide_components.cluster.scheduling.advice import (
    erasure_reason,
    homeless_reason,
    unavailable_reason,
)
from oxide_components.cluster.scheduling.destinations import Answer
from oxide_components.cluster.scheduling.forecast import NO_CHANGE, Change, Forecast, Removal
from oxide_components.cluster.scheduling.refusals import (
    PLACE_TIMEOUT,
    LeftBehindError,
    refuse_left_behind,
    removal_refusal,
)
from oxide_components.common.facts.naming import NODE_GROUP_LABEL
from oxide_components.common.facts.nodes import PlannedNode
from oxide_components.errors import UntouchedError
from tests.support.fakes.kubernetes.scheduling import (
    LOCATION,
    OLD,
    ZONE,
    Api,
    node_object,
    pod_object,
    selector_terms,
    volume_object,
)


def _after_removal(api: Api, *coming: Place) -> Removal:
    return Forecast(api, Change(coming=coming)).removal([OLD])


def _answer(api: Api, change: Change = NO_CHANGE) -> Answer:
    (move,) = Forecast(api, change).removal([OLD]).moves
    return move.verdict.answer


def _refusal(removal: Removal) -> str | None:
    return erasure_reason(removal) or homeless_reason(removal)


@pytest.mark.parametrize(
    ("others", "needs"),
    [
        ([node_object("demo-worker-1", "nbg1")], None),
        ([node_object("demo-worker-1")], f"PVC data needs {LOCATION}=nbg1"),
        ([node_object("demo-worker-1"), node_object("demo-cp-1", "nbg1", "cp")], "PVC data"),
        # Without workers, control planes become schedulable at the end of the run.
        ([node_object("demo-cp-1", "nbg1", "cp")], None),
        ([node_object("demo-cp-1", "fsn1", "cp")], "PVC data"),
    ],
    ids=["same-location", "elsewhere", "tainted", "workers-0", "workers-0-elsewhere"],
)
def test_a_volume_binds_its_pod_to_a_location(others: list[Any], needs: str | None) -> None:
    forecast = _after_removal(Api([pod_object(claim="data")], others))

    reason = _refusal(forecast)

    assert bool(reason) is bool(needs)
    if reason:
        assert f"pod shop/db-0 ({needs}" in reason
        assert f"`kubectl drain {OLD} --ignore-daemonsets" in reason


def _other(*taints: str, ready: str = "True", **spec: Any) -> dict[str, Any]:
    node = node_object("demo-worker-1", "nbg1", *taints, **{"oxide/pool": "worker"})
    node["spec"].update(spec)
    node["status"]["conditions"][0]["status"] = ready
    return node


@pytest.mark.parametrize("comes_back", [False, True], ids=["removal", "restart"])
@pytest.mark.parametrize(
    ("other", "answer", "problem"),
    [
        (_other(), Answer.YES, ""),
        (_other(ready="Unknown"), Answer.NOT_NOW, "is not Ready. Repair or replace"),
        (_other(unschedulable=True), Answer.NOT_NOW, "Run `kubectl uncordon demo-worker-1`"),
        (_other("node.cilium.io/agent-not-ready"), Answer.NOT_NOW, "taint node.cilium.io/"),
        (_other("node.kubernetes.io/disk-pressure"), Answer.NOT_NOW, "disk-pressure"),
        (_other("node.cloudprovider.kubernetes.io/shutdown"), Answer.NOT_NOW, "shutdown"),
        (_other("gpu"), Answer.NEVER, ""),
        (_other("gpu", ready="Unknown"), Answer.NEVER, ""),
    ],
)
def test_an_unhealthy_node_blocks_a_pod_for_now_and_a_users_taint_for_good(
    other: dict[str, Any], answer: Answer, problem: str, comes_back: bool
) -> None:
    api = Api([pod_object()], [node_object("demo-cp-1", "nbg1", "cp"), other])
    forecast = Forecast(api).restart(OLD) if comes_back else Forecast(api).removal([OLD])

    assert [move.verdict.answer for move in forecast.moves] == [answer]
    assert problem in (unavailable_reason(forecast) or "")
    assert forecast.staying == ["shop/db-0"] * (answer is Answer.NEVER)


@pytest.mark.parametrize(
    ("other", "is_rejected"),
    [
        (_other("node.kubernetes.io/unschedulable"), False),
        (_other("node.kubernetes.io/not-ready"), False),
        (_other("node.kubernetes.io/unschedulable", unschedulable=True), True),
        (_other("node.kubernetes.io/not-ready", ready="False"), True),
        (_other("node.kubernetes.io/disk-pressure"), True),
    ],
)
def test_the_replacement_of_an_autoscaled_node_counts_on_a_node_that_has_just_returned(
    other, is_rejected
):
    new_node = ExpectedNode(labels={}, taints=[{"key": "gpu", "effect": "NoSchedule"}])

    reason = unschedulable_reason(Api([pod_object()], [other]), [OLD], "db", new_node)

    assert bool(reason) == is_rejected


def test_a_pod_moves_to_a_node_whose_taint_it_tolerates() -> None:
    pod = pod_object(tolerations=[{"key": "gpu", "operator": "Exists"}])

    assert _answer(Api([pod], [_other("gpu")])) is Answer.YES


def test_a_node_that_is_removed_too_accepts_no_pods() -> None:
    assert (
        _answer(Api([pod_object()], [_other()]), Change(leaving=["demo-worker-1"])) is Answer.NEVER
    )


def test_a_worker_without_a_node_object_counts_as_temporarily_unavailable() -> None:
    missing = PlannedNode(name="demo-worker-1", role="worker", pool="worker", index=1)
    forecast = Forecast(Api([pod_object()], []), Change(staying=[missing])).removal([OLD])

    assert "demo-worker-1 is not in the cluster" in str(unavailable_reason(forecast))


def test_the_last_workers_can_be_removed_unless_only_tainted_workers_remain() -> None:
    """Control planes become schedulable only in a cluster without fixed workers."""
    control_plane = node_object("demo-cp-1", "nbg1", "cp", **{"oxide/pool": "cp"})

    assert _refusal(_after_removal(Api([pod_object()], [control_plane]))) is None
    reason = _refusal(_after_removal(Api([pod_object()], [control_plane, _other("gpu")])))
    assert "pod shop/db-0 (every other node has a taint" in str(reason)


def test_a_broken_node_can_restart_while_the_others_are_broken_too() -> None:
    api = Api([pod_object()], [_other(ready="Unknown")])
    api.answers["/api/v1/nodes"][0]["status"]["conditions"][0]["status"] = "False"
    restart = Forecast(api).restart(OLD)

    assert (unavailable_reason(restart), restart.staying) == (None, ["shop/db-0"])
    assert _answer(api) is Answer.NOT_NOW


def _affinity(terms: list[Any]) -> dict[str, Any]:
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
    return {"affinity": {"nodeAffinity": required}}


@pytest.mark.parametrize(
    ("spec", "is_bound"),
    [
        ({}, False),
        ({"nodeSelector": {"pool": "db"}}, True),
        ({"nodeSelector": {"pool": "web"}}, False),
        (_affinity(selector_terms("nbg1-dc3", key=ZONE)), True),
        (_affinity([*selector_terms("nbg1"), *selector_terms("fsn1")]), False),
        (_affinity(selector_terms("nbg1", operator="NotIn")), False),
        (_affinity(selector_terms(key="gpu", operator="Exists")), True),
        (_affinity(selector_terms(key="gpu", operator="DoesNotExist")), False),
        ({"nodeSelector": {"pool": "web"}, **_affinity(selector_terms("nbg1"))}, True),
        ({"nodeSelector": {"pool": "db"}, **_affinity(selector_terms("fsn1"))}, True),
        (
            _affinity(
                [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [OLD]}]}]
            ),
            True,
        ),
    ],
)
def test_selectors_bind_pods_as_the_scheduler_reads_them(
    spec: dict[str, Any], is_bound: bool
) -> None:
    other = node_object("demo-worker-1", pool="web")

    assert (
        bool(_after_removal(Api([pod_object(**spec)], [other])).moves_with(Answer.NEVER))
        is is_bound
    )


def test_a_single_node_must_satisfy_all_constraints_of_a_pod() -> None:
    pod = pod_object(claim="data", nodeSelector={"pool": "web"})
    near = node_object("demo-worker-1", "nbg1")
    far = node_object("demo-web-1", pool="web")
    assert _after_removal(Api([pod], [near, far])).moves_with(Answer.NEVER)

    near["metadata"]["labels"]["pool"] = "web"
    assert not _after_removal(Api([pod], [near, far])).moves_with(Answer.NEVER)


def test_a_node_without_the_csi_location_label_can_accept_a_volume() -> None:
    """The cloud controller has set its location by then."""
    new = node_object("demo-worker-1", "nbg1")
    del new["metadata"]["labels"][LOCATION]

    assert not _after_removal(Api([pod_object(claim="data")], [new])).moves_with(Answer.NEVER)


def test_a_node_of_a_removed_autoscaled_pool_accepts_no_pods() -> None:
    group = "demo-burst-1a2b"
    api: Any = Api(
        [pod_object(claim="data")], [node_object(f"{group}-7", "nbg1", **{NODE_GROUP_LABEL: group})]
    )
    api.answers[f"/api/v1/pods?fieldSelector=spec.nodeName%3D{group}-7"] = []

    assert not Forecast(api).removal([OLD]).moves_with(Answer.NEVER)
    assert Forecast(api, Change(ended_groups=[group])).removal([OLD]).moves_with(Answer.NEVER)


@pytest.mark.parametrize(
    ("location", "is_schedulable"), [("nbg1", True), ("fsn1", False), ("", True)]
)
def test_planned_nodes_are_matched_by_their_location(location: str, is_schedulable: bool) -> None:
    zone = _affinity(selector_terms("nbg1-dc3", key=ZONE))
    api = Api(
        [pod_object(claim="data", nodeSelector={"disk": "fast"}, **zone)],
        [node_object("demo-worker-1")],
    )

    assert (
        bool(_after_removal(api, Place.planned(location, "db")).moves_with(Answer.NEVER))
        is not is_schedulable
    )


def test_an_empty_autoscaled_pool_can_accept_pods() -> None:
    api = Api([pod_object(claim="data")], [node_object("demo-worker-1")])
    api.groups = ["--nodes=0:3:cx33:nbg1:demo-burst-1a2b"]

    assert _after_removal(api).moves_with(Answer.NEVER) == []
    assert (
        Forecast(api, Change(ended_groups=["demo-burst-1a2b"]))
        .removal([OLD])
        .moves_with(Answer.NEVER)
    )


@pytest.mark.parametrize(
    "change",
    [
        Change(ended_groups=["demo-burst-1a2b"]),
        Change(coming=[Place(labels={NODE_GROUP_LABEL: "demo-burst-1a2b"})]),
    ],
    ids=["removed", "relabelled"],
)
def test_the_fallback_groups_of_a_pool_share_its_change(change: Change) -> None:
    api: Any = Api([pod_object(nodeSelector={"disk": "fast"})], [node_object("demo-worker-1")])
    api.groups = [
        "--nodes=0:3:cx33:nbg1:demo-burst-1a2b",
        "--nodes=0:3:cpx32:nbg1:demo-burst-1a2b-cpx32",
    ]

    assert not Forecast(api).removal([OLD]).moves_with(Answer.NEVER)
    assert Forecast(api, change).removal([OLD]).moves_with(Answer.NEVER)


def test_the_advised_drain_has_force_if_a_pod_has_no_controller() -> None:
    bare_pod = pod_object("lone")
    del bare_pod["metadata"]["ownerReferences"]

    assert _refusal(
        _after_removal(Api([pod_object(claim="data"), bare_pod], [node_object("demo-worker-1")]))
    ).endswith(" --force`")


def test_unused_pvcs_and_bare_pods_are_reported_but_block_nothing() -> None:
    bare_pod = pod_object("debug")
    terminating_pod = pod_object("gone", claim="data")
    del bare_pod["metadata"]["ownerReferences"]
    terminating_pod["metadata"]["deletionTimestamp"] = "now"
    volumes = [
        volume_object("data"),
        volume_object("other", "fsn1"),
        volume_object("old", phase="Released"),
    ]
    forecast = _after_removal(
        Api([bare_pod, terminating_pod], [node_object("demo-worker-1")], volumes)
    )

    assert (forecast.moves, forecast.unattachable_claims) == ([], ["shop/data"])
    assert [pod.name for pod in forecast.lone_pods] == ["debug"]


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    now = [0.0]
    monkeypatch.setattr("time.monotonic", lambda: now[0])
    monkeypatch.setattr("time.sleep", lambda seconds: now.__setitem__(0, now[0] + seconds))
    return now


def test_the_check_waits_for_the_location_labels_of_a_new_node(clock: list[float]) -> None:
    new = node_object("demo-db-g2-1", "nbg1")
    labels = dict(new["metadata"]["labels"])
    new["metadata"]["labels"].clear()
    api: Any = Api([pod_object(claim="data")], [new])
    api.timeouts_left = 1
    original_items = api.items

    def items(path: str) -> list[Any]:
        if clock[0] > 20:
            new["metadata"]["labels"].update(labels)
        return list(original_items(path))

    api.items = items
    refuse_left_behind(Forecast(api), [OLD], None)
    assert 20 < clock[0] < 30


def test_the_check_waits_for_a_not_ready_node_before_rejecting_the_removal(
    clock: list[float],
) -> None:
    dead = node_object("demo-db-2", "nbg1")
    dead["status"]["conditions"][0]["status"] = "Unknown"
    api: Any = Api([pod_object(claim="data")], [node_object("demo-worker-1"), dead])
    assert _answer(api) is Answer.NOT_NOW
    with pytest.raises(LeftBehindError):
        refuse_left_behind(Forecast(api), [OLD], None)
    assert clock[0] == PLACE_TIMEOUT


def test_a_removal_is_rejected_without_waiting_if_all_locations_are_known(
    clock: list[float],
) -> None:
    api: Any = Api([pod_object(claim="data")], [node_object("demo-worker-1")])
    with pytest.raises(LeftBehindError, match=r"No node could run pod shop/db-0 .*Nothing was"):
        refuse_left_behind(Forecast(api), [OLD], None)
    assert clock == [0]

    api.timeouts_left = 10**6
    with pytest.raises(UntouchedError, match="Cannot check with the Kubernetes API whether"):
        refuse_left_behind(Forecast(api), [OLD], None)


def _local(claim: str, key: str = "kubernetes.io/hostname", *values: str, **spec: Any) -> Any:
    volume = volume_object(claim)
    terms = selector_terms(*(values or [OLD]), key=key)
    volume["spec"] |= {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}, **spec}
    return volume


@pytest.mark.parametrize("pods", [[pod_object(claim="data")], []], ids=["in-use", "unused"])
@pytest.mark.parametrize(
    "volume",
    [
        _local("data", local={"path": "/var/mnt/a"}, persistentVolumeReclaimPolicy="Retain"),
        _local("data", hostPath={"path": "/var/mnt/a"}),
        _local("data", "topology.topolvm.io/node", csi={"driver": "topolvm.io"}),
        _local("data", "pool", "db", local={"path": "/var/mnt/a"}),
    ],
    ids=["retain", "local-path", "csi", "by-label"],
)
def test_a_local_volume_blocks_the_removal_until_its_pvc_is_deleted(
    volume: dict[str, Any], pods: list[Any]
) -> None:
    api = Api(pods, [_other()], [volume])
    api.groups = ["--nodes=0:3:cx33:nbg1:demo-burst-1a2b"]
    reason = str(_refusal(_after_removal(api, Place.planned("nbg1", "db"))))

    assert f"PVC shop/data would be erased: it is on the local disk of {OLD}" in reason
    assert "`kubectl -n shop delete pvc data`" in reason
    assert (
        _after_removal(
            Api([], [_other()], [{**volume, "status": {"phase": "Released"}}])
        ).local_data.claims
        == {}
    )


def test_a_local_volume_blocks_the_removal_of_a_server_whose_node_object_is_deleted() -> None:
    api = Api([], [_other()], [_local("data", local={"path": "/data"})])
    del api.answers["/api/v1/nodes"][0]

    assert _after_removal(api).local_data.claims == {"shop/data": OLD}


def test_a_host_path_volume_without_affinity_is_where_its_pod_runs() -> None:
    volume = _local("data", hostPath={"path": "/data"}, nodeAffinity=None)

    assert _after_removal(Api([pod_object(claim="data")], [_other()], [volume])).local_data.claims
    assert not _after_removal(Api([], [_other()], [volume])).local_data.claims


def test_volumes_that_are_elsewhere_replicated_or_ephemeral_block_nothing() -> None:
    volumes = [
        volume_object("at-hetzner"),
        _local("elsewhere", "kubernetes.io/hostname", "demo-worker-1", local={"path": "/data"}),
        _local("replicated", "linbit.com/hostname", OLD, "demo-worker-1"),
        _local("db-0-scratch", local={"path": "/data"}),
    ]
    other = _other()
    other["metadata"]["labels"]["linbit.com/hostname"] = "demo-worker-1"
    pod = pod_object()
    pod["spec"]["volumes"] = [{"name": "scratch", "ephemeral": {}}]

    assert _refusal(_after_removal(Api([pod], [other], volumes))) is None


def test_the_refusal_names_the_order_for_a_pod_that_the_same_update_deletes() -> None:
    api = Api([pod_object(nodeSelector={"pool": "db"})], [_other()])

    assert "delete them in an earlier update" in str(_refusal(_after_removal(api)))


@pytest.mark.parametrize(
    ("pod", "other", "volumes"),
    [
        (pod_object(claim="data"), _other(), [_local("data", local={"path": "/data"})]),
        (pod_object(nodeSelector={"pool": "db"}), _other(), []),
        (pod_object(), _other(unschedulable=True), []),
    ],
    ids=["a local volume", "no other node", "no available node"],
)
def test_no_refusal_advises_the_drain_of_a_dead_node(pod, other, volumes) -> None:
    """Without a kubelet, no pod ends, so `kubectl drain` would hang."""
    api = Api([pod], [other], volumes)
    api.answers["/api/v1/nodes"][0]["status"]["conditions"][0]["status"] = "Unknown"

    reason = str(removal_refusal(api, _after_removal(api)))

    assert f"`kubectl delete node {OLD}`" in reason
    assert "kubectl drain" not in reason


@pytest.mark.parametrize(
    "spec",
    [{"volumes": [{"hostPath": {"path": "/var/mnt/data"}}]}, {"nodeSelector": {"pool": "db"}}],
)
def test_the_pods_of_a_deleted_node_object_need_no_command(spec) -> None:
    api = Api([pod_object(**spec)], [_other()], [])
    del api.answers["/api/v1/nodes"][0]

    reason = str(_refusal(_after_removal(api)))

    assert "wait a minute" in reason
    assert "kubectl" not in reason


def test_the_advice_deletes_every_local_pvc() -> None:
    volumes = [_local(f"data-{index}", local={"path": "/data"}) for index in range(7)]

    assert str(_refusal(_after_removal(Api([], [_other()], volumes)))).count("delete pvc") == 7


def test_pods_that_share_a_verdict_are_named_with_their_own_pvcs() -> None:
    pods = [pod_object(f"db-{claim}", claim=claim) for claim in "ab"]
    api = Api(pods, [node_object("demo-worker-1")], [*map(volume_object, "ab")])

    reason = str(_refusal(_after_removal(api)))

    assert "pod shop/db-a (PVC a needs" in reason
    assert "pod shop/db-b (PVC b needs" in reason


@pytest.mark.parametrize("affinity", ["pool", "none"])
def test_a_pvc_that_may_run_elsewhere_is_not_deleted_for_a_dead_node(affinity) -> None:
    volume = volume_object("data")
    volume["spec"]["hostPath"] = {"path": "/var/lib/shop"}
    terms = volume["spec"].pop("nodeAffinity")
    pod = pod_object("web-1", "data")
    pod["metadata"]["deletionTimestamp"] = "2027-01-01T00:00:00Z"
    if affinity == "pool":
        terms["required"]["nodeSelectorTerms"] = selector_terms("db", key="pool")
        volume["spec"]["nodeAffinity"] = terms
    pods = [pod] if affinity == "none" else []
    api = Api(pods, [node_object("demo-db-2", "nbg1", pool="db")], [volume])
    api.answers["/api/v1/nodes"][0]["status"]["conditions"][0]["status"] = "Unknown"

    reason = str(removal_refusal(api, _after_removal(api)))

    assert re.findall("`(.*?)`", reason) == [f"kubectl delete node {OLD}"]
    del api.answers["/api/v1/nodes"][0]
    pods.clear()
    assert removal_refusal(api, _after_removal(api)) is None
