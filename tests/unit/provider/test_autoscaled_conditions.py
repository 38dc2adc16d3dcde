"""`rollout.waitFor` in autoscaled pools. tests/model has the fixed nodes."""

from typing import Any

import pytest

from oxide_components.cluster.nodes.condition_status import ConditionCheck
from oxide_components.errors import OxideError
from oxide_components.provider.autoscaled_pool import AutoscaledPoolLifeCycle
from tests.support.fakes.nodes.autoscaled_pool import GROUP, Pool
from tests.support.fakes.nodes.running_cluster import RunningCluster, set_not_ready
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle

CONDITION = {"resource": "volumes", "json_path": "{.status.health}", "value": "ok", "timeout": 60}


@pytest.fixture
def pool(cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> Pool:
    """A pool whose volume is permanently degraded once one of its three servers is deleted."""
    pool = Pool(cluster, monkeypatch)
    monkeypatch.setattr(
        ConditionCheck, "unmet_reason", lambda _: "degraded" if len(pool.servers) < 3 else None
    )
    return pool


def _props(pool: Pool) -> dict[str, Any]:
    return pool.props(wait_for=[CONDITION])


def test_the_next_outdated_node_is_not_cordoned_while_a_condition_fails(pool: Pool) -> None:
    with pytest.raises(OxideError, match=r"demo-worker-2 is not drained: .* 60 s: degraded"):
        DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", _props(pool), _props(pool))

    assert [action for action in pool.fake.actions if "worker-2" in action] == []


def test_a_node_that_is_briefly_not_ready_waits_for_the_conditions(pool: Pool) -> None:
    del pool.servers[0]
    set_not_ready(pool.cluster, "demo-worker-2")
    status = pool.fake.nodes["demo-worker-2"]["status"]
    ready = [{"type": "Ready", "status": "True"}]
    pool.fake.clock.after(10, lambda: status.update(conditions=ready))

    with pytest.raises(OxideError, match=r"demo-worker-2 is not drained: .* 60 s: degraded"):
        DictLifeCycle(AutoscaledPoolLifeCycle()).update("demo", _props(pool), _props(pool))

    assert [action for action in pool.fake.actions if "worker-2" in action] == []


def test_an_unmet_condition_stops_a_pools_removal_and_uncordons_its_nodes(pool: Pool) -> None:
    pool.node_groups = [GROUP]
    with pytest.raises(OxideError, match=r"demo-worker-2 is not drained: .* add the pool back"):
        DictLifeCycle(AutoscaledPoolLifeCycle()).delete("demo", _props(pool))

    assert len(pool.servers) == 2
    assert pool.fake.cordoned() == []
