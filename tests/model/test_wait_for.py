"""`rollout.waitFor`: a replicated volume needs longer to recover than its node."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from oxide_components.cluster.nodes.removal import RemovedNode
from oxide_components.errors import OxideError

from .desired_settings import ClusterSpec, Pool
from .fake_kubernetes import FakeKubernetesApi
from .life import Life
from .program import declared_goals
from .state import Run

LAG = 20
REBUILD = 2000
"""Seconds until the status shows that a node has returned or left, and until it recovers."""

HEALTHY = {"resource": "volumes.example.com", "jsonPath": ".status.health", "value": "healthy"}
SPEC = ClusterSpec(control_planes=1, pools={"worker": Pool(count=1), "a": Pool(count=3)})
CHANGES = {
    "reboot": Pool(count=3, pool_udev=1),
    "removal": Pool(count=1),
    "generation": Pool(count=3, generation=2),
}


class Storage:
    """A cluster with one volume, whose status follows the nodes' availability."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.life = Life(1)
        self.world = self.life.world
        self.is_faulted = False
        self.events: list[tuple[float, str, str]] = []
        assert self.life.up(SPEC).ok
        self.world.sleep(100)
        touch = self.world.touch
        answer = FakeKubernetesApi._answer

        def record(name: str, action: str) -> None:
            self.events.append((self.world.now, name, action))
            touch(name, action)

        def serve(api: Any, method: str, url: Any, body: Any) -> tuple[int, Any]:
            response = self._objects().get(url.path)
            return (200, response) if response else answer(api, method, url, body)

        monkeypatch.setattr(self.world, "touch", record)
        monkeypatch.setattr(FakeKubernetesApi, "_answer", serve)

    def up(self, pool: Pool, conditions: Sequence[dict[str, Any]] = (HEALTHY,)) -> Run:
        spec = replace(SPEC, pools={**SPEC.pools, "a": pool})
        return self.life.engine.up(
            declared_goals({**spec.settings(), "rollout.waitFor": [*conditions]})
        )

    def times(self, *actions: str) -> list[float]:
        """When these actions first happened to each node."""
        first: dict[str, float] = {}
        for time, name, action in self.events:
            if action in actions:
                first.setdefault(name, time)
        return list(first.values())

    def _objects(self) -> dict[str, Any]:
        ages = [self.world.now - time for time in self.times("uncordoned", "Node object deleted")]
        health = "degraded" if any(LAG < age < REBUILD for age in ages) else "healthy"
        volume = {
            "metadata": {"name": "orders", "namespace": "shop"},
            "status": {"health": "faulted" if self.is_faulted else health},
        }
        version = {"groupVersion": "example.com/v1"}
        return {
            "/apis": {
                "groups": [
                    {"name": "example.com", "preferredVersion": version, "versions": [version]}
                ]
            },
            "/apis/example.com/v1": {
                "resources": [{"name": "volumes", "kind": "Volume", "namespaced": True}]
            },
            "/apis/example.com/v1/volumes": {"items": [volume]},
        }


@pytest.fixture
def storage(monkeypatch: pytest.MonkeyPatch) -> Storage:
    return Storage(monkeypatch)


@pytest.mark.parametrize("change", CHANGES)
def test_the_next_node_is_drained_after_the_volume_has_recovered(
    storage: Storage, change: str
) -> None:
    assert storage.up(CHANGES[change]).failures == {}

    # A node that stays is not even cordoned, so that replicas can be rebuilt on it.
    starts = storage.times("cordoned" if change == "reboot" else "drained")
    ends = storage.times("uncordoned", "Node object deleted")
    assert len(starts) > 1
    assert all(start >= end + REBUILD for start, end in zip(starts[1:], ends, strict=False))


@pytest.mark.parametrize("change", CHANGES)
def test_a_timeout_names_the_object_touches_no_node_and_the_next_run_resumes(
    storage: Storage, change: str
) -> None:
    storage.is_faulted = True
    start = storage.world.now
    run = storage.up(CHANGES[change], [{**HEALTHY, "timeout": "10m"}])

    assert "rollout.waitFor[0] is not met after 600 s" in str(run.failures)
    assert "shop/orders has faulted" in str(run.failures)
    assert any("shop/orders has faulted" in str(warning) for warning in storage.world.warnings)
    assert storage.times("cordoned", "drained") == []
    assert storage.world.now - start < 1200

    assert storage.up(CHANGES[change], []).failures == {}


def test_a_failed_removal_stops_before_the_next_node(
    storage: Storage, monkeypatch: pytest.MonkeyPatch
) -> None:
    def remove(*_: object) -> None:
        storage.is_faulted = True
        raise OxideError("its reset has failed")

    monkeypatch.setattr(RemovedNode, "remove", remove)
    run = storage.up(CHANGES["removal"], [{**HEALTHY, "timeout": "10m"}])

    assert "its reset has failed" in str(run.failures)
    assert "demo-a-2: not tried" in str(run.failures)
    assert not storage.world.nodes["demo-a-2"].cordoned


def test_an_unknown_resource_type_fails_before_the_timeout(storage: Storage) -> None:
    start = storage.world.now
    run = storage.up(CHANGES["reboot"], [{**HEALTHY, "resource": "volums.example.com"}])

    assert "the cluster has no resource type volums.example.com" in str(run.failures)
    assert storage.times("cordoned") == []
    assert storage.world.now - start < 300


def test_a_dead_node_is_removed_although_the_volume_is_faulted(storage: Storage) -> None:
    storage.is_faulted = True
    storage.world.server_named("demo-a-3").dead = True
    storage.world.sleep(400)

    assert storage.up(Pool(count=2)).failures == {}
    assert storage.world.server_named("demo-a-3") is None


def test_changes_without_a_drain_do_not_wait(storage: Storage) -> None:
    storage.is_faulted = True

    assert storage.up(Pool(count=4, pool_sysctl=1)).failures == {}
    assert not any("waitFor" in str(warning) for warning in storage.world.warnings)
