"""
Two clusters with the same name in one project never adopt, change or delete each other's objects.
"""

from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pulumi
import pytest
from hcloud import APIException, Client
from hcloud.images import BoundImage

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from oxide_components import Cluster, WorkerPool
from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.hetzner import image_builder
from oxide_components.cluster.hetzner.project import Project
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner.image_resource import TalosImageLifeCycle
from oxide_components.provider.identity import cluster_identity
from oxide_components.provider.identity.cluster_identity import ClusterIdentityLifeCycle
from tests.support import recording
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.fakes.pulumi.identities import NEW_CLUSTER
from tests.support.hetzner_steps import client, new_server, wait_for_actions

SCHEMATIC = "376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba"
CLUSTER = {"cluster": "demo", "managed-by": "oxide"}
IMAGE: dict[str, Any] = {
    "cluster_name": "demo",
    "architecture": "x86",
    "talos_version": "v1.14.7",
    "schematic_id": SCHEMATIC,
    "extensions": [],
    "location": "nbg1",
    "urn": "",
}
"""The state of an image resource, without the id and the uid."""


@pytest.fixture
def root(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """URL of an empty Hetzner project, which the life cycles talk to."""
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _talos_version: None)
    monkeypatch.setattr(image_builder, "_write", lambda *_: None)
    with running(Settings(token=TOKEN, action_seconds=0)) as url:
        this_run().account = Account(token=TOKEN, endpoint=f"{url}/v1")
        yield url


@pytest.fixture
def cloud(root: str) -> Client:
    return client(root)


def _snapshot(cloud: Client, **more: str) -> str:
    """A cluster's image as 0.1.0 created it."""
    labels = {**CLUSTER, "talos-image": "x86", "talos-version": "v1.14.7"}
    helper = new_server(cloud, "helper", labels={})
    created = helper.create_image("", "snapshot", {**labels, "schematic": SCHEMATIC[:32], **more})
    wait_for_actions(created.action, helper.delete())
    return str(created.image.id)


def _images(cloud: Client) -> dict[str, str | None]:
    """Uid by id of the clusters' images."""
    images = cloud.images.get_all(label_selector="talos-image")
    return {str(image.id): image.labels.get("cluster-uid") for image in images}


def _fault(root: str, **fault: Any) -> None:
    status, _, _ = send_request("POST", f"{root}/_lab/faults", fault)
    assert status == 201


def _create_identity() -> dict[str, Any]:
    provider = DictLifeCycle(ClusterIdentityLifeCycle())
    checked = provider.check({}, dict(NEW_CLUSTER))
    assert checked.failures == []
    return provider.create(checked.inputs).outs


def test_a_new_cluster_cannot_have_the_name_of_a_running_one(cloud: Client) -> None:
    first = _create_identity()
    cloud.networks.create("demo", "10.0.0.0/21", labels=CLUSTER)
    for index in (1, 2, 3):
        new_server(cloud, f"demo-cp-{index}", labels=CLUSTER)

    (refusal,) = DictLifeCycle(ClusterIdentityLifeCycle()).check({}, dict(NEW_CLUSTER)).failures

    # A user who lost the state is pointed to the recovery, and is not advised to delete anything.
    assert "oxide:clusterName: demo is the name of a cluster that has servers. " in refusal.reason
    assert "delete nothing: docs/restore.md" in refusal.reason
    assert "delete the objects" not in refusal.reason
    assert "network demo, server demo-cp-1, server demo-cp-2 and 1 more" in refusal.reason
    # The first run of its own cluster may have ended half-way.
    assert DictLifeCycle(ClusterIdentityLifeCycle()).check(first, dict(NEW_CLUSTER)).failures == []


def test_the_error_for_leftovers_of_a_destroyed_cluster_advises_deleting_them(
    cloud: Client,
) -> None:
    cloud.networks.create("demo", "10.0.0.0/21", labels=CLUSTER)
    (refusal,) = DictLifeCycle(ClusterIdentityLifeCycle()).check({}, dict(NEW_CLUSTER)).failures

    assert "has no servers, but this Hetzner project contains its network demo." in refusal.reason
    assert "delete the objects with the label cluster=demo" in refusal.reason


