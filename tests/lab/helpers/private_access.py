"""Connects and cuts the lab's VPN, and shows which ways lead into a cluster."""

import re
from urllib.parse import urlsplit

from lab import vpn
from tests.lab.helpers.api_addresses import api_contexts
from tests.lab.helpers.rotation import refresh_credentials
from tests.lab.helpers.stacks import Stack
from tests.lab.helpers.workflows import on_runner

_NOWHERE = "nowhere"


def connect(stack: Stack) -> None:
    vpn.connect(stack.lab, stack.name)


def cut_vpn(stack: Stack) -> None:
    """Lead the VPN into an empty network. Without a proxy, requests would leave the lab."""
    if not stack.cloud.networks.get_by_name(_NOWHERE):
        stack.cloud.networks.create(_NOWHERE, "10.0.0.0/16")
    vpn.connect(stack.lab, _NOWHERE)


def open_api_ports(stack: Stack) -> set[str]:
    """Return the ports of both APIs that any firewall opens on the cluster's servers."""
    servers = stack.cloud.servers.get_all(label_selector=f"cluster={stack.name}")
    ids = {link.firewall.id for server in servers for link in server.public_net.firewalls}
    rules = [*stack.cloud.firewalls.get_by_id(id_).rules for id_ in ids]
    return {rule.port for rule in rules} & {"6443", "50000"}


def assert_private(stack: Stack) -> None:
    assert open_api_ports(stack) == set()
    hosts = {urlsplit(url).hostname for url in api_contexts(stack).values()}
    assert all(host.startswith("10.") for host in hosts), hosts
    assert "127." not in stack.outputs()["talosconfig"]
    refresh_credentials(stack)


def take_way_back(stack: Stack, advice: str) -> None:
    """Run the printed commands, on a machine whose public address can be looked up."""
    commands = re.findall(r"`(pulumi [^`]+)`", " ".join(advice.split()))
    assert len(commands) == 3, advice
    for command in commands:
        process = on_runner(stack, command)
        assert process.returncode == 0, process.stdout
    assert open_api_ports(stack) == {"6443", "50000"}
    refresh_credentials(stack)
