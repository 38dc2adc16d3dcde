"""The Hetzner emulator: firewalls that a label selector applies."""

import socket

from hcloud import Client
from hcloud.firewalls import FirewallResource, FirewallResourceLabelSelector, FirewallRule

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from tests.support.hetzner_steps import api_error_code, client, new_server, wait_for_actions

pytest_plugins = ["tests.support.hetzner_fixtures"]

WORKERS = [
    FirewallResource("label_selector", label_selector=FirewallResourceLabelSelector("role=worker"))
]


def test_a_sixth_firewall_is_accepted_but_not_applied(cloud: Client) -> None:
    *five, sixth = (cloud.firewalls.create(name, resources=WORKERS).firewall for name in "abcdef")
    server = new_server(cloud, "a")
    sixth.reload()

    assert [applied.firewall.id for applied in server.public_net.firewalls] == [
        firewall.id for firewall in five
    ]
    assert not sixth.applied_to[0].applied_to_resources


def test_a_firewall_is_in_use_until_its_removal_has_finished() -> None:
    with running(Settings(token=TOKEN, action_seconds=600)) as root:
        firewall = client(root).firewalls.create("a", resources=WORKERS).firewall
        firewall.remove_from_resources(WORKERS)

        assert api_error_code(firewall.delete) == "resource_in_use"
        assert (
            api_error_code(firewall.remove_from_resources, WORKERS) == "firewall_resource_not_found"
        )


def test_a_firewall_filters_the_ssh_of_the_rescue_system() -> None:
    with socket.create_server(("127.0.0.1", 0)) as reserved:
        port = reserved.getsockname()[1]
        with running(Settings(token=TOKEN, action_seconds=0, rescue_port=port)) as root:
            server = new_server(client(root), "builder")
            wait_for_actions(server.enable_rescue().action, server.reset())

            def greeting() -> bytes:
                with socket.create_connection((server.public_net.ipv4.ip, port)) as connection:
                    return connection.recv(3)

            firewall = client(root).firewalls.create("a", resources=WORKERS).firewall
            assert greeting() == b""
            wait_for_actions(
                *firewall.set_rules([FirewallRule("in", "tcp", ["127.0.0.0/8"], "20-22")])
            )
            assert greeting() == b"SSH"
