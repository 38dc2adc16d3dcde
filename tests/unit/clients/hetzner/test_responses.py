"""A field that Hetzner removes from its API never reads as "not in use" or "not protected"."""

import pytest
from hcloud import APIException

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from oxide_components.clients.hetzner.client import hetzner_client, is_permanent
from oxide_components.cluster.hetzner.deletion_refusals import used_by_others
from oxide_components.cluster.hetzner.project import Project
from tests.support.hetzner_steps import client, new_server, wait_for_actions


@pytest.fixture
def root():
    with running(Settings(token=TOKEN, action_seconds=0)) as url:
        yield url


@pytest.fixture
def project(root):
    cloud = client(root)
    server = new_server(cloud, "shop")
    wait_for_actions(cloud.volumes.create(10, "attached", server=server).action)
    wait_for_actions(cloud.volumes.create(10, "detached", location=server.location).action)
    cloud.firewalls.create("wall")
    cloud.placement_groups.create("group", "spread")
    return Project("demo", hetzner_client(TOKEN, f"{root}/v1", timeout=5))


def _omit(root, path, *fields):
    for field in fields:
        fault = {"kind": "omitted_field", "path": path, "field": field}
        assert send_request("POST", f"{root}/_lab/faults", fault)[0] < 300


@pytest.mark.parametrize("fields", [("server",), ("assignee",), ("server", "assignee")])
def test_an_attached_volume_is_seen_as_attached(root, project, fields):
    _omit(root, "^/volumes", *fields)
    attached, detached = project.all("volume")

    (refusal,) = used_by_others([("volume", attached), ("volume", detached)], project.all("server"))

    assert refusal.startswith("volume attached: still in use by shop")
    assert project.client.volumes.get_by_id(attached.id).server.name == "shop"
    assert project.client.volumes.get_by_id(detached.id).server is None


@pytest.mark.parametrize(
    ("kind", "field"),
    [
        ("primary_ips", "assignee_id"),
        ("placement_groups", "servers"),
        ("firewalls", "applied_to"),
        ("servers", "protection"),
        ("volumes", "protection"),
    ],
)
def test_oxide_stops_without_a_field_that_guards_a_deletion(root, project, kind, field):
    _omit(root, f"^/{kind}", field)

    with pytest.raises(APIException, match=f"no longer reports the field `{field}`") as raised:
        getattr(project.client, kind).get_all()

    assert is_permanent(raised.value)


def test_oxide_stops_if_no_field_shows_who_uses_a_volume(root, project):
    _omit(root, "", "server", "assignee")
    _omit(root, "^/servers", "volumes")

    with pytest.raises(APIException, match="`volumes` of server shop"):
        project.client.volumes.get_all()
