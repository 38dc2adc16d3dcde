"""Pulumi's call of `diff` before it replaces a server, which has none of the program's inputs."""

import pytest
from pulumi.runtime.rpc import UNKNOWN

from oxide_components.errors import OxideError
from oxide_components.provider.nodes import node
from oxide_components.provider.nodes.node import NodeLifeCycle
from oxide_components.provider.nodes.roster import RosterLifeCycle
from tests.support.fakes.nodes.cluster import address_of
from tests.support.fakes.nodes.removal_cluster import removal_cluster
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle
from tests.support.fakes.pulumi.engine_command import set_engine_command

NAME = "demo-worker-1"
PLANE = {"name": "demo-cp-1", "private_address": address_of(1), "public_address": "192.0.2.1"}
CLUSTER = {"cluster_name": "demo", "control_planes": [PLANE]}
NODE = CLUSTER | {"node_name": NAME, "server_id": "2", "server_urn": "server"}


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(node, "_is_gone", lambda _: False)
    return removal_cluster(monkeypatch, tmp_path, control_planes=1, workers=2)


def _diff(monkeypatch, command: str, *, has_roster: bool = True) -> None:
    set_engine_command(monkeypatch, ["pulumi", *command.split()])
    if has_roster:
        roster = CLUSTER | {"talosconfig": "planted-talosconfig"}
        DictLifeCycle(RosterLifeCycle()).check(roster, roster)
    DictLifeCycle(NodeLifeCycle()).diff(NAME, NODE, NODE | {"server_id": UNKNOWN})


@pytest.mark.parametrize("command", ["up --replace server", "up"], ids=["replace", "tainted"])
def test_a_server_with_a_local_volume_is_kept(cluster, monkeypatch, command):
    cluster.local_volumes = {NAME}

    with pytest.raises(OxideError, match=f"PVC default/local-{NAME} .* --erase-local-volumes`"):
        _diff(monkeypatch, command)


def test_the_local_volume_of_another_node_blocks_nothing(cluster, monkeypatch):
    cluster.local_volumes = {"demo-worker-2"}

    _diff(monkeypatch, "up --replace server")


def test_a_server_that_cannot_be_checked_is_kept(cluster, monkeypatch):
    with pytest.raises(OxideError, match="a targeted update cannot check"):
        _diff(monkeypatch, "up --target-replace server", has_roster=False)

    cluster.api_down = True
    with pytest.raises(OxideError, match="cannot check it for local volumes"):
        _diff(monkeypatch, "up --replace server")


@pytest.mark.parametrize(
    "command", ["up --target firewall", "up --exclude x", "up --target-replace x", "destroy -t x"]
)
def test_a_run_that_replaces_no_server_is_not_stopped(cluster, monkeypatch, command):
    cluster.local_volumes = {NAME}

    _diff(monkeypatch, command, has_roster=False)
