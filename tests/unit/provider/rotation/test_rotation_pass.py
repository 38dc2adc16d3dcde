"""When a run starts the next pass of a rotation, and how it ends."""

import json
from collections.abc import Iterator
from contextlib import nullcontext
from typing import Any

import pytest
from hcloud import Client

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos import etcd
from oxide_components.cluster.machine_config.throwaway_secrets import throwaway_secrets
from oxide_components.cluster.rotation import end_of_pass, next_pass, progress
from oxide_components.cluster.rotation.keyring import AUTHORITIES, Keyring
from oxide_components.common.facts import naming
from oxide_components.common.facts.rotation import ANNOTATION
from oxide_components.provider.rotation.authorities import Authorities
from oxide_components.provider.rotation.rotation_pass import RotationPass
from tests.support.certificates import kubeconfig
from tests.support.fakes.kubernetes.stored_objects import NODES, StoredObjects
from tests.support.fakes.pulumi.dict_life_cycle import this_run
from tests.support.fakes.pulumi.engine import Engine, FailedError
from tests.support.hetzner_steps import client, new_server

ORIGINAL = {name: throwaway_secrets()["certs"][name] for name in AUTHORITIES}
KUBECONFIG = kubeconfig(300, "192.0.2.1")
OWN = {
    "kubeconfig": KUBECONFIG,
    "control_planes": [{"name": "own", "private_address": "10.0.0.11", "public_address": ""}],
    "nodes": ["own"],
    "stack": "oxide.dev",
}


