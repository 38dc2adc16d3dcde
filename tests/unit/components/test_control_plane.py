"""The resources that the control plane declares."""

from dataclasses import replace
from typing import Any

import pytest
import yaml

from oxide_components import Cluster, ClusterConfig
from tests.support.composed_cluster import compose
from tests.support.recording import _ProviderMocks, record, resolve

SERVER = "hcloud:index/server:Server"
PRIMARY_IP = "hcloud:index/primaryIp:PrimaryIp"
OWN = "oxide:index:"


pytestmark = pytest.mark.usefixtures("offline")


class _Built:
    def __init__(self, **args: Any) -> None:
        def build() -> None:
            plane = {"count": 3, "deletion_protection": False, **args}
            self.control_plane = compose("demo", plane=plane, pools={}, protect=True)

        self.recorder = record(build)


@pytest.fixture
def built() -> _Built:
    return _Built()


def test_a_control_plane_declares_exactly_the_expected_resources(built: _Built) -> None:
    children = (
        resource for resource in built.recorder.registrations if "ControlPlane$" in resource.urn
    )

    assert sorted((resource.type, resource.name) for resource in children) == sorted(
        [("hcloud:index/placementGroup:PlacementGroup", "demo-cp-group-1")]
        + [(SERVER, f"demo-cp-{index}") for index in (1, 2, 3)]
        + [(PRIMARY_IP, f"demo-cp-{index}-ipv4") for index in (1, 2, 3)]
        + [(f"{OWN}Deletion", f"demo-cp-{name}-deletion") for name in (1, 2, 3, "group-1")]
        + [(f"{OWN}Bootstrap", "demo-cp-bootstrap"), (f"{OWN}ApiGate", "demo-cp-api")]
        + [(f"{OWN}Roster", "demo-cp-roster")]
        + [("talos:cluster/kubeconfig:Kubeconfig", "demo-cp-kubeconfig")]
        + [(f"{OWN}RunningKubernetes", "demo-cp-running-kubernetes")]
    )


def test_control_planes_keep_fixed_private_and_public_addresses(built: _Built) -> None:
    subnet = built.recorder.named("demo-network-control")
    for index in (1, 2, 3):
        server = built.recorder.named(f"demo-cp-{index}", SERVER)
        primary_ip = built.recorder.named(f"demo-cp-{index}-ipv4")

        assert server.inputs["networks"] == [{"subnetId": subnet.id, "ip": f"10.0.0.{10 + index}"}]
        assert primary_ip.inputs["autoDelete"] is False
        assert f"demo-cp-{index}-ipv4" in server.dependencies


def test_control_planes_and_their_ips_get_locations_round_robin() -> None:
    recorder = _Built(locations=["hel1", "fsn1"]).recorder
    nodes = recorder.named("demo-cp-roster").inputs["nodes"]
    for index, location in ((1, "hel1"), (2, "fsn1"), (3, "hel1")):
        server = recorder.named(f"demo-cp-{index}", SERVER)
        address = recorder.named(f"demo-cp-{index}-ipv4")
        assert server.inputs["location"] == address.inputs["location"] == location
        assert "location" in server.ignore_changes
        assert "location" in address.ignore_changes
        assert nodes[index - 1]["location"] == location


def test_only_the_first_primary_ip_is_protected(built: _Built) -> None:
    protected = sorted(
        resource.name for resource in built.recorder.registrations if resource.protect
    )

    # Resources that a scale-down deletes must not be protected. A protected server also could not
    # be replaced when it breaks; unsafe replacements are rejected elsewhere.
    assert protected == ["demo-cp-1-ipv4"]


def test_every_server_waits_for_the_roster_which_waits_for_the_configs(built: _Built) -> None:
    roster = built.recorder.named("demo-cp-roster")
    order = built.recorder.registrations.index

    for name in ("demo-cp-1", "demo-cp-2", "demo-cp-3"):
        # A server and its `NodeConfig` have the same name.
        server = built.recorder.named(name, SERVER)
        config = built.recorder.named(name, "oxide:index:NodeConfig")
        assert roster.dependencies.count(name) == 1
        assert "demo-cp-roster" in server.dependencies
        assert order(config) < order(roster) < order(server)


