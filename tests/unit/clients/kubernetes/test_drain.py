"""Draining: which pods are evicted, which stay, and the messages about blocked pods."""

from typing import Any

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import VOLUME_TIMEOUT, drain
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.common.process import progress
from oxide_components.errors import OxideError
from tests.support.fakes.clock import Clock
from tests.support.fakes.kubernetes.stored_objects import ATTACHMENTS, NODES, StoredObjects

NODE = "demo-worker-1"
DEFAULT = "/api/v1/namespaces/default"


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    """A clock that advances only during sleeps."""
    clock = Clock()
    monkeypatch.setattr("time.sleep", clock.sleep)
    monkeypatch.setattr("time.monotonic", lambda: clock.now)
    return clock


@pytest.fixture(autouse=True)
def messages(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The progress messages that were shown."""
    texts: list[str] = []
    monkeypatch.setattr(progress, "_log", lambda _urn, text, **_: texts.append(text))
    return texts


def _pod(name: str, *, owner: str = "ReplicaSet", phase: str = "Running", **metadata: Any) -> Any:
    return {
        "metadata": {
            "name": name,
            "namespace": "default",
            "ownerReferences": [{"kind": owner, "controller": True}],
            **metadata,
        },
        "status": {"phase": phase},
    }


def _node(name: str, *, ready: bool = True, **spec: Any) -> dict[str, Any]:
    status = "True" if ready else "Unknown"
    return {
        "metadata": {"name": name},
        "spec": spec,
        "status": {"conditions": [{"type": "Ready", "status": status}]},
    }


class Cluster(StoredObjects):
    """The pods of the drained node, and a pod on another node that no drain may evict."""

    def __init__(self, *pods: Any, blocked: dict[str, str] | None = None) -> None:
        super().__init__()
        self.add(NODES, _node(NODE))
        self.add_pod("shop", "bystander", "demo-worker-2")
        for pod in pods:
            self._schedule(pod)
        self.blocked = blocked or {}
        self.successors: list[Any] = []
        """Each eviction schedules the last of these."""
        self.timeouts_left = 0
        self.attached: list[set[str] | None] = []
        """The node's attached volumes at each poll. None means no response."""
        self.before_request = self._advance

    @property
    def pods(self) -> dict[str, Any]:
        return self.named(f"{DEFAULT}/pods")

    def mount(self, pod: str, *volumes: str) -> None:
        for volume in volumes:
            claim = {"metadata": {"name": f"for-{volume}"}, "spec": {"volumeName": volume}}
            self.add(f"{DEFAULT}/persistentvolumeclaims", claim)
        self.pods[pod]["spec"]["volumes"] = [
            {"persistentVolumeClaim": {"claimName": f"for-{volume}"}} for volume in volumes
        ]

    def _schedule(self, pod: Any) -> None:
        self.add(f"{DEFAULT}/pods", {**pod, "spec": {**pod.get("spec", {}), "nodeName": NODE}})

    def _advance(self, _method: str, path: str) -> None:
        if self.timeouts_left:
            self.timeouts_left -= 1
            raise TimeoutError("timed out")
        if path.endswith("/eviction") and self.successors:
            self._schedule(self.successors.pop())
        if path == ATTACHMENTS:
            self._attach_only(self.attached.pop(0))

    def _attach_only(self, volumes: set[str] | None) -> None:
        if volumes is None:
            raise TimeoutError("timed out")
        for attachment in self.named(ATTACHMENTS).values():
            attachment["spec"]["nodeName"] = "demo-worker-2"
        for volume in volumes:
            spec = {"nodeName": NODE, "source": {"persistentVolumeName": volume}}
            self.add(ATTACHMENTS, {"metadata": {"name": volume}, "spec": spec})


def _drain(cluster: Cluster, timeout: float = 5, *, comes_back: bool = False) -> None:
    drain(cluster.client(), NODE, timeout, None, comes_back=comes_back)


@pytest.mark.parametrize(
    "pod",
    [
        _pod("agent", owner="DaemonSet"),
        _pod("kube-apiserver", annotations={"kubernetes.io/config.mirror": "hash"}),
        _pod("job", owner="Job", phase="Succeeded"),
        _pod("job", owner="Job", phase="Failed"),
    ],
)
def test_daemonset_mirror_and_finished_pods_are_not_evicted(pod: Any) -> None:
    cluster = Cluster(pod)
    _drain(cluster)

    assert cluster.evicted == []


def test_a_pod_without_an_owner_is_evicted() -> None:
    pod = _pod("lonely")
    del pod["metadata"]["ownerReferences"]

    assert Pod(pod).is_evictable


def test_a_bare_pod_is_not_evicted_for_a_reboot() -> None:
    bare_pod = _pod("lone")
    del bare_pod["metadata"]["ownerReferences"]
    cluster = Cluster(bare_pod, _pod("web"))
    _drain(cluster, comes_back=True)

    assert cluster.evicted == ["web"]


def test_a_drain_evicts_each_pod_once_and_waits_until_it_is_gone() -> None:
    cluster = Cluster(_pod("one"), _pod("two"))
    _drain(cluster)

    assert cluster.pods == {}
    assert cluster.evicted == ["one", "two"]


def test_a_pod_that_is_terminating_is_waited_for_and_not_evicted_again() -> None:
    cluster = Cluster(_pod("slow", deletionTimestamp="now"))

    with pytest.raises(OxideError, match=r"pod default/slow \(is terminating\)"):
        _drain(cluster, timeout=0)

    assert cluster.evicted == []


def test_a_replacement_pod_that_tolerates_the_cordon_is_not_evicted() -> None:
    tolerant = [{"operator": "Exists"}]
    cluster = Cluster({**_pod("operator-1", uid="1"), "spec": {"tolerations": tolerant}})
    cluster.successors = [{**_pod("operator-2", uid="2"), "spec": {"tolerations": tolerant}}]

    _drain(cluster)

    assert cluster.evicted == ["operator-1"]


def test_a_late_pod_that_does_not_tolerate_the_cordon_is_evicted() -> None:
    cluster = Cluster(_pod("one", uid="1"))
    cluster.successors = [_pod("late", uid="2")]

    _drain(cluster)

    assert cluster.evicted == ["one", "late"]


def test_replacements_of_a_pod_pinned_by_node_name_are_not_evicted_forever() -> None:
    pinned = [_pod(f"pinned-{number}", uid=str(number)) for number in range(1, 50)]
    cluster = Cluster(pinned[0])
    cluster.successors = pinned[:0:-1]

    _drain(cluster)

    assert cluster.evicted == ["pinned-1", "pinned-2"]


def test_a_drain_waits_for_a_late_pod_that_a_pdb_blocks() -> None:
    cluster = Cluster(_pod("one", uid="1"), blocked={"late": "budget"})
    cluster.successors = [_pod("late", uid="2")]

    with pytest.raises(OxideError, match=r"pod default/late \(budget\)"):
        _drain(cluster)


def test_a_drain_timeout_names_the_blocked_pod_and_its_pdb() -> None:
    cluster = Cluster(
        _pod("free"), _pod("held"), blocked={"held": "The disruption budget web needs 3."}
    )

    with pytest.raises(OxideError) as caught:
        _drain(cluster)

    assert str(caught.value) == (
        "timed out waiting for the drain after 5 s: pod default/held (The disruption budget web needs 3). "
        "If a PodDisruptionBudget blocks a pod, add a replica or relax the PDB. "
        "If this program declares them, deploy that change first: `pulumi up --target '**::NAME'`, "
        "where NAME is the updated object or release in the preview. "
        "If pods need longer to stop, increase rollout.drainTimeout"
    )


@pytest.mark.parametrize(("controller", "is_named"), [("web", True), ("other", False)])
def test_a_drain_timeout_advises_a_worker_if_a_replica_of_the_blocked_pod_has_no_node(
    controller: str, is_named: bool
) -> None:
    def owned_by(uid: str) -> list[Any]:
        return [{"kind": "ReplicaSet", "uid": uid, "controller": True}]

    cluster = Cluster(_pod("held", ownerReferences=owned_by("web")), blocked={"held": "budget"})
    waiting = _pod("waiting", phase="Pending", ownerReferences=owned_by(controller))
    message = "0/3 nodes are available: 1 Insufficient memory. preemption: no victims"
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
    waiting["status"]["conditions"] = [{**condition, "message": message}]
    cluster.add(f"{DEFAULT}/pods", waiting)

    with pytest.raises(OxideError) as caught:
        _drain(cluster)

    text = str(caught.value)
    reason = "pod default/waiting (Unschedulable: 0/3 nodes are available: 1 Insufficient memory)"
    assert (reason in text) is is_named
    assert ("Add one more worker first" in text) is is_named
    assert ("add a replica" in text) is not is_named


def test_ctrl_c_interrupts_evictions_and_the_wait_for_volumes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(progress, "is_interrupted", lambda: True)
    cluster = Cluster(_pod("slow"), blocked={"slow": "budget"})
    with pytest.raises(OxideError, match="interrupted before evicting pod default/slow"):
        _drain(cluster)
    assert cluster.evicted == []
    cluster = Cluster()
    monkeypatch.setattr(KubernetesApi, "volumes_of", lambda *_: {"pv-1"})
    cluster.attached = [{"pv-1"}] * 2
    with pytest.raises(OxideError, match="interrupted"):
        _drain(cluster)


def test_a_drain_timeout_truncates_a_long_list_of_pods() -> None:
    blocked = {f"pod-{number}": "budget" for number in range(9)}
    cluster = Cluster(*(_pod(name) for name in blocked), blocked=blocked)

    with pytest.raises(OxideError, match=r"4 more\. If"):
        _drain(cluster, timeout=0)


def test_a_drain_survives_a_short_api_outage(messages: list[str]) -> None:
    cluster = Cluster(_pod("one"))
    cluster.timeouts_left = 2
    _drain(cluster)

    assert cluster.pods == {}
    assert messages[0] == "waiting for the drain"


def test_a_drain_waits_for_the_volumes_of_evicted_pods_to_detach(messages: list[str]) -> None:
    cluster = Cluster(_pod("one"))
    cluster.mount("one", "pv-1", "pv-2")
    # The volume of a pod that stays is never detached.
    cluster.attached = [{"pv-1", "pv-2", "pv-9"}, {"pv-2", "pv-9"}, {"pv-9"}, {"pv-9"}]
    _drain(cluster)

    assert cluster.attached == [{"pv-9"}]
    assert messages[-2:] == [f"waiting for {left} volumes to be detached" for left in (2, 1)]


def test_volumes_do_not_count_as_detached_while_the_api_is_unreachable() -> None:
    cluster = Cluster(_pod("one"))
    cluster.mount("one", "pv-1")
    cluster.attached = [None, {"pv-1"}, None, set()]
    _drain(cluster)

    assert cluster.attached == []


def test_a_volume_that_stays_attached_does_not_block_a_drain_forever(clock: Clock) -> None:
    cluster = Cluster(_pod("one"))
    cluster.mount("one", "pv-1")
    cluster.attached = [{"pv-1"}] * 500
    _drain(cluster)

    assert VOLUME_TIMEOUT <= clock.now < VOLUME_TIMEOUT + 5


def test_terminating_pods_on_a_not_ready_node_do_not_block_a_drain(messages: list[str]) -> None:
    stuck = _pod("stuck", uid="u1", deletionTimestamp="now", deletionGracePeriodSeconds=30)
    cluster = Cluster(stuck)
    cluster.add(NODES, _node(NODE, ready=False))
    _drain(cluster, timeout=600)

    assert messages == ["waiting for the drain: pod default/stuck (is terminating)"]
    assert cluster.evicted == []


def test_a_drain_waits_for_terminating_pods_on_a_ready_node() -> None:
    cluster = Cluster(
        _pod("slow", uid="u1", deletionTimestamp="now", deletionGracePeriodSeconds=30)
    )

    with pytest.raises(
        OxideError, match=r"timed out waiting for .* after 600 s: .*slow \(is terminating\)"
    ):
        _drain(cluster, timeout=600)


def test_exempt_pods_are_not_evicted() -> None:
    cluster = Cluster(_pod("one"), _pod("two"))
    drain(cluster.client(), NODE, 60, None, stays=lambda pod: pod.name == "two")

    assert [name.rpartition("/")[2] for name in cluster.evicted] == ["one"]


@pytest.mark.parametrize(
    ("grace_period", "advice"),
    [(30, "`kubectl -n default delete pod db-0 --force`"), (600, "increase rollout.drainTimeout")],
)
def test_force_deletion_is_advised_only_for_a_pod_past_its_grace_period(
    grace_period, advice
) -> None:
    pod = _pod("db-0", deletionTimestamp="2026-01-01", deletionGracePeriodSeconds=grace_period)

    with pytest.raises(OxideError, match=advice):
        _drain(Cluster(pod), 300)
