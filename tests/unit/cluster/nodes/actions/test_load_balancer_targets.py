"""Control planes leave the API's load balancer before they go down, and rejoin once they serve."""

from typing import Any

import pytest

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.cluster.hetzner.project import Project
from oxide_components.errors import OxideError
from tests.support.fakes.kubernetes.balancer import FakeBalancer, refused
from tests.support.fakes.nodes.removal_cluster import removal_cluster, roster_props, update_roster
from tests.support.fakes.nodes.running_cluster import (
    NEEDS_REBOOT,
    NodeWithConfig,
    RunningCluster,
    config,
    config_of,
)
from tests.support.fakes.pulumi.dict_life_cycle import this_run

CP = "demo-cp-1"
LOAD_BALANCER: dict[str, Any] = {"load_balancer": "demo-api"}


@pytest.fixture
def balancer(cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> FakeBalancer:
    balancer = FakeBalancer(cluster.fake.actions, 11, 12, 13)
    balancer.servers = cluster.server
    monkeypatch.setattr(hetzner_api, "client", lambda *_: balancer)
    return balancer


def _configure(cluster: RunningCluster, name: str, **changes: Any) -> None:
    NodeWithConfig().update(
        name, cluster.props(name, **LOAD_BALANCER), cluster.props(name, **LOAD_BALANCER, **changes)
    )


def test_a_rebooted_control_plane_leaves_the_load_balancer_and_rejoins(
    cluster: RunningCluster, balancer: FakeBalancer
) -> None:
    _configure(cluster, CP, **config(CP, **NEEDS_REBOOT))

    actions = cluster.fake.actions
    assert actions.index(f"cordon {CP}") < actions.index("leave 11") < actions.index("join 11")
    assert cluster.fake.boots[CP] == 2
    assert balancer.server_ids == [12, 13, 11]


def test_a_worker_reboot_does_not_query_the_load_balancer(
    cluster: RunningCluster, balancer: FakeBalancer
) -> None:
    balancer.refusal = refused("forbidden")

    _configure(cluster, "demo-worker-1", **config("demo-worker-1", **NEEDS_REBOOT))

    assert cluster.fake.boots["demo-worker-1"] == 2


def test_a_control_plane_is_not_rebooted_if_its_target_cannot_be_removed(
    cluster: RunningCluster, balancer: FakeBalancer
) -> None:
    balancer.refusal = refused("forbidden")

    with pytest.raises(OxideError, match="load balancer demo-api: Hetzner: planted refusal"):
        _configure(cluster, CP, **config(CP, **NEEDS_REBOOT))

    assert cluster.fake.boots[CP] == 1
    assert f"uncordon {CP}" in cluster.fake.actions


def test_a_control_plane_that_cannot_be_drained_stays_behind_the_load_balancer(
    cluster: RunningCluster, balancer: FakeBalancer
) -> None:
    """
    The change also restarts its API server. If it needed no reboot, the target would be removed at
    once.
    """
    cluster.fake.pdb_blocked = {CP}
    api_server = "  apiServer: {extraArgs: {v: '2'}}\n  clusterName: demo"
    changed = config_of(CP, **NEEDS_REBOOT).replace("  clusterName: demo", api_server)

    with pytest.raises(OxideError, match="timed out waiting for the drain"):
        _configure(cluster, CP, machine_configuration=changed)

    assert balancer.server_ids == [11, 12, 13]


def test_a_target_removed_by_an_interrupted_run_is_added_by_the_next(
    cluster: RunningCluster, balancer: FakeBalancer
) -> None:
    """
    The run was killed after the target was removed. The state does not show that, and there may be
    no other change.
    """
    balancer.server_ids.remove(11)

    NodeWithConfig().update(
        CP, cluster.props(CP, **LOAD_BALANCER, pending=True), cluster.props(CP, **LOAD_BALANCER)
    )

    assert 11 in balancer.server_ids


@pytest.mark.parametrize("on", [False, True])
def test_a_load_balancer_of_another_cluster_is_left_alone(
    on: bool, cluster: RunningCluster, balancer: FakeBalancer
) -> None:
    balancer.server_ids = [12, 13]
    balancer.labels = {"cluster": "other"}

    assert not Project.of(this_run(), "demo").set_target("demo-api", 11 if on else 12, on=on)
    assert cluster.fake.actions == []


def test_the_only_target_is_not_removed(balancer: FakeBalancer) -> None:
    balancer.server_ids = [11]

    assert not Project.of(this_run(), "demo").set_target("demo-api", 11, on=False)
    assert balancer.server_ids == [11]


def test_a_target_that_another_run_has_added_is_no_error(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Racing(FakeBalancer):
        @property
        def targets(self) -> list[Any]:
            return []

    monkeypatch.setattr(hetzner_api, "client", lambda *_: Racing(cluster.fake.actions, 11))
    assert not Project.of(this_run(), "demo").set_target("demo-api", 11, on=True)


def test_a_removed_control_plane_leaves_the_load_balancer_before_etcd(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Any
) -> None:
    cluster = removal_cluster(monkeypatch, tmp_path, control_planes=3, workers=1)
    balancer = FakeBalancer(cluster.actions, 1, 2, 3)
    cluster.hetzner_objects = {"load_balancers": [balancer]}

    update_roster({**roster_props(3, 1), **LOAD_BALANCER}, {**roster_props(1, 1), **LOAD_BALANCER})

    for index in (3, 2):
        assert cluster.actions.index(f"leave {index}") < cluster.actions.index(
            f"leave demo-cp-{index}"
        )
    assert balancer.server_ids == [1]
