"""The switch to private access against Hetzner's emulator. The nodes' answers are faked."""

import time
from dataclasses import replace

import pytest
from hcloud.firewalls import FirewallResource, FirewallRule
from hcloud.networks import NetworkSubnet

from lab.hetzner.testing import TOKEN
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import credentials
from oxide_components.cluster.hetzner import outside_firewalls
from oxide_components.cluster.hetzner.interim_firewall import add_interim_firewall
from oxide_components.cluster.hetzner.project import Project, endpoint_of
from oxide_components.cluster.hetzner.temporary_access import TemporaryFirewalls
from oxide_components.cluster.identity import access_switch
from oxide_components.cluster.identity.props import IdentityProps
from oxide_components.cluster.nodes.connection import with_current_access
from oxide_components.common.facts import naming
from oxide_components.common.facts.firewall_rules import (
    FOR_ADMINISTRATORS,
    FOR_CURRENT,
    PLACEHOLDER,
)
from oxide_components.common.facts.nodes import with_access
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError
from oxide_components.provider import access_closing
from oxide_components.provider.access_closing import AccessClosingLifeCycle, AccessClosingProps
from oxide_components.provider.identity.cluster_identity import ClusterIdentityLifeCycle
from oxide_components.provider.nodes.roster_access import close_expired_access
from tests.support.certificates import kubeconfig
from tests.support.fakes.pulumi.dict_life_cycle import with_placeholders
from tests.support.hetzner_steps import client, new_network, new_server, wait_for_actions

pytest_plugins = ["tests.support.hetzner_fixtures"]

ADMINS = FirewallRule("in", "tcp", ["203.0.113.7/32"], "6443", description=f"A{FOR_ADMINISTRATORS}")
CURRENT = FirewallRule("in", "tcp", ["198.51.100.9/32"], "50000", description=f"B{FOR_CURRENT}")
WEB = FirewallRule("in", "tcp", ["0.0.0.0/0"], "443", description="web")


class Cluster:
    """One public control plane, and its firewall."""

    def __init__(self, root, network, name, address):
        self.cloud = client(root)
        self.run = Run(account=Account(token=TOKEN, endpoint=f"{root}/v1"), is_update=True)
        self.project = Project(name, self.cloud, f"uid-{name}")
        labels = naming.labels(name, role="control-plane") | {naming.LABEL_UID: f"uid-{name}"}
        server = new_server(self.cloud, f"{name}-cp-1", labels=labels)
        wait_for_actions(server.attach_to_network(network, ip=address))
        self.server = self.cloud.servers.get_by_id(server.id)
        self.endpoint = endpoint_of(self.server)
        resources = [FirewallResource("server", server)]
        rules = [ADMINS, CURRENT, WEB]
        self.firewall = self.cloud.firewalls.create(name, rules, labels, resources).firewall
        values = with_placeholders(IdentityProps, {"cluster_name": name, "uid": f"uid-{name}"})
        self.public = IdentityProps(**values, run=self.run, urn="urn:pulumi:s::p::t::identity")
        self.private = replace(self.public, has_private_access=True)
        self.closing = AccessClosingProps(
            cluster_name=name,
            control_planes=with_access([self.endpoint], is_private=True),
            kubeconfig=kubeconfig(300, address),
            run=self.run,
            urn=self.public.urn,
        )

    def begin_switch(self):
        ClusterIdentityLifeCycle().update(self.public, self.private)
        wait_for_actions(*self.firewall.set_rules([WEB]))

    def open_ports(self):
        links = self.cloud.servers.get_by_id(self.server.id).public_net.firewalls
        rules = [*self.cloud.firewalls.get_by_id(link.firewall.id).rules for link in links]
        return sorted((rule.port, *rule.source_ips) for rule in rules)


OPEN = [("443", "0.0.0.0/0"), ("50000", "198.51.100.9/32"), ("6443", "203.0.113.7/32")]
CLOSED = OPEN[:1]


@pytest.fixture
def network(cloud):
    return new_network(cloud, "10.0.0.0/24")


@pytest.fixture
def demo(root, network):
    return Cluster(root, network, "demo", "10.0.0.11")


@pytest.fixture
def silence(monkeypatch):
    """The reasons for which the APIs do not answer at the end of the switch."""
    reasons = {"kubernetes": None, "talos": ""}
    monkeypatch.setattr(KubernetesApi, "not_ready_reason", lambda *_: reasons["kubernetes"])
    monkeypatch.setattr(access_closing, "answering", lambda *_: ([], reasons["talos"]))
    monkeypatch.setattr("shutil.which", lambda name: name)
    monkeypatch.setattr(access_closing, "ANSWER_TIMEOUT", 0)
    return reasons


def _answer(monkeypatch, names_by_port):
    def names(url):
        return names_by_port.get(url.rpartition(":")[2], set())

    monkeypatch.setattr(access_switch, "certificate_names", names)


def test_both_ports_must_answer_as_this_server(demo, monkeypatch):
    own = {demo.endpoint.public_address, "10.0.0.11"}

    def refusal(names_by_port):
        _answer(monkeypatch, names_by_port)
        return access_switch.closing_refusal(demo.public, demo.private)

    assert refusal({"6443": own, "50000": own}) is None
    assert "demo-cp-1 does not answer at 10.0.0.11:50000" in refusal({"6443": own})
    namesake = {"192.0.2.99", "10.0.0.11"}
    assert "10.0.0.11:6443 is not demo-cp-1" in refusal({"6443": namesake, "50000": own})
    wait_for_actions(demo.server.power_off())
    assert "no control plane is running" in refusal({"6443": own, "50000": own})


