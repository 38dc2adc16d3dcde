"""
Servers and placement groups are deleted by their `Deletion`, which accepts that they are gone.
"""

from collections.abc import Iterator
from typing import Any

import pytest
from hcloud import Client

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.account import Account
from oxide_components.errors import OxideError
from oxide_components.facts import naming
from oxide_components.hetzner import deletion
from oxide_components.hetzner.deletion import DeletionLifeCycle
from oxide_components.rollout import node
from tests.by_text import ByText, this_run
from tests.lab.hetzner_support import client, finish, new_network, new_server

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
LIFE_CYCLE = ByText(DeletionLifeCycle())


@pytest.fixture
def cloud() -> Iterator[Client]:
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        this_run().account = Account(token=TOKEN, endpoint=f"{root}/v1")
        yield client(root)


@pytest.fixture
def warnings(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    found: list[str] = []
    monkeypatch.setattr(deletion, "log_warning", lambda _urn, text: found.append(text))
    monkeypatch.setattr(node, "log_warning", lambda _urn, text: found.append(text))
    return found


def _left(cloud: Client, **changes: Any) -> list[str]:
    """Delete the resource, and return the names of the remaining servers."""
    LIFE_CYCLE.delete(NAME, {**PROPS, **changes})
    return [one.name for one in cloud.servers.get_all() if one.status != "deleting"]


def _record(server_id: int, *, has_deletion: bool = True) -> None:
    """Delete the `Node`, which the engine does before it deletes the server."""
    recorded = {"cluster_name": "demo", "node_name": NAME, "server_id": str(server_id)}
    ByText(node.NodeLifeCycle()).delete(NAME, {**recorded, "has_deletion": has_deletion})


def test_the_recorded_id_counts_and_a_server_that_is_gone_is_no_error(cloud: Client) -> None:
    _record(new_server(cloud, "renamed", labels={}).id)
    new_server(cloud, NAME, labels={"cluster": "other"})

    assert _left(cloud) == [NAME]
    assert _left(cloud) == [NAME]


def test_a_server_whose_node_was_never_recorded_is_found_by_its_labels(cloud: Client) -> None:
    new_server(cloud, "copy", labels=LABELS)
    new_server(cloud, NAME, labels=LABELS)
    new_server(cloud, "demo-worker-2", labels={**LABELS, "index": "2"})

    assert _left(cloud) == ["copy", "demo-worker-2"]


@pytest.mark.parametrize("labels", [{}, OLD_LABELS, {**LABELS, naming.LABEL_STACK: "oxide.other"}])
def test_a_server_that_only_has_the_name_is_kept(
    cloud: Client, warnings: list[str], labels: dict[str, str]
) -> None:
    server = new_server(cloud, NAME, labels=labels)

    assert _left(cloud) == [NAME]
    assert f"`hcloud server delete {server.id}`" in warnings[0]


def test_a_server_of_an_older_release_is_recognized_by_its_network(cloud: Client) -> None:
    network = new_network(cloud, "10.0.1.0/24")
    new_server(cloud, NAME, labels=OLD_LABELS, networks=[network])

    assert _left(cloud, uses_subnet=f"{network.id}-10.0.1.0/24") == []


def test_a_server_that_the_program_still_declares_is_kept(cloud: Client) -> None:
    _record(new_server(cloud, NAME, labels=LABELS).id)
    LIFE_CYCLE.check({}, {**PROPS, "urn": "a new name"})

    assert _left(cloud) == [NAME]


def test_a_deletion_that_hetzner_refuses_fails(cloud: Client) -> None:
    finish(new_server(cloud, NAME, labels=LABELS).change_protection(delete=True, rebuild=True))

    with pytest.raises(OxideError, match=f"server {NAME} cannot be deleted.*protected"):
        _left(cloud)


@pytest.mark.parametrize("is_renamed", [False, True])
def test_a_placement_group_is_deleted_once(cloud: Client, is_renamed: bool) -> None:
    labels = naming.labels("demo", pool="worker")
    name = "renamed" if is_renamed else NAME
    group = cloud.placement_groups.create(name, "spread", labels).placement_group
    cloud.placement_groups.create("demo-worker-2", "spread", labels)
    if is_renamed:
        _left(cloud, uses_group={NAME: str(group.id)})
    for _ in range(2):
        _left(cloud, kind="placement group", labels=labels)

    assert [one.name for one in cloud.placement_groups.get_all()] == ["demo-worker-2"]


@pytest.mark.parametrize(
    ("options", "is_warned"),
    [
        (["--replace", "**Server::cluster-worker-1"], True),
        (["--replace", "**Server::cluster-worker-1", "--refresh"], False),
        (["--replace", "**Server::cluster-worker-1", "--refresh=true"], False),
        (["--replace", "**Server::cluster-worker-2"], False),
        ([], False),
    ],
)
@pytest.mark.usefixtures("cloud")
def test_the_replacement_of_a_server_that_is_gone_names_the_refresh(
    warnings: list[str], monkeypatch: pytest.MonkeyPatch, options: list[str], is_warned: bool
) -> None:
    monkeypatch.setattr(deletion, "engine_command", lambda: ["pulumi", "up", *options])
    LIFE_CYCLE.check(PROPS, PROPS)

    assert ["`pulumi up --refresh`" in text for text in warnings] == [True] * is_warned


def test_a_state_without_deletions_is_told_the_refresh_that_it_needs(
    cloud: Client, warnings: list[str]
) -> None:
    _record(new_server(cloud, NAME).id, has_deletion=False)
    _record(404)
    assert warnings == []

    _record(404, has_deletion=False)
    assert "`pulumi refresh --target '**hcloud:index/**'`" in warnings[0]