def test_the_bootstrap_lists_every_control_plane_and_waits_for_its_server(built: _Built) -> None:
    bootstrap = built.recorder.named("demo-cp-bootstrap")

    assert [node["name"] for node in bootstrap.inputs["control_planes"]] == [
        "demo-cp-1",
        "demo-cp-2",
        "demo-cp-3",
    ]
    assert {"demo-cp-1", "demo-cp-2", "demo-cp-3"} <= set(bootstrap.dependencies)
    assert "talosconfig" in bootstrap.secret_inputs


def test_the_api_gate_and_the_kubeconfig_wait_for_the_bootstrap(built: _Built) -> None:
    assert "demo-cp-bootstrap" in built.recorder.named("demo-cp-kubeconfig").dependencies
    assert "demo-cp-kubeconfig" in built.recorder.named("demo-cp-api").dependencies
    assert "kubeconfig" in built.recorder.named("demo-cp-api").secret_inputs


def test_credentials_are_secret_and_name_public_addresses(built: _Built) -> None:
    kubeconfig, secret = resolve(built.control_plane.kubeconfig)
    parsed = yaml.safe_load(kubeconfig)

    assert secret
    assert all("198.51.100." in cluster["cluster"]["server"] for cluster in parsed["clusters"])
    assert [context["name"] for context in parsed["contexts"]] == [
        "admin@demo",
        "admin@demo-cp-1",
        "admin@demo-cp-2",
        "admin@demo-cp-3",
    ]
    assert resolve(built.control_plane.talosconfig)[1]


def test_every_machine_config_is_generated_with_the_same_endpoint_and_contract(
    built: _Built,
) -> None:
    calls = [
        args
        for token, args in built.recorder.invokes
        if token == "talos:machine/getConfiguration:getConfiguration"
    ]

    assert len(calls) == 3
    assert {call["clusterEndpoint"] for call in calls} == {"https://api.demo.internal:6443"}
    assert {call["talosVersion"] for call in calls} == {"v1.13"}
    # The official provider accepts only this form, and rejects its own snake_case outputs.
    assert all("k8sAggregator" in call["machineSecrets"]["certs"] for call in calls)


def test_the_endpoint_for_users_is_the_public_hostname_where_one_is_set() -> None:
    plane = _Built(api_hostname="api.example.com").control_plane

    assert resolve(plane.endpoint)[0] == "https://api.example.com:6443"


@pytest.mark.parametrize(
    ("attached_ips", "outside"), [(["10.9.0.2", "10.0.0.12"], []), (["10.9.0.2"], ["demo-cp-2"])]
)
def test_a_server_with_an_unconfirmed_network_is_looked_up_at_hetzner(
    request: pytest.FixtureRequest,
    monkeypatch: pytest.MonkeyPatch,
    attached_ips: list[str],
    outside: list[str],
) -> None:
    create = _ProviderMocks.new_resource
    call = _ProviderMocks.call

    def create_unattached(mocks: _ProviderMocks, args: Any) -> tuple[str, dict[str, Any]]:
        id_, outputs = create(mocks, args)
        if (args.typ, args.name) == (SERVER, "demo-cp-2"):
            outputs["networks"][0]["macAddress"] = ""
        return id_, outputs

    def look_up(mocks: _ProviderMocks, args: Any) -> dict[str, Any]:
        if args.token != "hcloud:index/getServer:getServer":
            return call(mocks, args)
        return {"networks": [{"ip": ip, "macAddress": "86:00:00:00:00:01"} for ip in attached_ips]}

    monkeypatch.setattr(_ProviderMocks, "new_resource", create_unattached)
    monkeypatch.setattr(_ProviderMocks, "call", look_up)
    built = request.getfixturevalue("built")

    assert built.recorder.named("demo-cp-bootstrap").inputs["outside"] == outside


def test_only_an_unassigned_primary_ip_moves_to_a_new_location() -> None:
    config = replace(
        ClusterConfig.of("demo", {"location": "fsn1", "admin_cidrs": ["203.0.113.7/32"]}),
        unused_addresses={"demo-cp-1": "nbg1", "demo-cp-2": "fsn1"},
    )
    recorder = record(lambda: Cluster("demo", config))
    moving, *staying = (recorder.named(f"demo-cp-{index}-ipv4") for index in (1, 2, 3))

    assert "location" not in moving.ignore_changes
    assert moving.delete_before_replace
    assert not moving.protect
    assert all("location" in primary_ip.ignore_changes for primary_ip in staying)
