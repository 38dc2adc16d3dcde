"""The resources that the control plane declares."""

from dataclasses import replace
from typing import Any

import pulumi
import pytest
import yaml

from oxide_components import Cluster, ClusterArgs, ClusterConfig, ControlPlane, ControlPlaneArgs
from tests.support.recording import Recorder, _ProviderMocks, record, resolve

SERVER = "hcloud:index/server:Server"
PRIMARY_IP = "hcloud:index/primaryIp:PrimaryIp"
OWN = "oxide:index:"


class _Built:
    recorder: Recorder
    control_plane: ControlPlane


@pytest.fixture
def built(cluster_args: ClusterArgs, client_configuration: dict[str, str]) -> _Built:
    result = _Built()

    def build() -> None:
        result.control_plane = ControlPlane(
            "cp",
            ControlPlaneArgs(
                cluster=cluster_args,
                server_type="cx33",
                location="nbg1",
                image_id="4711",
                subnet_id="1-10.0.0.0/24",
                firewall_ids=[78],
                client_configuration=client_configuration,
            ),
            protect=True,
        )

    result.recorder = record(build)
    return result


def test_a_control_plane_declares_exactly_the_expected_resources(built: _Built) -> None:
    children = (
        resource for resource in built.recorder.registrations if "ControlPlane$" in resource.urn
    )

    assert sorted((resource.type, resource.name) for resource in children) == sorted(
        [("hcloud:index/placementGroup:PlacementGroup", "cp-group-1")]
        + [(SERVER, f"cp-{index}") for index in (1, 2, 3)]
        + [(PRIMARY_IP, f"cp-{index}-ipv4") for index in (1, 2, 3)]
        + [(f"{OWN}Deletion", f"cp-{name}-deletion") for name in (1, 2, 3, "group-1")]
        + [(f"{OWN}Bootstrap", "cp-bootstrap"), (f"{OWN}ApiGate", "cp-api")]
        + [(f"{OWN}Roster", "cp-roster"), (f"{OWN}ConfigCheck", "cp-config-check")]
        + [("talos:cluster/kubeconfig:Kubeconfig", "cp-kubeconfig")]
        + [(f"{OWN}RunningKubernetes", "cp-running-kubernetes")]
    )


def test_control_planes_keep_fixed_private_and_public_addresses(built: _Built) -> None:
    for index in (1, 2, 3):
        server = built.recorder.named(f"cp-{index}", SERVER)
        primary_ip = built.recorder.named(f"cp-{index}-ipv4")

        assert server.inputs["networks"] == [
            {"subnetId": "1-10.0.0.0/24", "ip": f"10.0.0.{10 + index}"}
        ]
        assert primary_ip.inputs["autoDelete"] is False
        assert f"cp-{index}-ipv4" in server.dependencies


def test_control_planes_and_their_ips_get_locations_round_robin(
    cluster_args: ClusterArgs, client_configuration: dict[str, str]
) -> None:
    def build() -> None:
        ControlPlane(
            "cp",
            ControlPlaneArgs(
                cluster=cluster_args,
                server_type="cx33",
                location="nbg1",
                locations=["hel1", "fsn1"],
                image_id="4711",
                subnet_id="1-10.0.0.0/24",
                firewall_ids=[78],
                client_configuration=client_configuration,
            ),
        )

    recorder = record(build)
    nodes = recorder.named("cp-roster").inputs["nodes"]
    for index, location in ((1, "hel1"), (2, "fsn1"), (3, "hel1")):
        server = recorder.named(f"cp-{index}", SERVER)
        address = recorder.named(f"cp-{index}-ipv4")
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
    assert protected == ["cp-1-ipv4"]


def test_every_server_waits_for_the_roster_which_waits_for_the_configs(built: _Built) -> None:
    roster = built.recorder.named("cp-roster")
    order = built.recorder.registrations.index

    for name in ("cp-1", "cp-2", "cp-3"):
        # A server and its `NodeConfig` have the same name.
        server = built.recorder.named(name, SERVER)
        config = built.recorder.named(name, "oxide:index:NodeConfig")
        assert roster.dependencies.count(name) == 1
        assert "cp-roster" in server.dependencies
        assert order(config) < order(roster) < order(server)


def test_the_bootstrap_lists_every_control_plane_and_waits_for_its_server(built: _Built) -> None:
    bootstrap = built.recorder.named("cp-bootstrap")

    assert [node["name"] for node in bootstrap.inputs["control_planes"]] == [
        "demo-cp-1",
        "demo-cp-2",
        "demo-cp-3",
    ]
    assert {"cp-1", "cp-2", "cp-3"} <= set(bootstrap.dependencies)
    assert "talosconfig" in bootstrap.secret_inputs


def test_the_api_gate_and_the_kubeconfig_wait_for_the_bootstrap(built: _Built) -> None:
    assert "cp-bootstrap" in built.recorder.named("cp-kubeconfig").dependencies
    assert "cp-kubeconfig" in built.recorder.named("cp-api").dependencies
    assert "kubeconfig" in built.recorder.named("cp-api").secret_inputs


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


def test_the_endpoint_for_users_is_the_public_hostname_where_one_is_set(
    cluster_args: ClusterArgs, client_configuration: dict[str, str]
) -> None:
    cluster_args["api_hostname"] = "api.example.com"
    endpoints: list[pulumi.Output[str]] = []

    def build() -> None:
        endpoints.append(
            ControlPlane(
                "cp",
                ControlPlaneArgs(
                    cluster=cluster_args,
                    server_type="cx33",
                    location="nbg1",
                    image_id="4711",
                    subnet_id="1-10.0.0.0/24",
                    firewall_ids=[78],
                    client_configuration=client_configuration,
                ),
            ).endpoint
        )

    record(build)
    assert resolve(endpoints[0])[0] == "https://api.example.com:6443"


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
        if (args.typ, args.name) == (SERVER, "cp-2"):
            outputs["networks"][0]["macAddress"] = ""
        return id_, outputs

    def look_up(mocks: _ProviderMocks, args: Any) -> dict[str, Any]:
        if args.token != "hcloud:index/getServer:getServer":
            return call(mocks, args)
        return {"networks": [{"ip": ip, "macAddress": "86:00:00:00:00:01"} for ip in attached_ips]}

    monkeypatch.setattr(_ProviderMocks, "new_resource", create_unattached)
    monkeypatch.setattr(_ProviderMocks, "call", look_up)
    built = request.getfixturevalue("built")

    assert built.recorder.named("cp-bootstrap").inputs["outside"] == outside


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
