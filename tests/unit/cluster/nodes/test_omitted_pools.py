"""A composed cluster keeps the nodes of a pool that its program omits."""

from collections.abc import Callable
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from oxide_components import testing
from oxide_components.cluster.nodes.omitted_pools import is_composed
from oxide_components.cluster.run_data import deletion_blocks
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.errors import OxideError
from oxide_components.provider import autoscaled_pool
from oxide_components.provider.identity import cluster_identity
from tests.support.composed_cluster import compose
from tests.support.fakes.nodes.autoscaled_pool import Pool
from tests.support.fakes.nodes.removal_cluster import (
    RemovalCluster,
    removal_cluster,
    roster_props,
    start_run,
)
from tests.support.fakes.nodes.running_cluster import RunningCluster
from tests.support.fakes.pulumi.dict_life_cycle import LIFE_CYCLES, this_run

IDENTITY = "oxide:index:ClusterIdentity"
ROSTER = "oxide:index:Roster"
AUTOSCALED = "oxide:index:AutoscaledPool"
ROSTER_URN = f"urn:pulumi:test::oxide::oxide:index:ControlPlane${ROSTER}::roster"
POOL_URN = f"urn:pulumi:test::oxide::oxide:index:Operations${AUTOSCALED}::nodes"
REFUSAL = "The pool worker has nodes"
WORKER = "demo-worker-1"


@pytest.fixture
def fake(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> RemovalCluster:
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _: None)
    monkeypatch.setattr(cluster_identity, "config_refusals", lambda *_: [])
    return removal_cluster(monkeypatch, tmp_path, control_planes=1, workers=1)


@cache
def _declared(**counts: int) -> testing.Recorder:
    pools = {name: {"count": count} for name, count in counts.items()}
    return testing.run(lambda: compose("demo", pools=pools))


def _identity_refusal(before: dict[str, int], after: dict[str, int]) -> str:
    olds, news = (_declared(**counts).of_type(IDENTITY)[0] for counts in (before, after))
    failures = LIFE_CYCLES[IDENTITY].check(olds.inputs, {**news.inputs, "urn": news.urn}).failures
    return "\n".join(failure.reason for failure in failures)


def _diff_roster(olds: dict[str, Any], **changes: Any) -> None:
    news = {**roster_props(1, 0), "urn": ROSTER_URN, **changes}
    start_run(news)
    LIFE_CYCLES[ROSTER].diff("demo", olds, news)


@pytest.mark.parametrize(
    ("types", "expected"),
    [
        ("Operations ClusterIdentity", True),
        ("ControlPlane Roster", True),
        ("Cluster ClusterIdentity", False),
        ("Cluster ControlPlane Roster", False),
        ("ControlPlane WorkerPool Roster", False),
    ],
)
@pytest.mark.parametrize("parent", ["", "own:index:Platform$"])
def test_the_pools_of_a_cluster_and_a_joined_pool_are_not_concerned(
    parent: str, types: str, expected: bool
) -> None:
    path = "$".join(f"oxide:index:{name}" for name in types.split())

    assert is_composed(f"urn:pulumi:test::oxide::{parent}{path}::one") == expected


def test_the_roster_learns_of_a_pool_with_a_count_of_0() -> None:
    assert _declared(worker=0).of_type(ROSTER)[0].inputs["empty_pools"] == ["worker"]
    assert "empty_pools" not in _declared(worker=1).of_type(ROSTER)[0].inputs


@pytest.mark.usefixtures("fake")
def test_the_identity_refuses_an_omitted_pool_until_its_count_was_0() -> None:
    assert REFUSAL in _identity_refusal({"worker": 1}, {})
    assert not _identity_refusal({"worker": 1}, {"worker": 0})
    assert not _identity_refusal({"worker": 0}, {})


def test_a_pool_whose_servers_were_never_created_may_be_omitted(fake: RemovalCluster) -> None:
    del fake.addresses[WORKER]

    assert not _identity_refusal({"worker": 1}, {})
    _diff_roster(roster_props(1, 1))

    fake.addresses.clear()
    fake.hetzner_objects = {"networks": [SimpleNamespace(labels={"cluster": "demo"})]}
    assert not _identity_refusal({"worker": 1}, {})


@pytest.mark.parametrize(
    "change",
    [
        lambda _: None,
        lambda fake: setattr(fake, "hetzner_is_down", True),
        lambda fake: fake.addresses.clear(),
        lambda fake: fake.labels.update({WORKER: {"by": "hand"}}),
    ],
    ids=["with its server", "Hetzner is down", "another project", "without labels"],
)
def test_the_roster_refuses_an_omitted_pool_and_keeps_its_servers(
    fake: RemovalCluster, change: Callable[[RemovalCluster], object]
) -> None:
    change(fake)

    with pytest.raises(OxideError, match=REFUSAL):
        _diff_roster(roster_props(1, 1))
    assert deletion_blocks.is_blocked(this_run(), [WORKER])


@pytest.mark.usefixtures("fake")
def test_the_roster_refuses_an_omitted_autoscaled_pool_until_its_count_is_0() -> None:
    olds = {**roster_props(1, 0), "autoscaled_pools": ["worker"]}

    with pytest.raises(OxideError, match=REFUSAL):
        _diff_roster(olds)
    _diff_roster(olds, autoscaled_pools=["worker"])
    _diff_roster(olds, empty_pools=["worker"])

    assert this_run().shared(Handovers, "demo").empty_pools() == {"worker"}


def test_workers_that_wait_for_their_successors_count_until_they_are_wiped(
    fake: RemovalCluster,
) -> None:
    olds = {**roster_props(1, 0), "superseded": roster_props(0, 1)["nodes"]}

    with pytest.raises(OxideError, match=REFUSAL):
        _diff_roster(olds)
    fake.power("demo", WORKER, on=False)
    _diff_roster(olds)


@pytest.mark.parametrize("consent", ["a count of 0", "a destroy"])
def test_an_autoscaled_pool_keeps_its_servers_in_a_run_that_skips_the_roster(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch, consent: str
) -> None:
    pool = Pool(cluster, monkeypatch)
    props = pool.props(urn=POOL_URN)

    with pytest.raises(OxideError, match=REFUSAL):
        LIFE_CYCLES[AUTOSCALED].delete("demo", props)
    assert pool.fake.actions == []

    if consent == "a destroy":
        monkeypatch.setattr(autoscaled_pool, "destroys_cluster", lambda *_: True)
    else:
        this_run().shared(Handovers, "demo").record_empty_pools(["worker"])
    LIFE_CYCLES[AUTOSCALED].delete("demo", props)
    assert pool.servers == []
