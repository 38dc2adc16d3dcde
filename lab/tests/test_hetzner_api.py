"""The Hetzner emulator as the official Python client sees it: servers and what they need."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from hcloud import Client
from hcloud.firewalls import FirewallRule
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.locations import Location
from hcloud.server_types import ServerType
from hcloud.servers import BoundServer, ServerCreatePublicNetwork
from hcloud.ssh_keys import SSHKey

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from tests.support.hetzner_steps import (
    api_error_code,
    client,
    new_network,
    new_server,
    talos,
    wait_for_actions,
)

pytest_plugins = ["tests.support.hetzner_fixtures"]

PUBLIC_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB lab"


def test_cluster_resources_are_created_and_deleted_without_leftovers(
    cloud: Client, root: str
) -> None:
    network = new_network(cloud, "10.0.0.0/24", "10.0.1.0/24")
    rule = FirewallRule("in", "tcp", ["192.0.2.0/24"], port="50000", description="Talos API")
    firewall = cloud.firewalls.create("cp", [rule]).firewall
    group = cloud.placement_groups.create("cp", "spread").placement_group
    ip = cloud.primary_ips.create("ipv4", "cp-1", Location("nbg1")).primary_ip
    server = new_server(
        cloud,
        "lab-cp-1",
        firewalls=[firewall],
        placement_group=group,
        public_net=ServerCreatePublicNetwork(ipv4=ip, enable_ipv6=False),
        user_data="#secret",
    )
    wait_for_actions(server.attach_to_network(network, ip="10.0.0.11"))
    server.reload()

    assert server.id == 1001
    assert server.status == "running"
    assert server.public_net.ipv4.ip == ip.ip == "127.16.1.1"
    assert server.public_net.ipv6 is None
    assert [net.ip for net in server.private_net] == ["10.0.0.11"]
    assert server.placement_group.id == group.id
    assert cloud.firewalls.get_by_id(firewall.id).applied_to[0].server.id == server.id
    assert cloud.networks.get_by_id(network.id).servers[0].id == server.id
    assert api_error_code(firewall.delete) == "resource_in_use"
    assert api_error_code(group.delete) == "resource_in_use"
    assert api_error_code(ip.delete) == "must_be_unassigned"
    assert api_error_code(network.delete_subnet, network.subnets[0]) == "service_error"

    wait_for_actions(server.delete())
    for leftover in (firewall, group, ip, network):
        leftover.delete()
    counts = send_request("GET", f"{root}/_lab/state")[1]["counts"]
    counts.pop("images")
    assert not any(counts.values()), counts


def test_thirty_servers_are_listed_in_pages_and_by_label(cloud: Client, root: str) -> None:
    for number in range(30):
        labels = {"index": str(number), "odd": "yes"} if number % 2 else {"index": str(number)}
        cloud.servers.create(
            f"w-{number}", ServerType("cx23"), talos(cloud), labels=labels, start_after_create=False
        )
    assert len(cloud.servers.get_all()) == 30
    page = cloud.servers.get_list(page=2, per_page=20)
    assert [s.name for s in page.servers] == [f"w-{number}" for number in range(20, 30)]
    assert (page.meta.pagination.last_page, page.meta.pagination.next_page) == (2, None)
    assert len(cloud.servers.get_all(label_selector="odd=yes,index in (1,2,3)")) == 2
    assert cloud.servers.get_by_name("w-7").labels["index"] == "7"
    status, body, headers = send_request("GET", f"{root}/v1/servers?per_page=10&sort=name:desc")
    assert status == 200
    assert body["servers"][0]["name"] == "w-9"
    assert 'rel="next"' in headers["Link"]
    assert send_request("GET", f"{root}/v1/servers?label_selector=a=b=c")[0] == 422


def test_concurrent_creations_get_distinct_ids_and_addresses(cloud: Client) -> None:
    network = new_network(cloud, "10.0.0.0/24")
    image = talos(cloud)

    def create(number: int) -> BoundServer:
        created = cloud.servers.create(
            f"w-{number}", ServerType("cx23"), image, networks=[network], location=Location("fsn1")
        )
        wait_for_actions(created.action, *created.next_actions)
        return cloud.servers.get_by_id(created.server.id)

    with ThreadPoolExecutor(20) as pool:
        servers = list(pool.map(create, range(40)))
    assert len({server.id for server in servers}) == 40
    assert len({server.public_net.ipv4.ip for server in servers}) == 40
    private = {server.private_net[0].ip for server in servers}
    assert private == {f"10.0.0.{host}" for host in range(2, 42)}


@pytest.mark.parametrize(
    ("fields", "code", "status", "field"),
    [
        ({"name": "bad_name"}, "invalid_input", 422, "name"),
        ({"name": None}, "invalid_input", 422, "name"),
        ({"labels": {"-x": "1"}}, "invalid_input", 422, "labels"),
        ({"user_data": "x" * 32769}, "invalid_input", 422, "user_data"),
        ({"server_type": "cx22"}, "invalid_input", 422, "server_type"),
        ({"server_type": "cx99"}, "invalid_input", 422, "server_type"),
        ({"server_type": "cax11"}, "invalid_input", 422, "image"),
        ({"server_type": "cpx11"}, "resource_unavailable", 412, None),
        ({"location": "ash"}, "invalid_input", 422, None),
        ({"datacenter": "nbg1-dc3"}, "invalid_input", 422, "datacenter"),
        ({"image": "ubuntu-4.10"}, "invalid_input", 422, "image"),
        ({"networks": [7]}, "not_found", 404, None),
        ({"public_net": {"enable_ipv4": False, "enable_ipv6": False}}, "invalid_input", 422, None),
        ({"name": "taken"}, "uniqueness_error", 409, "name"),
    ],
)
def test_a_bad_server_is_rejected_with_the_documented_error_and_leaves_nothing(
    cloud: Client, root: str, fields: dict[str, Any], code: str, status: int, field: str | None
) -> None:
    new_server(cloud, "taken")
    good = {"name": "a", "server_type": "cx33", "image": talos(cloud).id, "location": "nbg1"}
    actual_status, body, _ = send_request("POST", f"{root}/v1/servers", {**good, **fields})
    assert (actual_status, body["error"]["code"]) == (status, code)
    if field:
        assert field in [entry["name"] for entry in body["error"]["details"]["fields"]]
    assert len(cloud.servers.get_all()) == 1
    assert len(cloud.primary_ips.get_all()) == 2


def test_user_data_is_never_shown(cloud: Client, root: str) -> None:
    server = new_server(cloud, "a", user_data="zebra-stripes")
    for path in (f"servers/{server.id}", "servers", f"servers/{server.id}/actions"):
        assert "zebra" not in str(send_request("GET", f"{root}/v1/{path}")[1])
    assert "zebra" not in str(send_request("GET", f"{root}/_lab/state")[1])


def test_a_placement_group_takes_ten_servers(cloud: Client) -> None:
    group = cloud.placement_groups.create("g", "spread").placement_group
    for number in range(10):
        cloud.servers.create(f"w-{number}", ServerType("cx23"), talos(cloud), placement_group=group)
    error_code = api_error_code(
        cloud.servers.create, "w-10", ServerType("cx23"), talos(cloud), placement_group=group
    )
    assert error_code == "placement_group_member_limit_reached"


def test_firewalls_and_placement_groups_have_their_limits(cloud: Client) -> None:
    def rules(number: int, ranges: int) -> list[FirewallRule]:
        sources = [f"192.0.2.{host}/32" for host in range(ranges)]
        return [FirewallRule("in", "tcp", sources, port=str(port + 1)) for port in range(number)]

    assert api_error_code(cloud.firewalls.create, "x", rules(6, 84)) == "invalid_input"
    first = cloud.firewalls.create("f-0", rules(5, 100)).firewall
    assert api_error_code(first.set_rules, rules(26, 20)) == "invalid_input"
    for number in range(1, 50):
        cloud.firewalls.create(f"f-{number}")
    assert api_error_code(cloud.firewalls.create, "f-50") == "resource_limit_exceeded"
    for number in range(50):
        cloud.placement_groups.create(f"g-{number}", "spread")
    assert (
        api_error_code(cloud.placement_groups.create, "g-50", "spread") == "resource_limit_exceeded"
    )


def test_a_rule_may_be_for_any_port(cloud: Client) -> None:
    rule = FirewallRule("in", "tcp", ["0.0.0.0/0"], port="any")
    firewall = cloud.firewalls.create("all", [rule]).firewall
    assert cloud.firewalls.get_by_id(firewall.id).rules[0].port == "any"


def test_invalid_power_type_and_protection_changes_are_rejected(slow_cloud: Client) -> None:
    cloud = slow_cloud
    server = new_server(cloud, "a")
    assert api_error_code(server.change_type, ServerType("cx43"), True) == "server_not_stopped"
    running = server.power_off()
    assert api_error_code(server.power_on) == "locked"
    assert api_error_code(server.delete) == "locked"
    wait_for_actions(running)
    assert cloud.servers.get_by_id(server.id).status == "off"
    # A smaller disk, a different architecture, and the current type.
    for name in ("cx23", "cax31", "cx33"):
        assert api_error_code(server.change_type, ServerType(name), False) == "invalid_server_type"
    wait_for_actions(server.change_type(ServerType("cx43"), upgrade_disk=False))
    server.reload()
    assert (server.status, server.server_type.name) == ("running", "cx43")
    assert api_error_code(server.change_protection, delete=True, rebuild=False) == "invalid_input"
    wait_for_actions(server.change_protection(delete=True, rebuild=True))
    assert api_error_code(server.delete) == "protected"
    assert api_error_code(server.rebuild, talos(cloud)) == "protected"


def test_disabling_backups_or_deleting_the_server_deletes_its_backups(cloud: Client) -> None:
    def backups() -> int:
        return len(cloud.images.get_all(type=["backup"]))

    server = new_server(cloud, "a")
    assert api_error_code(server.create_image, type="backup") == "service_error"
    for end in (server.disable_backup, server.delete):
        wait_for_actions(server.enable_backup())
        assert cloud.servers.get_by_id(server.id).backup_window
        wait_for_actions(server.create_image(type="backup").action)
        assert backups() == 1
        wait_for_actions(end())
        assert backups() == 0


def test_the_image_of_a_server_matches_the_images_endpoint(cloud: Client, root: str) -> None:
    snapshot = new_server(cloud, "helper").create_image("made", "snapshot")
    wait_for_actions(snapshot.action)
    server = new_server(cloud, "a", image=snapshot.image)

    image = send_request("GET", f"{root}/v1/servers/{server.id}")[1]["server"]["image"]
    assert image == send_request("GET", f"{root}/v1/images/{snapshot.image.id}")[1]["image"]


def test_a_protected_resource_cannot_be_deleted(cloud: Client) -> None:
    network = new_network(cloud, "10.0.0.0/24")
    balancer = cloud.load_balancers.create(
        "lb", LoadBalancerType("lb11"), location=Location("nbg1"), network=network
    )
    wait_for_actions(balancer.action)
    volume = cloud.volumes.create(10, "data", location=Location("nbg1"))
    wait_for_actions(volume.action)
    for resource in (balancer.load_balancer, volume.volume, talos(cloud), network):
        wait_for_actions(resource.change_protection(delete=True))
        assert api_error_code(resource.delete) == "protected"
        wait_for_actions(resource.change_protection(delete=False))
        resource.delete()


def test_projects_are_isolated_by_token() -> None:
    settings = Settings(token=TOKEN, other_token="o" * 64, action_seconds=0.01)
    with running(settings) as root:
        cloud = client(root)
        other = Client("o" * 64, api_endpoint=f"{root}/v1", poll_interval=0.01)
        server = new_server(cloud, "a")
        network = new_network(cloud, "10.0.0.0/24")
        assert (
            other.servers.get_all() == other.networks.get_all() == other.primary_ips.get_all() == []
        )
        assert other.images.get_all(type=["snapshot"]) == []
        assert api_error_code(other.servers.get_by_id, server.id) == "not_found"
        assert api_error_code(other.networks.delete, network) == "not_found"
        image = other.images.get_by_name_and_architecture("debian-13", "x86")
        twin = new_server(other, "a", image=image)
        assert (twin.id, twin.public_net.ipv4.ip) != (server.id, server.public_net.ipv4.ip)
        assert [listed.id for listed in cloud.servers.get_all()] == [server.id]
        status, body, _ = send_request("GET", f"{root}/v1/servers", token="x" * 64)
        assert (status, body["error"]["code"]) == (401, "unauthorized")


def test_the_catalog_marks_deprecated_and_unavailable_server_types(cloud: Client) -> None:
    types = {kind.name: kind for kind in cloud.server_types.get_all()}
    cx22 = types["cx22"].locations[0]
    assert cx22.deprecation.unavailable_after.year == 2025
    assert {location.location.name: location.available for location in types["cpx11"].locations} == {
        "fsn1": False, "nbg1": False, "hel1": False, "ash": True, "hil": True, "sin": True,
    }  # fmt: skip
    assert [location.deprecation for location in types["cx33"].locations] == [None] * 3
    assert types["cax11"].architecture == "arm"
    assert {location.network_zone for location in cloud.locations.get_all()} == {
        "eu-central", "us-east", "us-west", "ap-southeast",
    }  # fmt: skip
    assert [kind.name for kind in cloud.load_balancer_types.get_all()] == ["lb11", "lb21", "lb31"]
    with pytest.warns(DeprecationWarning, match="datacenters"):
        assert api_error_code(cloud.datacenters.get_all) == "deprecated_api_endpoint"


def test_volumes_keys_and_reverse_dns_are_kept(cloud: Client) -> None:
    key = cloud.ssh_keys.create("me", PUBLIC_KEY)
    assert api_error_code(cloud.ssh_keys.create, "again", PUBLIC_KEY) == "uniqueness_error"
    server = new_server(cloud, "a", ssh_keys=[SSHKey(id=key.id)])
    volume = cloud.volumes.create(10, "data", server=server).volume
    assert api_error_code(volume.delete) == "service_error"
    wait_for_actions(volume.detach())
    volume.delete()
    wait_for_actions(server.change_dns_ptr(server.public_net.ipv4.ip, "a.example.com"))
    assert cloud.servers.get_by_id(server.id).public_net.ipv4.dns_ptr == "a.example.com"
