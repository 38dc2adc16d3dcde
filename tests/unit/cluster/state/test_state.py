import pytest

from oxide_components.clients.hetzner.api import SERVER
from oxide_components.cluster.state.records import (
    ApiGateRecord,
    CleanupRecord,
    IdentityRecord,
    PassphraseRecord,
    RosterRecord,
)
from oxide_components.cluster.state.state import State
from oxide_components.common.facts.naming import LABEL_CLUSTER
from tests.support.states import ENCRYPTED, shown, state_of, stored


def _cluster(name):
    component = stored("oxide:index:Cluster", name, below="", custom=False)
    own = {"parent": component["urn"], "inputs": {"cluster_name": name}}
    return [
        component,
        stored(IdentityRecord.type_token, f"{name}-identity", **own),
        stored(RosterRecord.type_token, f"{name}-roster", **own),
        stored(SERVER, f"{name}-cp-1", parent=component["urn"]),
    ]


def _names(resources):
    return [resource.name for resource in resources]


def test_a_stack_that_was_never_updated_is_empty():
    state = State.of_export({"version": 3, "deployment": {"manifest": {}}})
    assert (state.resources, state.pending, state.cluster_names) == ([], [], [])
    assert state.stack_outputs == {}
    assert state.first(RosterRecord, cluster="prod") is None


def test_a_cluster_has_its_children_and_its_separate_pools():
    labelled = {"labels": {LABEL_CLUSTER: "a"}}
    state = state_of(
        *_cluster("a"),
        *_cluster("b"),
        stored(SERVER, "a-pool-1", below="oxide:index:WorkerPool", inputs=labelled),
        stored(SERVER, "bastion", below="", inputs=labelled),
        stored(SERVER, "a-pool-2", below="oxide:index:WorkerPool", inputs=labelled, delete=True),
    )
    assert state.cluster_names == ["a", "b"]
    assert _names(state.of(SERVER, cluster="a")) == ["a-cp-1", "a-pool-1"]
    assert _names(state.of(RosterRecord, cluster="b")) == ["b-roster"]
    assert len(state.of(SERVER)) == 5


def test_the_only_cluster_does_not_answer_to_another_name():
    assert state_of(*_cluster("a")).of(RosterRecord, cluster="b") == []


@pytest.mark.parametrize(
    ("value", "expected"), [("7", "7"), (shown("7"), "7"), (ENCRYPTED, ""), (None, "")]
)
def test_a_property_has_its_default_unless_it_is_readable(value, expected):
    state = state_of(stored(CleanupRecord.type_token, "cleanup", inputs={"network_id": value}))
    assert state.first(CleanupRecord).network_id == expected


def test_a_sibling_has_the_same_parent():
    cleanup = stored(CleanupRecord.type_token, "cleanup", parent="b")
    passphrases = [stored(PassphraseRecord.type_token, name, parent=name) for name in "ab"]
    state = state_of(*passphrases, cleanup)
    assert state.sibling(cleanup["urn"], PassphraseRecord).name == "b"
    assert state.sibling("unknown", PassphraseRecord) is None


@pytest.mark.parametrize("order", [1, -1])
def test_a_urn_means_the_new_object_of_an_unfinished_replacement(order):
    servers = [stored(SERVER, "cp", id="2"), stored(SERVER, "cp", id="1", delete=True)]
    assert state_of(*servers[::order]).get(servers[0]["urn"]).id == "2"


def test_a_resource_prints_no_secret():
    state = state_of(stored(ApiGateRecord.type_token, "gate", inputs={"kubeconfig": shown("key")}))
    assert "key" not in f"{state.resources} {state.first(ApiGateRecord)}"
