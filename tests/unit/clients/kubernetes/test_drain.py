"""Draining: which pods are evicted, which stay, and the messages about blocked pods."""

from typing import Any

import pytest

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.drain import VOLUME_TIMEOUT, drain, is_evictable
from oxide_components.clients.kubernetes.objects import KubeNode
from oxide_components.common.process import progress
from oxide_components.errors import OxideError
from tests.support.clock import Clock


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


class FakeApi(KubernetesApi):
    """Pods of one node. An evicted pod is gone in the next round, unless a PDB blocks it."""

    def __init__(self, *pods: Any, blocked: dict[str, str] | None = None) -> None:
        self.pods = {pod["metadata"]["name"]: pod for pod in pods}
        self.blocked = blocked or {}
        self.successors: list[Any] = []
        self.evicted: list[str] = []
        self.timeouts_left = 0
        self.ready = True
        self.volumes: set[str] = set()
        self.attached: list[set[str] | None] = []
        """The node's attached volumes at each poll. None means no response."""

    def items(self, path: str) -> list[Any]:
        if self.timeouts_left:
            self.timeouts_left -= 1
            raise ApiUnavailableError("https://192.0.2.1:6443: timed out")
        assert path == "/api/v1/pods?fieldSelector=spec.nodeName%3Ddemo-worker-1"
        for name in self.evicted:
            if self.pods.pop(name, None) and self.successors:
                successor = self.successors.pop()
                self.pods[successor["metadata"]["name"]] = successor
        return list(self.pods.values())

    def node(self, name: str) -> KubeNode:
        return KubeNode(_node(name, ready=self.ready))

    def volumes_of(self, pods: list[Any]) -> set[str]:
        return self.volumes if pods else set()

    def attached_volumes(self, node: str) -> set[str]:
        assert node == "demo-worker-1"
        attached = self.attached.pop(0) if self.attached else set()
        if attached is None:
            raise ApiUnavailableError("https://192.0.2.1:6443: timed out")
        return attached

    def evict(self, namespace: str, pod: str) -> str | None:
        assert namespace == "default"
        if pod in self.blocked:
            return self.blocked[pod]
        self.evicted.append(pod)
        return None


def _drain(api: FakeApi, timeout: float = 5, *, comes_back: bool = False) -> None:
    drain(api, "demo-worker-1", timeout, None, comes_back=comes_back)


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
    api = FakeApi(pod)
    _drain(api)

    assert api.evicted == []


def test_a_pod_without_an_owner_is_evicted() -> None:
    pod = _pod("lonely")
    del pod["metadata"]["ownerReferences"]

    assert is_evictable(pod)


def test_a_bare_pod_is_not_evicted_for_a_reboot() -> None:
    bare_pod = _pod("lone")
    del bare_pod["metadata"]["ownerReferences"]
    api = FakeApi(bare_pod, _pod("web"))
    _drain(api, comes_back=True)

    assert api.evicted == ["web"]


def test_a_drain_evicts_each_pod_once_and_waits_until_it_is_gone() -> None:
    api = FakeApi(_pod("one"), _pod("two"))
    _drain(api)

    assert api.pods == {}
    assert api.evicted == ["one", "two"]


def test_a_pod_that_is_terminating_is_waited_for_and_not_evicted_again() -> None:
    api = FakeApi(_pod("slow", deletionTimestamp="now"))

    with pytest.raises(OxideError, match=r"pod default/slow \(is terminating\)"):
        _drain(api, timeout=0)

    assert api.evicted == []


def test_a_replacement_pod_that_tolerates_the_cordon_is_not_evicted() -> None:
    tolerant = [{"operator": "Exists"}]
    api = FakeApi({**_pod("operator-1", uid="1"), "spec": {"tolerations": tolerant}})
    api.successors = [{**_pod("operator-2", uid="2"), "spec": {"tolerations": tolerant}}]

    _drain(api)

    assert api.evicted == ["operator-1"]


def test_a_late_pod_that_does_not_tolerate_the_cordon_is_evicted() -> None:
    api = FakeApi(_pod("one", uid="1"))
    api.successors = [_pod("late", uid="2")]

    _drain(api)

    assert api.evicted == ["one", "late"]


def test_replacements_of_a_pod_pinned_by_node_name_are_not_evicted_forever() -> None:
    pinned = [_pod(f"pinned-{number}", uid=str(number)) for number in range(1, 50)]
    api = FakeApi(pinned[0])
    api.successors = pinned[:0:-1]

    _drain(api)

    assert api.evicted == ["pinned-1", "pinned-2"]


def test_a_drain_waits_for_a_late_pod_that_a_pdb_blocks() -> None:
    api = FakeApi(_pod("one", uid="1"), blocked={"late": "budget"})
    api.successors = [_pod("late", uid="2")]

    with pytest.raises(OxideError, match=r"pod default/late \(budget\)"):
        _drain(api)