class Stack:
    """The first and the last resource of a run, and the cluster between them."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.first = Engine(Authorities)
        self.last = Engine(RotationPass)
        self.settings = {"cluster_name": "demo", "generation": 2, "first_generation": 1}
        self.stages: dict[str, str | None] = {"own": None, "other": None}
        self.down: set[str] = set()
        self.store = StoredObjects(monkeypatch)
        self.store.before_request = self._register_nodes
        self.members = [etcd.Member(id="a1", name="own", address="10.0.0.11")]
        monkeypatch.setattr(etcd, "members", lambda *_: self.members)
        monkeypatch.setattr(progress, "Talosctl", nullcontext)
        monkeypatch.setattr(next_pass, "_api", lambda *_: KubernetesApi(KUBECONFIG))
        monkeypatch.setattr(end_of_pass, "PATIENCE", 0)

    @property
    def keyring(self) -> Keyring:
        return Keyring.load(self.first.outputs["keyring"])

    def start(self, *reached: str) -> str:
        """A run that ends after these nodes. Returns its stage."""
        self.first.up({**self.settings, "original": json.dumps(ORIGINAL)})
        self.stages |= dict.fromkeys(reached, str(self.keyring.stage))
        return str(self.keyring.stage)

    def up(self, *reached: str) -> str:
        stage = self.start(*(reached or self.stages))
        self.last.up({**self.settings, **OWN, "stage": stage})
        return stage

    def _register_nodes(self, _method: str, _path: str) -> None:
        for name in self.store.named(NODES).keys() - self.stages.keys():
            del self.store.objects[f"{NODES}/{name}"]
        for name in self.stages:
            self.store.add(NODES, self._node(name))

    def _node(self, name: str) -> dict[str, Any]:
        ready = {"type": "Ready", "status": str(name not in self.down)}
        metadata = {"name": name, "annotations": {ANNOTATION: self.stages[name]}}
        return {"metadata": metadata, "status": {"conditions": [ready]}}


@pytest.fixture(autouse=True)
def cloud() -> Iterator[Client]:
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        this_run().account = Account(token=TOKEN, endpoint=f"{root}/v1")
        yield client(root)


@pytest.fixture
def stack(monkeypatch: pytest.MonkeyPatch) -> Stack:
    return Stack(monkeypatch)


def test_each_run_does_one_pass_with_the_same_keys(stack: Stack) -> None:
    assert stack.up() == "2-accept"
    keys = stack.keyring.new

    assert [stack.up(), stack.up(), stack.up()] == ["2-issue", "2", "2"]
    assert stack.keyring.new == keys
    assert stack.last.outputs["is_complete"]


def test_an_interrupted_pass_is_repeated(stack: Stack) -> None:
    for stage in ("2-accept", "2-issue", "2"):
        assert [stack.start("own"), stack.start("own", "other"), stack.up()] == [stage] * 3


def test_an_outdated_node_of_another_program_blocks_every_pass(stack: Stack) -> None:
    for stage in ("2-accept", "2-issue", "2"):
        assert stack.up("own") == stage
        with pytest.raises(FailedError, match="has not reached other"):
            stack.up("own")
        assert not stack.last.outputs["is_complete"]
        stack.stages["other"] = stage

    stack.up("own")
    assert stack.last.outputs["is_complete"]


@pytest.mark.parametrize("passes", [0, 1, 2])
@pytest.mark.parametrize("name", ["own", "other"])
def test_a_node_without_a_node_object_blocks_every_pass(
    stack: Stack, cloud: Client, name: str, passes: int
) -> None:
    """The stack declares `own`. Only its server shows that another program manages `other`."""
    new_server(cloud, "other", labels={**naming.labels("demo"), naming.LABEL_STACK: "pool.dev"})
    for _ in range(passes):
        stack.up()
    del stack.stages[name]
    stage = stack.up()
    with pytest.raises(FailedError, match=f"{name} may still have the old CAs"):
        stack.up()

    assert (str(stack.keyring.stage), stack.last.outputs["is_complete"]) == (stage, False)
    stack.stages[name] = None
    assert [stack.up() for _ in range(3 - passes)][-1] == "2"
    assert stack.last.outputs["is_complete"]


def test_an_etcd_member_without_a_node_blocks_the_pass(stack: Stack) -> None:
    stack.members.append(etcd.Member(id="b2", name="stray", address="10.0.0.12"))
    stack.up()
    with pytest.raises(FailedError, match=r"`talosctl -n 10\.0\.0\.11 etcd remove-member b2`"):
        stack.up()

    stack.members.pop()
    assert [stack.up(), stack.up()] == ["2-accept", "2-issue"]


def test_servers_that_are_not_nodes_block_no_pass(stack: Stack, cloud: Client) -> None:
    """Pulumi deletes the server of a removed node only after the pass."""
    new_server(cloud, "removed", labels={**naming.labels("demo"), naming.LABEL_STACK: "oxide.dev"})
    new_server(cloud, "builder", labels={**naming.labels("demo"), naming.LABEL_IMAGE: "x86"})
    new_server(cloud, "foreign", labels=naming.labels("another"))

    assert [stack.up(), stack.up(), stack.up()] == ["2-accept", "2-issue", "2"]


def test_no_pass_starts_in_a_cluster_that_needs_repair(stack: Stack) -> None:
    stack.up()
    stack.store.unreachable.add("https://192.0.2.1:6443")
    assert stack.start() == "2-accept"

    stack.store.unreachable.clear()
    stack.down = {"own"}
    with pytest.raises(FailedError, match="not all nodes are Ready: own"):
        stack.up()


def test_a_generation_that_is_raised_again_waits_for_the_running_rotation(stack: Stack) -> None:
    stack.up()
    stack.settings["generation"] = 5

    assert [stack.up(), stack.up()] == ["2-issue", "2"]
    assert not stack.last.outputs["is_complete"]
    assert [stack.up(), stack.up(), stack.up()] == ["5-accept", "5-issue", "5"]


def test_a_state_from_the_first_pass_catches_up_with_the_cluster(stack: Stack) -> None:
    stack.up()
    backup = dict(stack.first.inputs or {}), dict(stack.first.outputs)
    assert [stack.up(), stack.up()] == ["2-issue", "2"]
    stack.first.recorded(*backup)

    assert stack.start() == "2"


def test_a_new_cluster_never_gets_the_cas_of_its_secrets_file(stack: Stack) -> None:
    stack.settings["first_generation"] = 2

    assert stack.up() == "2"
    assert stack.last.outputs["is_complete"]
    assert ORIGINAL["os"]["cert"] not in stack.keyring.dump()


def test_the_last_pass_deletes_only_the_config_map_with_the_old_ca(stack: Stack) -> None:
    stack.up()
    stack.up()
    assert stack.store.paths_of("DELETE") == []

    assert stack.up() == "2"
    assert stack.store.paths_of("DELETE") == [
        "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
    ]
