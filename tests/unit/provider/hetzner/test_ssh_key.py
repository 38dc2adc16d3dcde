"""The SSH key that keeps Hetzner from emailing a root password for each server."""

from collections.abc import Iterator

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import load_ssh_public_key
from hcloud import Client

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from oxide_components import Cluster
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.api import SERVER
from oxide_components.cluster.hetzner.placeholder_key import _is_on_curve, public_key
from oxide_components.provider.hetzner.ssh_key import SshKeyLifeCycle
from oxide_components.provider.identity.cluster_identity import ClusterIdentityLifeCycle
from tests.support import recording
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.fakes.pulumi.identities import NEW_CLUSTER
from tests.support.hetzner_steps import client

KEY = {"cluster_name": "demo", "uid": "own", "urn": ""}
LIFE_CYCLE = DictLifeCycle(SshKeyLifeCycle())


@pytest.fixture
def root() -> Iterator[str]:
    with running(Settings(token=TOKEN, action_seconds=0)) as url:
        this_run().account = Account(token=TOKEN, endpoint=f"{url}/v1")
        yield url


@pytest.fixture
def cloud(root: str) -> Client:
    return client(root)


def test_each_cluster_has_its_own_valid_key() -> None:
    keys = {public_key("demo", str(uid)) for uid in range(20)}

    assert len(keys) == 20
    assert all(isinstance(load_ssh_public_key(key.encode()), Ed25519PublicKey) for key in keys)
    assert all(
        _is_on_curve(Ed25519PrivateKey.generate().public_key().public_bytes_raw()) for _ in keys
    )
    assert not _is_on_curve((2).to_bytes(32, "little"))


def test_all_servers_get_the_ssh_key_and_ignore_changes_to_it() -> None:
    recorder = recording.record(lambda: Cluster("x", {"admin_cidrs": ["203.0.113.7/32"]}))

    servers = recorder.of_type(SERVER)
    assert [server.inputs["sshKeys"] for server in servers] == [["77"]] * 5
    assert all("sshKeys" in server.ignore_changes for server in servers)


def test_the_key_of_a_killed_run_is_used_or_deleted_with_the_cluster(cloud: Client) -> None:
    other = LIFE_CYCLE.create({**KEY, "uid": "namesake"}).outs
    assert LIFE_CYCLE.create(KEY).outs == LIFE_CYCLE.create(KEY).outs
    assert len(cloud.ssh_keys.get_all()) == 2

    DictLifeCycle(ClusterIdentityLifeCycle()).delete("demo", {**NEW_CLUSTER, **KEY})

    assert [str(key.id) for key in cloud.ssh_keys.get_all()] == [other["key_id"]]


def test_a_deleted_key_is_created_again_in_the_clusters_project_only(cloud: Client) -> None:
    recorded = LIFE_CYCLE.create(KEY).outs
    assert not LIFE_CYCLE.diff("demo", recorded, KEY).changes
    (key,) = cloud.ssh_keys.get_all()
    key.delete()
    assert not LIFE_CYCLE.diff("demo", recorded, KEY).changes

    cloud.networks.create("demo", "10.0.0.0/21", labels=key.labels)

    assert LIFE_CYCLE.diff("demo", recorded, KEY).changes
    recreated = LIFE_CYCLE.update("demo", recorded, KEY).outs
    assert [str(key.id) for key in cloud.ssh_keys.get_all()] == [recreated["key_id"]]
    for _ in range(2):
        LIFE_CYCLE.delete("demo", recreated)
    assert cloud.ssh_keys.get_all() == []


def test_a_rejected_key_does_not_stop_the_run_and_is_tried_again(root: str) -> None:
    fault = {"kind": "error", "method": "POST", "path": "^/ssh_keys$"}
    send_request(
        "POST", f"{root}/_lab/faults", {**fault, "status": 403, "code": "resource_limit_exceeded"}
    )

    recorded = LIFE_CYCLE.create(KEY).outs

    assert recorded["key_id"] == ""
    assert LIFE_CYCLE.diff("demo", recorded, KEY).changes
    assert LIFE_CYCLE.update("demo", recorded, KEY).outs["key_id"]