def test_a_drain_timeout_names_the_blocked_pod_and_its_pdb() -> None:
    api = FakeApi(
        _pod("free"), _pod("held"), blocked={"held": "The disruption budget web needs 3."}
    )

    with pytest.raises(OxideError) as caught:
        _drain(api)

    assert str(caught.value) == (
        "timed out waiting for the drain after 5 s: pod default/held (The disruption budget web needs 3). "
        "If a PodDisruptionBudget blocks a pod, add a replica or relax the PDB. "
        "If this program declares them, deploy that change first: `pulumi up --target '**::NAME'`, "
        "with the name of the resource. "
        "If pods need longer to stop, increase rollout.drainTimeout"
    )


def test_ctrl_c_interrupts_evictions_and_the_wait_for_volumes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(progress, "is_interrupted", lambda: True)
    api = FakeApi(_pod("slow"), blocked={"slow": "budget"})
    with pytest.raises(OxideError, match="interrupted before evicting pod default/slow"):
        _drain(api)
    assert api.evicted == []
    api = FakeApi()
    monkeypatch.setattr(api, "volumes_of", lambda _pods: {"pv-1"})
    api.attached = [{"pv-1"}] * 2
    with pytest.raises(OxideError, match="interrupted"):
        _drain(api)


def test_a_drain_timeout_truncates_a_long_list_of_pods() -> None:
    blocked = {f"pod-{number}": "budget" for number in range(9)}
    api = FakeApi(*(_pod(name) for name in blocked), blocked=blocked)

    with pytest.raises(OxideError, match=r"4 more\. If"):
        _drain(api, timeout=0)


def test_a_drain_survives_a_short_api_outage(messages: list[str]) -> None:
    api = FakeApi(_pod("one"))
    api.timeouts_left = 2
    _drain(api)

    assert api.pods == {}
    assert messages[0] == "waiting for the drain"


def test_a_drain_waits_for_the_volumes_of_evicted_pods_to_detach(messages: list[str]) -> None:
    api = FakeApi(_pod("one"))
    api.volumes = {"pv-1", "pv-2"}
    # The volume of a pod that stays is never detached.
    api.attached = [{"pv-1", "pv-2", "pv-9"}, {"pv-2", "pv-9"}, {"pv-9"}, {"pv-9"}]
    _drain(api)

    assert api.attached == [{"pv-9"}]
    assert messages[-2:] == [f"waiting for {left} volumes to be detached" for left in (2, 1)]


def test_volumes_do_not_count_as_detached_while_the_api_is_unreachable() -> None:
    api = FakeApi(_pod("one"))
    api.volumes = {"pv-1"}
    api.attached = [None, {"pv-1"}, None, set()]
    _drain(api)

    assert api.attached == []


def test_a_volume_that_stays_attached_does_not_block_a_drain_forever(clock: Clock) -> None:
    api = FakeApi(_pod("one"))
    api.volumes = {"pv-1"}
    api.attached = [{"pv-1"}] * 500
    _drain(api)

    assert VOLUME_TIMEOUT <= clock.now < VOLUME_TIMEOUT + 5


def test_terminating_pods_on_a_not_ready_node_do_not_block_a_drain(messages: list[str]) -> None:
    stuck = _pod("stuck", uid="u1", deletionTimestamp="now", deletionGracePeriodSeconds=30)
    api = FakeApi(stuck)
    api.ready = False
    _drain(api, timeout=600)

    assert messages == ["waiting for the drain: pod default/stuck (is terminating)"]
    assert api.evicted == []


def test_a_drain_waits_for_terminating_pods_on_a_ready_node() -> None:
    api = FakeApi(_pod("slow", uid="u1", deletionTimestamp="now", deletionGracePeriodSeconds=30))

    with pytest.raises(
        OxideError, match=r"timed out waiting for .* after 600 s: .*slow \(is terminating\)"
    ):
        _drain(api, timeout=600)


def test_exempt_pods_are_not_evicted() -> None:
    api = FakeApi(_pod("one"), _pod("two"))
    drain(api, "demo-worker-1", 60, None, stays=lambda pod: pod["metadata"]["name"] == "two")

    assert [name.rpartition("/")[2] for name in api.evicted] == ["one"]


@pytest.mark.parametrize(
    ("grace_period", "advice"),
    [(30, "`kubectl -n default delete pod db-0 --force`"), (600, "increase rollout.drainTimeout")],
)
def test_force_deletion_is_advised_only_for_a_pod_past_its_grace_period(
    grace_period, advice
) -> None:
    pod = _pod("db-0", deletionTimestamp="2026-01-01", deletionGracePeriodSeconds=grace_period)

    with pytest.raises(OxideError, match=advice):
        _drain(FakeApi(pod), 300)
