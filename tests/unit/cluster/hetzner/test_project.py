"""The deletion of a server uses few of the project's hourly requests."""

from hcloud.images import Image
from hcloud.locations import Location
from hcloud.server_types import ServerType

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from oxide_components.cluster.hetzner.project import remove_server
from tests.support.hetzner_steps import client


def test_a_slow_deletion_is_polled_with_growing_pauses() -> None:
    with running(Settings(token=TOKEN, action_seconds=1.5, requests_per_hour=0)) as url:
        hetzner = client(url)
        created = hetzner.servers.create(
            "one", ServerType("cx33"), Image(name="debian-13"), location=Location("nbg1")
        )
        for action in (created.action, *created.next_actions):
            action.wait_until_finished()
        send_request("DELETE", f"{url}/_lab/requests")

        remove_server(created.server)

        assert send_request("GET", f"{url}/_lab/requests")[1]["requests"]["GET /actions/{id}"] <= 2
        assert hetzner.servers.get_all() == []
