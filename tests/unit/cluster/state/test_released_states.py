"""The reader opens the states of all releases."""

import inspect
import json
from typing import Any

import pytest

from oxide_components.cluster.nodes.recorded_nodes import recorded_nodes
from oxide_components.cluster.state import records
from oxide_components.cluster.state.clusters import form_of, unexported_outputs, unfinished_clusters
from oxide_components.cluster.state.last_update import LastUpdate
from oxide_components.cluster.state.records import ApiGateRecord, IdentityRecord, RosterRecord
from oxide_components.cluster.state.resource import RecordedResource
from oxide_components.cluster.state.servers import last_known_server_ids, server_ids
from oxide_components.cluster.state.state import State
from tests.support import GOLDEN
from tests.support.released import VERSIONS, golden
from tests.support.states import ENCRYPTED, shown, state_of, stored

_EXAMPLES = {"string": "prod", "number": 1, "boolean": True, "null": None}


def _example(shape: Any) -> Any:
    """The golden files have the type of each value."""
    if isinstance(shape, dict):
        return {key: _example(entry) for key, entry in shape.items()}
    if isinstance(shape, list):
        return [*map(_example, shape)]
    return _EXAMPLES[shape]


def _released_state(version, as_secret=shown) -> State:
    resources = []
    for kind, shape in json.loads(golden(version, "state").read_text()).items():
        sides = {
            side: {
                key: as_secret(value) if key in shape["secrets"] else value
                for key, value in _example(shape.get(side, {})).items()
            }
            for side in ("inputs", "outputs")
        }
        type_token = "pulumi:pulumi:Stack" if kind == "outputs" else kind
        resources.append(stored(type_token, kind, **sides))
    return state_of(*resources)


def _decrypted(value: dict[str, Any]) -> dict[str, Any]:
    return shown(value["ciphertext"]) if "ciphertext" in value else value


def _is_record(member: object) -> bool:
    return isinstance(member, type) and issubclass(member, RecordedResource)


def _read_everything(state: State) -> None:
    for _, kind in inspect.getmembers(records, _is_record):
        attributes = inspect.getmembers(kind, lambda member: isinstance(member, property))
        for record in state.of(kind):
            for name, _ in attributes:
                assert getattr(record, name) != ENCRYPTED


@pytest.mark.parametrize("version", VERSIONS)
def test_a_released_state_has_its_cluster(version):
    state = _released_state(version)
    _read_everything(state)
    assert state.cluster_names == ["prod"]
    assert state.first(IdentityRecord, cluster="prod").talos_version == "prod"
    assert state.first(ApiGateRecord, cluster="prod").kubeconfig == "prod"
    roster = state.first(RosterRecord, cluster="prod")
    assert [node.name for node in (*roster.nodes, *roster.control_planes)] == ["prod", "prod"]
    assert state.stack_outputs["kubeconfig"] == "prod"


@pytest.mark.parametrize("version", VERSIONS)
def test_the_commands_understand_a_released_state(version):
    state = _released_state(version)
    (node,) = recorded_nodes(state, "prod", state.stack_outputs["nodes"])
    assert (node.wanted.config, node.wanted.server_type, node.is_new) == ("prod", "prod", False)
    assert last_known_server_ids(state) == {"prod": "prod"}
    assert unexported_outputs(state, "prod")["talosconfig"] == "prod"
    assert form_of(state, state.first(RosterRecord)) == "stack"
    assert not unfinished_clusters(state)
    assert not LastUpdate(state).is_unfinished


@pytest.mark.parametrize("version", VERSIONS)
def test_a_released_state_opens_without_its_secrets(version):
    state = _released_state(version, lambda _: ENCRYPTED)
    _read_everything(state)
    assert state.first(ApiGateRecord, cluster="prod").kubeconfig == ""


@pytest.mark.parametrize(("version", "name"), [("0.3.0", "small"), ("0.14.0", "large")])
def test_a_state_of_standalone_components_has_its_cluster(version, name):
    text = (GOLDEN / f"standalone-{version}.json").read_text()
    _read_everything(State.of_export(json.loads(text)))
    state = State.of_export(json.loads(text, object_hook=_decrypted))
    assert state.cluster_names == [name]
    assert state.of(RosterRecord, cluster=name)[0].nodes[0].name == f"{name}-cp-1"
    nodes = {node.name for node in recorded_nodes(state, name, ()) if node.has_server}
    assert server_ids(state, name).keys() == nodes
    assert last_known_server_ids(state) == server_ids(state, name)