def test_the_cluster_name_check_passes_while_hetzner_is_unreachable(
    root: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(api, "LOOKUP_TIMEOUT", 0.2)
    _fault(root, kind="error", path="/networks", count=0)

    assert DictLifeCycle(ClusterIdentityLifeCycle()).check({}, dict(NEW_CLUSTER)).failures == []


def test_each_cluster_has_a_unique_uid_and_an_older_state_gets_one_once(cloud: Client) -> None:
    provider = DictLifeCycle(ClusterIdentityLifeCycle())
    new = _create_identity()
    old = {key: value for key, value in new.items() if key != "uid"}
    inputs = provider.check(old, dict(NEW_CLUSTER)).inputs
    updated = provider.update("demo", old, inputs).outs

    assert provider.diff("demo", old, inputs).changes
    assert provider.previewed(old, inputs)["uid"] is None
    assert len({new["uid"], updated["uid"]} - {None}) == 2
    assert not provider.diff("demo", updated, inputs).changes
    assert provider.update("demo", updated, inputs).outs["uid"] == updated["uid"]


def test_a_0_1_0_stack_gets_a_warning_if_another_stack_has_its_cluster_name(
    cloud: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Existing state is never rejected, and it may be an older copy of the other stack's."""
    warnings: list[str] = []
    monkeypatch.setattr(cluster_identity, "log_warning", lambda _urn, text: warnings.append(text))
    provider = DictLifeCycle(ClusterIdentityLifeCycle())
    old = _create_identity()
    del old["uid"]
    inputs = provider.check(old, dict(NEW_CLUSTER)).inputs
    own_network = cloud.networks.create("demo", "10.0.0.0/21", labels=CLUSTER)
    provider.diff("demo", old, inputs)
    assert not [text for text in warnings if "another stack" in text]

    own_network.update(labels={**CLUSTER, "cluster-uid": "first"})
    provider.diff("demo", old, inputs)
    (warning,) = (text for text in warnings if "another stack" in text)
    assert "a cluster demo in this Hetzner project, with network demo." in warning


@pytest.mark.parametrize("uid", [None, "first"])
def test_destroying_a_second_stack_keeps_the_image_of_a_running_cluster(
    cloud: Client, uid: str | None
) -> None:
    """
    0.1.0 recorded it too. The first cluster is tested as 0.1.0 left it, and after its next run.
    """
    uid_label = {"cluster-uid": uid} if uid else {}
    image = _snapshot(cloud, **uid_label)
    new_server(cloud, "demo-cp-1", labels={**CLUSTER, **uid_label})

    DictLifeCycle(TalosImageLifeCycle()).delete("x86", {**IMAGE, "image_id": image})
    DictLifeCycle(ClusterIdentityLifeCycle()).delete("demo", dict(NEW_CLUSTER))

    assert _images(cloud) == {image: uid}


def test_an_older_image_gets_the_uid_label_and_is_deleted_with_its_cluster(
    cloud: Client,
) -> None:
    image = _snapshot(cloud)
    network = cloud.networks.create("demo", "10.0.0.0/21", labels=CLUSTER)
    old = {**IMAGE, "image_id": image}
    new = {**IMAGE, "uid": "own"}
    # The network comes first, and has got its label by then.
    network.update(labels={**CLUSTER, "cluster-uid": "own"})

    assert DictLifeCycle(TalosImageLifeCycle()).diff("x86", old, new).changes
    recorded = DictLifeCycle(TalosImageLifeCycle()).update("x86", old, new).outs
    assert recorded["image_id"] == image
    assert _images(cloud) == {image: "own"}
    assert not DictLifeCycle(TalosImageLifeCycle()).diff("x86", recorded, new).changes

    DictLifeCycle(TalosImageLifeCycle()).delete("x86", recorded)
    assert _images(cloud) == {}


def test_an_image_without_a_uid_is_deleted_at_the_end_of_a_destroy(cloud: Client) -> None:
    """This release runs the destroy, with no update before it."""
    image = _snapshot(cloud)
    network = cloud.networks.create("demo", "10.0.0.0/21", labels=CLUSTER)

    DictLifeCycle(TalosImageLifeCycle()).delete("x86", {**IMAGE, "image_id": image})
    network.delete()
    DictLifeCycle(ClusterIdentityLifeCycle()).delete("demo", dict(NEW_CLUSTER))

    assert _images(cloud) == {}


def test_a_cluster_in_a_shared_network_keeps_the_image_of_its_older_state(cloud: Client) -> None:
    """None of its servers has the label yet."""
    image = _snapshot(cloud)
    new_server(cloud, "demo-cp-1", labels=CLUSTER)
    old = {**IMAGE, "image_id": image}

    recorded = DictLifeCycle(TalosImageLifeCycle()).update("x86", old, {**IMAGE, "uid": "own"}).outs

    assert recorded["image_id"] == image
    assert _images(cloud) == {image: None}


def test_an_image_that_a_user_removed_is_recreated_without_a_refresh(cloud: Client) -> None:
    cloud.networks.create("demo", "10.0.0.0/21", labels={**CLUSTER, "cluster-uid": "own"})
    props = {**IMAGE, "uid": "own"}
    recorded = DictLifeCycle(TalosImageLifeCycle()).create(props).outs
    assert not DictLifeCycle(TalosImageLifeCycle()).diff("x86", recorded, props).changes
    cloud.images.get_by_id(int(recorded["image_id"])).delete()

    assert DictLifeCycle(TalosImageLifeCycle()).diff("x86", recorded, props).changes
    recreated = DictLifeCycle(TalosImageLifeCycle()).update("x86", recorded, props).outs
    assert _images(cloud) == {recreated["image_id"]: "own"}
    assert cloud.servers.get_all() == cloud.ssh_keys.get_all() == []


def test_another_projects_token_neither_drops_nor_rebuilds_the_image(cloud: Client) -> None:
    recorded = {**IMAGE, "uid": "own", "image_id": "4711"}
    props = {**IMAGE, "uid": "own"}
    newer = {**props, "talos_version": "v1.14.8"}

    assert not DictLifeCycle(TalosImageLifeCycle()).diff("x86", recorded, props).changes
    assert DictLifeCycle(TalosImageLifeCycle()).read("x86", recorded).outs["image_id"] == "4711"
    # Nothing is created in the other project.
    assert DictLifeCycle(TalosImageLifeCycle()).update("x86", recorded, newer).outs == recorded
    assert _images(cloud) == {}


@pytest.mark.parametrize(
    "fault",
    [
        {"kind": "action_fails", "method": "DELETE", "path": "/servers/", "code": "action_failed"},
        {"kind": "error", "method": "DELETE", "path": "/servers/", "status": 423, "code": "locked"},
        {"kind": "error", "method": "DELETE", "path": "/servers/", "code": "server_error"},
        {"kind": "lost_response", "method": "DELETE", "path": "/servers/"},
    ],
)
def test_the_builder_server_is_deleted_despite_api_errors(
    cloud: Client, root: str, fault: dict[str, Any]
) -> None:
    _fault(root, **fault)

    DictLifeCycle(TalosImageLifeCycle()).create({**IMAGE, "uid": "own"})

    assert cloud.servers.get_all() == cloud.ssh_keys.get_all() == []


def test_deleting_an_image_keeps_the_image_of_the_other_architecture(cloud: Client) -> None:
    uid_label = {"cluster-uid": "own"}
    x86 = _snapshot(cloud, **uid_label)
    arm = _snapshot(cloud, **uid_label, **{"talos-image": "arm"})
    new_server(cloud, "demo-cp-1", labels={**CLUSTER, **uid_label})

    DictLifeCycle(TalosImageLifeCycle()).delete("x86", {**IMAGE, "uid": "own", "image_id": x86})

    assert _images(cloud) == {arm: "own"}
    assert [server.name for server in cloud.servers.get_all()] == ["demo-cp-1"]


SOURCE = image_builder.TalosSource(
    cluster_name="demo",
    architecture="x86",
    talos_version="v1.14.7",
    schematic_id=SCHEMATIC,
    extensions=(),
)


@pytest.mark.parametrize(("status", "boots"), [("available", True), ("creating", False)])
def test_no_server_boots_from_a_snapshot_that_is_being_made(status: str, boots: bool) -> None:
    image: Any = SimpleNamespace(status=status, labels=SOURCE.labels)

    assert image_builder._is_from(image, SOURCE) is boots


def test_a_snapshot_that_lacks_a_label_of_later_releases_is_not_made_again() -> None:
    labels = {key: value for key, value in SOURCE.labels.items() if key != "managed-by"}
    image: Any = SimpleNamespace(status="available", labels=labels)

    assert image_builder._is_from(image, SOURCE)
    image.labels = {**labels, "talos-version": "v1.14.8"}
    assert not image_builder._is_from(image, SOURCE)


def test_a_protected_image_is_kept_without_an_error(cloud: Client) -> None:
    image = _snapshot(cloud, **{"cluster-uid": "own"})
    wait_for_actions(cloud.images.get_by_id(int(image)).change_protection(delete=True))

    DictLifeCycle(TalosImageLifeCycle()).delete("x86", {**IMAGE, "uid": "own", "image_id": image})

    assert _images(cloud) == {image: "own"}


def test_a_server_of_another_cluster_is_neither_listed_nor_powered_off(cloud: Client) -> None:
    project = Project("demo", cloud, "own")
    foreign_server = new_server(cloud, "demo-worker-1", labels={**CLUSTER, "cluster-uid": "first"})
    # The cluster autoscaler's servers have no uid, nor have those of 0.1.0.
    new_server(cloud, "demo-worker-2", labels=CLUSTER)
    new_server(cloud, "demo-worker-3", labels={**CLUSTER, "cluster-uid": "own"})

    assert not project.power("demo-worker-1", on=False)
    assert "demo-worker-1" not in project.by_node()
    assert "demo-worker-2" in project.by_node()
    assert project.power("demo-worker-3", on=False)
    assert cloud.servers.get_by_id(foreign_server.id).status == "running"


def _labels(recorder: recording.Recorder) -> dict[str, dict[str, str]]:
    """Labels of the objects at Hetzner that can have some, by type and name."""
    return {
        f"{registration.type} {registration.name}": registration.inputs["labels"]
        for registration in recorder.registrations
        if registration.type in api.KINDS
    }


def test_every_object_of_a_cluster_carries_its_uid(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(recording.IDENTITY, "uid", "own")
    args = {"workers": 1, "api": {"load_balancer": "private"}, "admin_cidrs": ["127.0.0.0/8"]}

    labels_by_object = _labels(recording.record(lambda: Cluster("demo", args)))

    assert {name.split()[0] for name in labels_by_object} == set(api.KINDS)
    assert {labels["cluster-uid"] for labels in labels_by_object.values()} == {"own"}
    assert {labels["cluster"] for labels in labels_by_object.values()} == {"demo"}


@pytest.mark.parametrize("exported", [{"uid": "own"}, {}])
def test_a_joined_pool_is_labelled_with_the_uid_from_the_join_output(
    monkeypatch: pytest.MonkeyPatch, exported: dict[str, str]
) -> None:
    """The `join` output of 0.1.0 has no uid."""
    monkeypatch.setattr(recording, "JOIN", {**recording.JOIN, **exported})

    def build() -> None:
        join = pulumi.StackReference("organization/oxide/prod").get_output("join")
        WorkerPool("batch", {"join": join, "count": 1, "server_type": "cx33"})

    labels_by_object = _labels(recording.record(build))

    assert len(labels_by_object) == 2
    for labels in labels_by_object.values():
        assert labels["cluster"] == "demo"
        assert labels.get("cluster-uid") == exported.get("uid")


def test_a_failed_deletion_of_an_image_fails_the_destroy_until_it_is_repeated(cloud, monkeypatch):
    image = _snapshot(cloud, **{"cluster-uid": "own"})
    recorded = {**IMAGE, "uid": "own", "image_id": image}
    life_cycle = DictLifeCycle(TalosImageLifeCycle())

    with monkeypatch.context() as patch:
        patch.setattr(BoundImage, "delete", Mock(side_effect=APIException("locked", "", {})))
        with pytest.raises(OxideError, match="run the same command again"):
            life_cycle.delete("x86", recorded)
    life_cycle.delete("x86", recorded)

    assert _images(cloud) == {}
