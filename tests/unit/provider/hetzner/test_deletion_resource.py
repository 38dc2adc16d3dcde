"""
Servers and placement groups are deleted by their `Deletion`, which accepts that they are gone.
"""

from collections.abc import Iterator
from typing import Any

import pulumi
import pytest
from hcloud import Client

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components import Cluster
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.api import PLACEMENT_GROUP, SERVER
from oxide_components.cluster.hetzner import deletion
from oxide_components.cluster.run_data import deletion_blocks
from oxide_components.common.facts import naming
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner import deletion_resource
from oxide_components.provider.hetzner.deletion_resource import DeletionLifeCycle
from oxide_components.provider.nodes import node
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, new_run, this_run
from tests.support.fakes.pulumi.engine_command import set_engine_command
from tests.support.hetzner_steps import client, new_network, new_server, wait_for_actions
from tests.support.recording import record

NAME = "demo-worker-1"
OLD_LABELS = naming.labels("demo", role="worker", pool="worker", index=1)
LABELS = {**OLD_LABELS, naming.LABEL_UID: "ours", naming.LABEL_STACK: "oxide.dev"}
PROPS = {
    "cluster_name": "demo",
    "name": NAME,
    "labels": LABELS,
    "uses_subnet": "999-10.0.1.0/24",
    "urn": "urn:pulumi:dev::oxide::oxide:index:Deletion::cluster-worker-1-deletion",
}
LIFE_CYCLE = DictLifeCycle(DeletionLifeCycle())


@pytest.fixture
def cloud() -> Iterator[Client]:
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        this_run().account = Account(token=TOKEN, endpoint=f"{root}/v1")
        yield client(root)