def test_a_private_cluster_is_asked_again_only_after_a_targeted_way_back(demo, monkeypatch):
    _answer(monkeypatch, {})
    assert "does not answer" in access_switch.closing_refusal(demo.private, demo.private)
    demo.begin_switch()
    assert access_switch.closing_refusal(demo.private, demo.private) is None


def test_a_new_cluster_needs_a_network_with_a_way_in(demo, network, cloud, monkeypatch):
    for name in ("HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
    empty = cloud.networks.create("empty", "10.0.0.0/16")
    wait_for_actions(empty.add_subnet(NetworkSubnet("10.0.9.0/24", "cloud", "eu-central")))
    new = replace(demo.private, cluster_name="new", fixed_addresses={"new-cp-1": "10.0.0.11"})

    def refusal(network_id):
        return access_switch.closing_refusal(None, replace(new, network_id=network_id))

    assert "Oxide would create the network" in refusal(0)
    assert "has no server or vSwitch" in refusal(empty.id)
    assert refusal(network.id) is None
    monkeypatch.setenv("https_proxy", "http://127.0.0.1:1")
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    assert refusal(empty.id) is None


def test_the_ports_close_last_and_only_for_this_cluster(demo, root, network, silence):
    other = Cluster(root, network, "demo2", "10.0.0.12")
    other.begin_switch()
    demo.begin_switch()
    assert demo.open_ports() == OPEN
    assert AccessClosingLifeCycle().diff(demo.closing, demo.closing)

    AccessClosingLifeCycle().create(demo.closing)

    assert (demo.open_ports(), other.open_ports()) == (CLOSED, OPEN)
    names = {firewall.name for firewall in demo.cloud.firewalls.get_all()}
    assert names == {"demo", "demo2", "demo2-interim"}
    assert not AccessClosingLifeCycle().diff(demo.closing, demo.closing)


@pytest.mark.parametrize("api", ["kubernetes", "talos"])
def test_the_ports_stay_open_if_the_private_way_fails(demo, silence, api):
    demo.begin_switch()
    silence[api] = "timed out"

    with pytest.raises(OxideError, match="The public API ports are still open"):
        AccessClosingLifeCycle().create(demo.closing)

    assert demo.open_ports() == OPEN


def test_the_ports_stay_open_for_a_provider_with_a_public_address(demo, silence):
    demo.begin_switch()
    AccessClosingLifeCycle().create(replace(demo.closing, public_providers=["own"]))
    assert demo.open_ports() == OPEN


def test_rules_that_the_state_lacks_fail_the_closing(demo, silence):
    with pytest.raises(OxideError, match="demo still opens the APIs"):
        AccessClosingLifeCycle().create(demo.closing)


def test_a_resumed_switch_keeps_the_copied_rules(demo):
    demo.begin_switch()
    ClusterIdentityLifeCycle().update(demo.private, demo.private)
    assert demo.open_ports() == OPEN


def test_the_interim_firewall_goes_after_a_reopening_or_with_the_cluster(demo, root, network):
    other = Cluster(root, network, "demo2", "10.0.0.12")
    demo.begin_switch()
    other.begin_switch()

    def revert():
        ClusterIdentityLifeCycle().update(demo.private, demo.public)
        run = Run(account=demo.run.account, is_update=True)
        close_expired_access(replace(demo.closing, control_planes=[demo.endpoint], run=run))

    revert()
    assert demo.open_ports() == OPEN
    wait_for_actions(*demo.firewall.set_rules([ADMINS]))
    revert()
    assert (demo.open_ports(), other.open_ports()) == ([OPEN[2]], OPEN)
    ClusterIdentityLifeCycle().delete(other.private)
    assert {firewall.name for firewall in demo.cloud.firewalls.get_all()} == {"demo", "demo2"}


def test_a_server_without_room_for_the_interim_firewall_stops_the_switch(demo, monkeypatch):
    monkeypatch.setattr(outside_firewalls, "CHANGE_TIMEOUT", 0.5)
    for number in range(4):
        resources = [FirewallResource("server", demo.server)]
        demo.cloud.firewalls.create(f"own-{number}", resources=resources)

    with pytest.raises(OxideError, match="already has 5 firewalls, remove one"):
        add_interim_firewall(demo.project)

    assert demo.cloud.firewalls.get_by_name("demo-interim") is None


def test_the_closing_names_temporary_access_that_stays(demo, silence, monkeypatch):
    warnings = []
    monkeypatch.setattr(access_closing, "log_warning", lambda _urn, text: warnings.append(text))
    TemporaryFirewalls(demo.cloud, "p.s", ["demo"]).allow("203.0.113.9", time.time() + 60)
    demo.begin_switch()

    AccessClosingLifeCycle().create(demo.closing)

    (warning,) = warnings
    assert warning.endswith("`oxide firewall close --address 203.0.113.9`")


def test_a_deletion_takes_the_way_that_the_firewalls_show(demo):
    public = demo.endpoint.public_address
    recorded = replace(
        demo.closing, control_planes=[demo.endpoint], kubeconfig=kubeconfig(9, public)
    )
    assert with_current_access(recorded).kubeconfig == recorded.kubeconfig

    marker = FirewallRule("in", "icmp", ["192.0.2.0/32"], description=PLACEHOLDER.description)
    wait_for_actions(*demo.firewall.set_rules([marker]))
    private = with_current_access(recorded)
    assert private.control_planes[0].address == "10.0.0.11"
    assert credentials(private.kubeconfig).servers == ("https://10.0.0.11:6443",)

    wait_for_actions(*demo.firewall.set_rules([ADMINS]))
    assert with_current_access(private).control_planes[0].address == public


def test_the_switch_forgets_a_detected_address(demo):
    detected = replace(demo.public, admin_cidrs=["203.0.113.7/32"])
    assert not ClusterIdentityLifeCycle().update(detected, demo.private).admin_cidrs
