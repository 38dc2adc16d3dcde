"""What `api.access: private` declares, in each form of a program."""

import pytest

import oxide_components as oxide
from oxide_components import testing
from oxide_components.cluster.identity import admin_address
from oxide_components.components.assembly import foundation
from tests.support.composed_cluster import compose


def _cluster(**arguments):
    oxide.Cluster("c", cluster_name="c", workers=1, api={"access": "private"}, **arguments)


PROGRAMS = {
    "detected address": _cluster,
    "current address": lambda: _cluster(admin_cidrs=["current", "203.0.113.7"]),
    "hostname": lambda: _cluster(api_hostname="api.example.com"),
    "argument": lambda: compose(plane={"api_access": "private"}),
    "nested argument": lambda: compose(plane={"api": {"access": "private"}}),
}


@pytest.mark.parametrize("program", PROGRAMS.values(), ids=PROGRAMS)
def test_only_private_addresses_lead_to_the_apis(program, monkeypatch):
    for module, name in ((foundation, "current_cidr"), (admin_address, "stranger_address")):
        monkeypatch.setattr(module, name, pytest.fail)

    run = testing.run(program)

    firewalls = run.of_type("hcloud:index/firewall:Firewall")
    of_control_planes, of_workers = sorted(firewalls, key=lambda firewall: firewall.name)
    assert [rule["sourceIps"] for rule in of_control_planes.inputs["rules"]] == [["192.0.2.0/32"]]
    assert [rule.get("port") for rule in of_workers.inputs["rules"]] == ["80", "443", None]
    assert not run.of_type("oxide:index:ClusterIdentity")[0].inputs["detect_admin_cidrs"]
    (kubeconfig,) = run.of_type("talos:cluster/kubeconfig:Kubeconfig")
    assert kubeconfig.inputs["endpoint"] == "10.0.0.11"
    (closing,) = run.of_type("oxide:index:AccessClosing")
    assert "server: https://10.0.0.11:6443" in str(closing.inputs["kubeconfig"])
    assert "example.com" not in str(closing.inputs["kubeconfig"])
    servers = run.of_type("hcloud:index/server:Server")
    assert all(server.inputs["publicNets"][0]["ipv4Enabled"] for server in servers)
    assert run.warnings == []


def test_the_switch_changes_no_machine_config():
    def configs(access):
        run = testing.run(lambda: compose(plane={"api_access": access, "count": 3}))
        servers = run.of_type("hcloud:index/server:Server")
        return {server.name: server.inputs["userData"] for server in servers}

    assert configs("private") == configs("public")
