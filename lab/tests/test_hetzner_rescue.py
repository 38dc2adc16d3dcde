"""Emulators that tests run side by side have the same public IP addresses."""

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from tests.support.hetzner_steps import client, new_server, wait_for_actions


def _boot_rescue_system(url):
    server = new_server(client(url), "builder", labels={})
    wait_for_actions(server.enable_rescue().action)
    wait_for_actions(server.reset())
    server.reload()
    assert not server.rescue_enabled
    return server.public_net.ipv4.ip


def test_two_emulators_run_a_rescue_system_at_the_same_address():
    settings = Settings(token=TOKEN, action_seconds=0)
    with running(settings) as first, running(settings) as second:
        assert _boot_rescue_system(first) == _boot_rescue_system(second)