@pytest.fixture
def warnings(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    logged: list[str] = []
    for module in (deletion, deletion_resource, node):
        monkeypatch.setattr(module, "log_warning", lambda _urn, text: logged.append(text))
    return logged


def _delete_and_list(cloud: Client, **changes: Any) -> list[str]:
    """Delete the resource, and return the names of the remaining servers."""
    LIFE_CYCLE.delete(NAME, {**PROPS, **changes})
    return [server.name for server in cloud.servers.get_all() if server.status != "deleting"]


def _delete_node(server_id: int, *, has_deletion: bool = True) -> None:
    """Delete the `Node`, which the engine does before it deletes the server."""
    recorded = {"cluster_name": "demo", "node_name": NAME, "server_id": str(server_id)}
    DictLifeCycle(node.NodeLifeCycle()).delete(NAME, {**recorded, "has_deletion": has_deletion})


def test_a_server_is_deleted_by_its_recorded_id_and_a_repeat_is_no_error(cloud: Client) -> None:
    cloud.firewalls.create("demo-worker", labels=LABELS)
    _delete_node(new_server(cloud, "renamed", labels={}).id)
    new_server(cloud, NAME, labels={"cluster": "other"})

    assert _delete_and_list(cloud) == [NAME]
    assert _delete_and_list(cloud) == [NAME]


def test_a_server_whose_node_was_never_recorded_is_found_by_its_labels(cloud: Client) -> None:
    new_server(cloud, "copy", labels=LABELS)
    new_server(cloud, NAME, labels=LABELS)
    new_server(cloud, "demo-worker-2", labels={**LABELS, "index": "2"})

    assert _delete_and_list(cloud) == ["copy", "demo-worker-2"]


@pytest.mark.parametrize("labels", [{}, OLD_LABELS, {**LABELS, naming.LABEL_STACK: "oxide.other"}])
def test_a_server_with_the_same_name_but_other_labels_is_kept(
    cloud: Client, warnings: list[str], labels: dict[str, str]
) -> None:
    cloud.firewalls.create("demo-worker", labels=LABELS)
    server = new_server(cloud, NAME, labels=labels)

    assert _delete_and_list(cloud) == [NAME]
    assert f"`hcloud server delete {server.id}`" in warnings[0]


def test_a_server_of_an_older_release_is_recognized_by_its_network(cloud: Client) -> None:
    network = new_network(cloud, "10.0.1.0/24")
    new_server(cloud, NAME, labels=OLD_LABELS, networks=[network])

    assert _delete_and_list(cloud, uses_subnet=f"{network.id}-10.0.1.0/24") == []


def test_a_server_that_the_program_still_declares_is_kept(cloud: Client) -> None:
    _delete_node(new_server(cloud, NAME, labels=LABELS).id)
    LIFE_CYCLE.check({}, {**PROPS, "urn": "a new name"})

    assert _delete_and_list(cloud) == [NAME]


def test_a_deletion_that_hetzner_rejects_fails(cloud: Client) -> None:
    wait_for_actions(
        new_server(cloud, NAME, labels=LABELS).change_protection(delete=True, rebuild=True)
    )

    with pytest.raises(OxideError, match=f"server {NAME} cannot be deleted.*protected"):
        _delete_and_list(cloud)


@pytest.mark.parametrize("kind", [SERVER, PLACEMENT_GROUP])
@pytest.mark.parametrize("is_of_stack", [False, True])
def test_a_transformation_that_retains_an_object_reaches_its_deletion(
    kind: str, is_of_stack: bool
) -> None:
    def retain(args: Any) -> pulumi.ResourceTransformationResult | None:
        opts = args.opts.merge(pulumi.ResourceOptions(retain_on_delete=True))
        return pulumi.ResourceTransformationResult(args.props, opts) if args.type_ == kind else None

    def program() -> None:
        if is_of_stack:
            pulumi.runtime.register_stack_transformation(retain)
        opts = pulumi.ResourceOptions(transformations=[] if is_of_stack else [retain])
        Cluster("demo", {"control_planes": 1, "workers": 1}, opts)

    recorder = record(program)
    pulumi.runtime.settings.set_root_resource(None)
    retained = {
        registration.name
        for registration in recorder.registrations
        if registration.inputs.get("is_retained")
    }

    assert len(retained) == 2
    assert retained == {registration.deleted_with for registration in recorder.of_type(kind)}


def test_a_retained_server_is_kept_and_so_is_its_placement_group(
    cloud: Client, warnings: list[str]
) -> None:
    group = cloud.placement_groups.create(NAME, "spread", LABELS).placement_group
    _delete_node(new_server(cloud, NAME, labels=LABELS, placement_group=group).id)

    assert _delete_and_list(cloud, is_retained=True) == [NAME]
    _delete_and_list(cloud, kind="placement group")
    assert len(cloud.placement_groups.get_all()) == 1
    assert warnings == [f"placement group {NAME} is kept, because it still contains {NAME}"]


@pytest.mark.parametrize("is_recorded", [False, True])
def test_a_deletion_in_a_project_without_the_cluster_requires_a_refresh(
    cloud: Client, is_recorded: bool
) -> None:
    new_server(cloud, NAME, labels={**LABELS, naming.LABEL_UID: "namesake"})
    if is_recorded:
        _delete_node(404)
    with pytest.raises(OxideError, match=r"may belong to a different project.*`pulumi refresh"):
        _delete_and_list(cloud)

    assert _delete_and_list(cloud, **LIFE_CYCLE.read(NAME, PROPS).outs) == [NAME]


def test_a_refresh_that_finds_the_cluster_again_clears_is_gone(cloud: Client) -> None:
    gone = LIFE_CYCLE.read(NAME, PROPS).outs
    network = new_network(cloud, "10.0.1.0/24")
    account = this_run().account
    new_run().account = account
    refreshed = LIFE_CYCLE.read(NAME, {**gone, "uses_subnet": f"{network.id}-10.0.1.0/24"}).outs

    assert (gone["is_gone"], refreshed["is_gone"]) == (True, None)


def test_a_server_without_a_node_resource_stays_until_its_node_has_left(cloud: Client) -> None:
    new_server(cloud, NAME, labels=LABELS)
    this_run().is_update = True
    deletion_blocks.block_deletion(this_run(), [NAME])
    with pytest.raises(OxideError, match="has not been removed from the cluster"):
        _delete_and_list(cloud)

    deletion_blocks.allow_deletion(this_run(), [NAME])
    assert _delete_and_list(cloud) == []


def test_only_a_control_plane_needs_a_roster_in_the_run(cloud: Client) -> None:
    """`--target` can skip the `Roster`, but a pool that joins without credentials has none."""
    labels = {**LABELS, naming.LABEL_ROLE: naming.ROLE_CONTROL_PLANE}
    server = new_server(cloud, NAME, labels=labels)
    this_run().is_update = True
    with pytest.raises(OxideError, match="without --target"):
        _delete_and_list(cloud, labels=labels)

    server.update(labels=LABELS)
    assert _delete_and_list(cloud) == []


@pytest.mark.parametrize("is_renamed", [False, True])
def test_a_placement_group_is_deleted_once(cloud: Client, is_renamed: bool) -> None:
    labels = naming.labels("demo", pool="worker")
    name = "renamed" if is_renamed else NAME
    group = cloud.placement_groups.create(name, "spread", labels).placement_group
    cloud.placement_groups.create("demo-worker-2", "spread", labels)
    if is_renamed:
        _delete_and_list(cloud, uses_group={NAME: str(group.id)})
    for _ in range(2):
        _delete_and_list(cloud, kind="placement group", labels=labels)

    assert [group.name for group in cloud.placement_groups.get_all()] == ["demo-worker-2"]


@pytest.mark.parametrize(
    ("options", "is_warned"),
    [
        (["--replace", "**Server::cluster-worker-1"], True),
        (["--replace", "**Server::cluster-worker-1", "--refresh"], False),
        (["--replace", "**Server::cluster-worker-1", "--refresh=true"], False),
        (["--replace", "**Server::cluster-worker-2"], False),
        (["--target-replace=**Server::cluster-worker-*"], True),
        (["--replace", "**Server::cluster-worker-1", "-yr"], False),
        (["--replace", "**Server::other", "--target", "**Server::cluster-worker-1"], False),
        ([], False),
    ],
)
@pytest.mark.usefixtures("cloud")
def test_replacing_a_deleted_server_warns_that_a_refresh_is_needed(
    warnings: list[str], monkeypatch: pytest.MonkeyPatch, options: list[str], is_warned: bool
) -> None:
    set_engine_command(monkeypatch, ["pulumi", "up", *options])
    LIFE_CYCLE.check(PROPS, PROPS)

    assert ["`pulumi up --refresh`" in text for text in warnings] == [True] * is_warned


def test_a_missing_server_without_a_deletion_resource_gets_a_refresh_warning(
    cloud: Client, warnings: list[str]
) -> None:
    _delete_node(new_server(cloud, NAME).id, has_deletion=False)
    _delete_node(404)
    assert warnings == []

    _delete_node(404, has_deletion=False)
    assert "`pulumi refresh --target '**hcloud:index/**'`" in warnings[0]


def test_new_servers_that_depend_on_deleted_objects_cause_one_warning(
    cloud: Client, warnings: list[str]
) -> None:
    network = new_network(cloud, "10.0.1.0/24")
    firewall = cloud.firewalls.create("demo-worker").firewall
    group = cloud.placement_groups.create(NAME, "spread").placement_group
    props = {
        **PROPS,
        "uses_subnet": f"{network.id}-10.0.1.0/24",
        "uses_group": {NAME: str(group.id)},
        "uses_others": [[firewall.id]],
    }
    DictLifeCycle(DeletionLifeCycle()).check({}, props)
    firewall.delete()
    group.delete()
    wait_for_actions(network.delete_subnet(network.subnets[0]))
    life_cycle = DictLifeCycle(DeletionLifeCycle())
    life_cycle.check(props, props)
    life_cycle.check({}, {**props, "uses_subnet": "999-10.0.1.0/24"})
    assert warnings == []

    life_cycle.check({}, props)
    life_cycle.check({}, {**props, "name": "demo-worker-2"})

    (warning,) = warnings
    assert f"10.0.1.0/24, the placement group {group.id}, the firewall {firewall.id}," in warning
    assert "`pulumi up --refresh`" in warning


def test_another_clusters_server_with_the_same_name_and_network_is_kept(cloud: Client) -> None:
    network = new_network(cloud, "10.0.1.0/24")
    new_server(cloud, NAME, labels={**LABELS, naming.LABEL_UID: "theirs"}, networks=[network])

    assert _delete_and_list(cloud, uses_subnet=f"{network.id}-10.0.1.0/24") == [NAME]


def test_a_users_empty_placement_group_is_not_taken_for_a_renamed_one(cloud: Client) -> None:
    cloud.placement_groups.create("databases", "spread")

    _delete_and_list(cloud, kind="placement group")

    assert [group.name for group in cloud.placement_groups.get_all()] == ["databases"]


@pytest.mark.parametrize(
    ("labels", "remaining"),
    [
        pytest.param(OLD_LABELS, [], id="of an older release"),
        pytest.param({}, [NAME], id="of a user"),
        pytest.param({**LABELS, naming.LABEL_UID: "theirs"}, [NAME], id="of another cluster"),
    ],
)
def test_a_placement_group_with_the_same_name_is_deleted_only_if_it_is_ours(
    cloud, labels, remaining
):
    cloud.placement_groups.create(NAME, "spread", labels)

    _delete_and_list(cloud, kind="placement group")

    assert [group.name for group in cloud.placement_groups.get_all()] == remaining
