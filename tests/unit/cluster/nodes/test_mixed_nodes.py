"""Nodes that differ: unreachable, with their own view of etcd or image, or partly started."""

from pathlib import Path
from typing import Any

import pytest

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.errors import OxideError
from oxide_components.provider.nodes.node import NodeLifeCycle
from oxide_components.provider.nodes.roster import RosterLifeCycle
from tests.support.fakes.nodes.hetzner_server import FakeServer
from tests.support.fakes.nodes.mixed_cluster import MixedCluster, use_mixed_nodes
from tests.support.fakes.nodes.removal_cluster import removal_cluster, roster_props
from tests.support.fakes.nodes.running_cluster import (
    LABELS,
    NEEDS_REBOOT,
    RunningCluster,
    config,
    update,
)
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle

NEW = "v1.13.8"


@pytest.fixture
def nodes(cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> MixedCluster:
    """A running cluster whose nodes differ."""
    mixed_nodes = use_mixed_nodes(cluster)
    monkeypatch.setattr(
        hetzner_api, "client", lambda *_, **__: FakeServer(mixed_nodes, "demo-worker-1")
    )
    return mixed_nodes


def _upgrade(cluster: RunningCluster, name: str, **changes: Any) -> None:
    before = cluster.props(name, schematic_id=f"made-for-{name}", **changes)
    DictLifeCycle(NodeLifeCycle()).update(name, before, {**before, "talos_version": NEW})


@pytest.mark.parametrize("name", ["demo-cp-2", "demo-worker-1"])
def test_a_node_that_becomes_unreachable_before_its_reboot_is_uncordoned(
    cluster: RunningCluster, nodes: MixedCluster, name: str
) -> None:
    def fail_if_cordoned() -> None:
        if nodes.cordoned():
            raise TalosError(f"talosctl read on {name}: Unavailable")

    nodes.before_call["read"] = fail_if_cordoned

    with pytest.raises(OxideError, match="Unavailable"):
        update(cluster, name, **config(name, **NEEDS_REBOOT))

    assert f"cordon {name}" in nodes.actions
    assert f"reboot {name}" not in nodes.actions
    assert nodes.cordoned() == []


def test_an_installation_that_is_reverted_brings_the_nodes_own_extensions_back(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    """The setting may already list other extensions, which only the upgrade installs."""
    name = "demo-cp-2"
    nodes.before_call["upgrade"] = lambda: nodes.alive.pop("10.0.0.13", None)
    before = cluster.props(name, schematic_id="made-for-demo-cp-2")

    with pytest.raises(OxideError, match="demo-cp-3"):
        DictLifeCycle(NodeLifeCycle()).update(
            name, before, {**before, "talos_version": NEW, "schematic_id": "with-more-extensions"}
        )

    assert nodes.installed[name] == "v1.13.9"
    assert nodes.boots_next(name) == "made-for-demo-cp-2"


def test_no_control_plane_is_cordoned_while_etcd_members_disagree_on_the_leader(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    nodes.leaders["demo-cp-3"] = "id-demo-cp-3"

    with pytest.raises(OxideError, match="leader"):
        _upgrade(cluster, "demo-cp-2")

    assert not [action for action in nodes.actions if action.startswith("cordon")]


def test_an_etcd_snapshot_waits_until_the_other_members_are_healthy(
    cluster: RunningCluster, nodes: MixedCluster, tmp_path: Path
) -> None:
    nodes.unhealthy_members = {"demo-cp-3"}

    def heals() -> None:
        nodes.unhealthy_members = set()
        nodes.actions.append("demo-cp-3 is healthy")

    nodes.clock.after(100, heals)
    _upgrade(cluster, "demo-cp-2", etcd_snapshot_directory=str(tmp_path / "kept"))

    actions = [action for action in nodes.actions if action != "look up"]
    assert actions[:3] == ["demo-cp-3 is healthy", "snapshot of etcd 3.6", "cordon demo-cp-2"]


def test_a_rollback_takes_a_snapshot_that_the_older_etcd_can_restore(
    cluster: RunningCluster, nodes: MixedCluster, tmp_path: Path
) -> None:
    nodes.versions.update(dict.fromkeys(nodes.versions, "v1.14.8"))
    nodes.etcd.follow()
    before = cluster.props("demo-cp-1", talos_version="v1.14.8")
    after = {**before, "talos_version": "v1.13.9", "etcd_snapshot_directory": str(tmp_path)}
    DictLifeCycle(NodeLifeCycle()).update("demo-cp-1", before, after)

    assert [action for action in nodes.actions if "snapshot" in action] == ["snapshot of etcd 3.6"]


def test_a_rolling_update_stops_at_a_control_plane_whose_scheduler_is_not_ready(
    cluster: RunningCluster, nodes: MixedCluster
) -> None:
    name = "demo-cp-1"
    nodes.unready_pods = {f"kube-scheduler-{name}"}

    with pytest.raises(OxideError, match="kube-scheduler is not ready"):
        update(cluster, name, node_timeout=20.0, **config(name, **LABELS))


def test_a_member_that_rejoins_etcd_during_its_removal_is_removed_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """
    Its etcd may have been about to start. A deleted server's member would count against the quorum
    forever.
    """
    cluster = removal_cluster(monkeypatch, tmp_path, control_planes=3, workers=0)

    def joins() -> None:
        cluster.members["demo-cp-3"] = "10.0.0.13"

    cluster.before_call["reset"] = joins
    DictLifeCycle(RosterLifeCycle()).update("demo", roster_props(3, 0), roster_props(2, 0))

    assert "reset demo-cp-3 hard" in cluster.actions
    assert sorted(cluster.members) == ["demo-cp-1", "demo-cp-2"]
