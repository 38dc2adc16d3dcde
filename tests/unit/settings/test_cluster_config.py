"""Valid settings are parsed into the expected ClusterConfig."""

import hashlib
import json
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

import pulumi
import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from oxide_components.errors import ConfigError
from oxide_components.settings.checks.ranges import range_problems
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.etcd_snapshots import bucket_of
from oxide_components.settings.helm_switches import POD_ROUTES
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY, MetadataAccess, Taint
from tests.support import ROOT
from tests.support.stack_values import pool, raw


def parse(**values: Any) -> ClusterConfig:
    return ClusterConfig.parse(raw(values))


def test_the_default_cluster_has_three_control_planes_and_two_workers() -> None:
    config = ClusterConfig.parse({}, stack="prod")

    assert config.cluster_name == "prod"
    assert (config.control_planes, config.workers) == (3, 2)
    assert [(p.name, p.count) for p in config.pools] == [("worker", 2)]
    assert config.network.cidr == IPv4Network("10.0.0.0/21")
    assert config.network_zone == "eu-central"
    # The identity knows which versions the cluster has.
    assert (config.talos_version, config.kubernetes_version, config.cilium.version) == ("", "", "")
    assert config.cilium.address == "https://helm.cilium.io"
    assert config.admin_cidrs is None
    assert config.talos.image is None
    assert config.architectures == ("x86",)
    assert config.firewall.worker_ports == (80, 443)
    assert config.deletion_protection
    assert config.warnings == ()


def test_an_empty_string_counts_as_unset() -> None:
    """
    Pulumi.yaml gives optional strings an empty default, because a key without a default is
    required.
    """
    optional = [key for key, s in SETTINGS_BY_KEY.items() if s.kind == "string" and not s.default]
    assert ClusterConfig.parse(dict.fromkeys(optional, "")) == ClusterConfig.parse({})


def test_defaults_of_the_project_file_are_the_defaults_of_the_program() -> None:
    declared = yaml.safe_load((ROOT / "Pulumi.yaml").read_text())["config"]
    defaults = {
        key: str(declaration["default"]).lower()
        if isinstance(declaration["default"], bool)
        else str(declaration["default"])
        if isinstance(declaration["default"], (str, int))
        else json.dumps(declaration["default"])
        for key, declaration in declared.items()
        if ":" not in key
    }
    assert ClusterConfig.parse(defaults) == ClusterConfig.parse({})


def test_the_example_stack_is_valid() -> None:
    values = yaml.safe_load((ROOT / "Pulumi.dev.yaml").read_text())["config"]
    config = parse(**{key.removeprefix("oxide:"): value for key, value in values.items()})
    assert (config.control_planes, config.workers) == (1, 1)
    assert not config.deletion_protection
    assert config.warnings == ()


def test_the_default_pool_stays_in_place_when_it_is_empty() -> None:
    config = parse(workers=0, workerPools=[pool(name="gpu", count=2)])
    assert [(p.name, p.count) for p in config.pools] == [("worker", 0), ("gpu", 2)]
    assert config.worker_count == 2


def test_a_pool_inherits_server_type_and_location_unless_it_sets_them() -> None:
    config = parse(
        location="fsn1",
        workerServerType="cx43",
        workerPools=[pool(name="a"), pool(name="b", serverType="cax21", location="hel1")],
    )
    _, a, b = config.pools
    assert (a.server_type, a.location, a.architecture) == ("cx43", "fsn1", "x86")
    assert (b.server_type, b.location, b.architecture) == ("cax21", "hel1", "arm")


def test_a_pools_generation_defaults_to_one() -> None:
    config = parse(
        rollout__workersGeneration=2,
        workerPools=[
            pool(name="a"),
            {"name": "n", "count": 0},
            pool(name="b-g2", generation=3),
        ],
    )
    assert [(p.name, p.generation) for p in config.pools] == [
        ("worker", 2),
        ("a", 1),
        ("n", 1),
        ("b-g2", 3),
    ]


def test_a_rollout_defaults_to_one_node_at_a_time_and_skips_none() -> None:
    config = parse()
    assert (
        config.rollout.max_unavailable,
        config.rollout.skip_nodes,
        config.rollout.drain_timeout,
    ) == (1, (), 600)

    config = parse(
        rollout__maxUnavailable=3,
        workerPools=[pool(name="db", generation=2)],
        rollout__skipNodes=["oxide-worker-2", "oxide-cp-3", "oxide-db-g2-1"],
    )
    assert config.rollout.max_unavailable == 3
    assert config.rollout.skip_nodes == ("oxide-worker-2", "oxide-cp-3", "oxide-db-g2-1")


def test_upgrades_default_to_no_canary_and_a_local_snapshot(
    tmp_path: Path,
) -> None:
    config = parse()
    assert (config.rollout.canary, config.rollout.pause) == ((), False)
    assert (config.backup.directory, config.backup.restore_from) == ("etcd-snapshots", None)

    snapshot = tmp_path / "etcd.db"
    data = bytes(16) + bytes.fromhex("edda0ced") + bytes(492)
    snapshot.write_bytes(data + hashlib.sha256(data).digest())
    config = parse(
        workerPools=[pool(name="db", generation=2)],
        rollout__canary=["cp", "worker", "oxide-db-g2-1", "db"],
        rollout__pause=True,
        backup__directory="",
        backup__restoreFrom=str(snapshot),
    )
    assert config.rollout.canary == ("cp", "worker", "oxide-db-g2-1", "db")
    assert config.rollout.pause
    assert (config.backup.directory, config.backup.restore_from) == ("", str(snapshot))


def test_a_tilde_expands_to_the_home_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    assert parse(backup__directory="~/snaps").backup.directory == f"{tmp_path}/snaps"
    (tmp_path / "gateway.yaml").touch()
    cilium = parse(cilium={"gatewayApiManifest": "~/gateway.yaml", "chart": "$HOME/cilium"}).cilium
    assert cilium.gateway_api_manifest == f"{tmp_path}/gateway.yaml"
    assert cilium.chart == f"{tmp_path}/cilium"
    # Messages shorten a long path.
    monkeypatch.setenv("HOME", "/no/home")
    with pytest.raises(ConfigError, match=r"backup\.restoreFrom: /no/home/etcd\.db cannot be read"):
        parse(backup__restoreFrom="~/etcd.db")


@pytest.mark.parametrize(
    ("endpoint", "region"),
    [
        ("https://hel1.your-objectstorage.com", "hel1"),
        ("https://s3.eu-central-1.amazonaws.com", "eu-central-1"),
        ("https://S3.dualstack.eu-west-3.amazonaws.com:443/", "eu-west-3"),
        ("https://s3-us-gov-west-1.amazonaws.com", "us-gov-west-1"),
        ("https://s3.cn-north-1.amazonaws.com.cn", "cn-north-1"),
        ("https://bucket.vpce-1a2b.s3.eu-west-1.vpce.amazonaws.com", "eu-west-1"),
        ("https://s3.fr-par.scw.cloud", "fr-par"),
        ("https://s3.gra.io.cloud.ovh.net", "gra"),
        ("https://s3.amazonaws.com", "us-east-1"),
        ("https://s3-external-1.amazonaws.com", "us-east-1"),
        ("https://minio.elb.eu-central-1.amazonaws.com", "us-east-1"),
        ("https://s3.eu-central-1.example.com", "us-east-1"),
        ("https://minio.example:9000/", "us-east-1"),
        ("http://127.0.0.1:9000", "us-east-1"),
    ],
)
def test_a_buckets_region_is_derived_from_its_endpoint(endpoint: str, region: str) -> None:
    assert parse().backup.bucket is None
    assert parse(backup__bucket={}).backup.bucket is None
    config = parse(backup__bucket={"endpoint": endpoint, "bucket": "etcd"})
    assert (bucket_of(config.backup.bucket) or {})["region"] == region


def test_a_bucket_accepts_credentials_region_and_prefix() -> None:
    values = {
        "endpoint": "https://fsn1.your-objectstorage.com",
        "bucket": "etcd",
        "region": "eu",
        "prefix": "/prod/eu/",
        "accessKey": "me",
        "secretKey": "hush",
    }
    config = ClusterConfig.parse(raw({"backup.bucket": values}), secret_keys=["backup"])
    assert bucket_of(config.backup.bucket) == {
        "endpoint": "https://fsn1.your-objectstorage.com",
        "name": "etcd",
        "region": "eu",
        "prefix": "prod/eu",
        "access_key": "me",
        "secret_key": "hush",
        "age_public_key": "",
    }


def test_a_pool_carries_labels_taints_annotations_and_patches() -> None:
    config = parse(
        workerPools=[
            pool(
                labels={"example.com/gpu": "a100", "node.kubernetes.io/special": ""},
                taints=[{"key": "gpu", "effect": "NoSchedule"}],
                annotations={"example.com/note": "any text, at all"},
                configPatches=[
                    "machine: {sysctls: {a: '1'}}",
                    {"machine": {"env": {"B": "2"}}},
                ],
            )
        ]
    )
    extra = config.pools[1]
    assert extra.labels == {"example.com/gpu": "a100", "node.kubernetes.io/special": ""}
    assert extra.taints == (Taint(key="gpu", value="", effect="NoSchedule"),)
    assert extra.annotations == {"example.com/note": "any text, at all"}
    assert [yaml.safe_load(text) for text in extra.config_patches] == [
        {"machine": {"sysctls": {"a": "1"}}},
        {"machine": {"env": {"B": "2"}}},
    ]


def test_a_patch_may_hold_several_documents() -> None:
    text = "machine: {env: {A: b}}\n---\napiVersion: v1alpha1\nkind: WatchdogTimerConfig\ndevice: /dev/watchdog0\n"
    assert parse(talos__patches__all=[text]).talos.patches.all == (text,)


@pytest.mark.parametrize(
    "chart", ["./charts/cilium", "/charts/cilium", "oci://registry.example.com/cilium"]
)
def test_a_local_or_oci_chart_has_no_repository(chart: str) -> None:
    config = parse(cilium__chart=chart)
    assert (config.cilium.chart, config.cilium.address) == (chart, None)


def test_by_default_nodes_are_public_and_the_api_has_no_load_balancer() -> None:
    config = parse()
    assert (config.network.public_nodes, config.api.load_balancer) == ("all", "none")
    assert config.network.public_control_planes
    assert config.network.public_workers
    assert config.network.ipv6
    assert (config.network.nat_gateway, config.network.id, config.network.rdns) == (
        None,
        None,
        None,
    )


def test_a_private_cluster_has_no_public_nodes_and_no_admin_ip_lookup() -> None:
    # The defaults as the project file passes them.
    declared = {"firewall.rules": [], "firewall.workerPorts": [80, 443], "network.rdns": ""}
    config = parse(network__publicNodes="none", network__natGateway="10.0.2.2", **declared)
    assert not config.network.public_control_planes
    assert not config.network.public_workers
    # None would trigger a lookup of the operator's public IP address.
    assert config.admin_cidrs == ()


def test_workers_alone_can_be_private_in_an_existing_network_that_has_a_route() -> None:
    config = parse(network__publicNodes="controlPlanes", network__id="7")
    assert config.network.public_control_planes
    assert not config.network.public_workers
    assert config.network.id == 7
    assert parse(workers="0", network__publicNodes="controlPlanes").workers == 0


@pytest.mark.parametrize(
    ("workers", "ports"),
    [
        (2, [80, 443]),
        (2, []),
        # Without workers, the ports are opened on the control planes.
        (0, [8080]),
    ],
)
def test_private_workers_allow_default_and_control_plane_firewall_ports(
    workers: int, ports: list[int]
) -> None:
    rule = {"protocol": "tcp", "port": "22", "sourceCidrs": ["203.0.113.7/32"]}
    config = parse(
        network__publicNodes="controlPlanes",
        network__natGateway="10.0.2.2",
        workers=workers,
        firewall__workerPorts=ports,
        firewall__rules=[rule, {**rule, "port": "23", "role": "controlPlane"}],
    )
    assert config.firewall.worker_ports == tuple(ports)


def test_user_firewall_rules_get_defaults_and_are_normalized() -> None:
    config = parse(
        firewall__rules=[
            {"protocol": "tcp", "port": 8443, "sourceCidrs": ["203.0.113.7", "203.0.113.7/32"]},
            {"protocol": "icmp", "sourceCidrs": ["::/0"], "role": "controlPlane"},
            {"protocol": "udp", "port": "any", "direction": "out", "destinationCidrs": ["::/0"]},
        ],
        talos__patches__all=["machine: {time: {servers: [ntp1.hetzner.de]}}"],
    )
    tcp, icmp, udp = config.firewall.rules
    assert (tcp.role, tcp.rule.traffic) == ("all", ("in", "tcp", "8443", "203.0.113.7/32"))
    assert (icmp.role, icmp.rule.traffic) == ("controlPlane", ("in", "icmp", "", "::/0"))
    assert udp.rule.traffic == ("out", "udp", "any", "::/0")
    assert ["drops tcp 443 and tcp 53" in line for line in config.warnings] == [True]


def test_the_same_traffic_for_different_roles_is_no_duplicate() -> None:
    rule = {"protocol": "tcp", "port": "22", "sourceCidrs": ["203.0.113.7/32"]}
    both = [{**rule, "role": "worker"}, {**rule, "role": "controlPlane"}]
    assert len(parse(firewall__rules=both).firewall.rules) == 2


def test_a_rule_may_open_the_api_to_the_internet_if_that_is_allowed() -> None:
    rule = {"protocol": "tcp", "port": "6443", "sourceCidrs": ["0.0.0.0/0"]}
    assert parse(firewall__rules=[rule], api__allowPublic="true").firewall.rules


def test_admin_ranges_are_normalised_sorted_and_listed_once() -> None:
    config = parse(adminCidrs=["2001:db8::/64", "203.0.113.7", "198.51.100.0/24", "203.0.113.7/32"])
    assert config.admin_cidrs == ("198.51.100.0/24", "203.0.113.7/32", "2001:db8::/64")


def test_allow_public_permits_the_whole_internet_in_admin_cidrs() -> None:
    assert parse(adminCidrs=["0.0.0.0/0"], api__allowPublic="true").admin_cidrs == ("0.0.0.0/0",)


def test_control_plane_locations_default_to_the_clusters_location() -> None:
    assert parse(location="fsn1").control_plane_locations == ("fsn1",)
    config = parse(location="fsn1", controlPlaneLocations=["nbg1", "fsn1", "hel1"])
    assert config.control_plane_locations == ("nbg1", "fsn1", "hel1")
    assert config.warnings == ()


@pytest.mark.parametrize(("count", "warned"), [(1, False), (3, True), (5, True)])
def test_control_planes_in_two_locations_get_a_quorum_warning(count: int, warned: bool) -> None:
    config = parse(controlPlanes=count, controlPlaneLocations=["nbg1", "fsn1"])
    assert bool(config.warnings) == warned
    assert all(
        "in nbg1, so etcd loses quorum if that location fails" in text for text in config.warnings
    )


def test_helm_values_that_agree_with_the_settings_are_accepted() -> None:
    config = parse(
        cilium__hubble="ui",
        cilium__egressGateway=True,
        cilium__values={
            "hubble": {"enabled": True, "relay": {"enabled": "true"}, "ui": {"enabled": True}},
            "egressGateway": {"enabled": True},
            "bandwidthManager": {"enabled": False, "bbr": False},
            "ipv4": {"enabled": True},
            "rollOutCiliumPods": True,
        },
        addons={"cloudController": {"values": {"env": {POD_ROUTES: {"value": "false"}}}}},
    )
    assert config.cilium.hubble == "ui"


def test_native_routing_takes_a_pod_range_inside_the_network() -> None:
    config = parse(
        cilium__routingMode="native", network__cidr="10.0.0.0/16", addons={"cloudController": True}
    )
    assert config.cilium.routing_mode == "native"
    assert config.pod_cidr.subnet_of(config.network.cidr)
    assert range_problems(config.address_plan, control_planes=3, workers=2) == []


def test_metadata_access_names_namespaces_and_labels() -> None:
    config = parse(
        firewall__metadataAccess=[{"namespace": "a"}, {"namespace": "b", "labels": {"app": "x"}}]
    )
    assert config.firewall.metadata_access == (
        MetadataAccess(namespace="a"),
        MetadataAccess(namespace="b", labels={"app": "x"}),
    )


def test_an_empty_pools_architecture_need_not_match_the_image() -> None:
    assert parse(talos__image=7, workers=0, workerServerType="cax21").talos.image_id == 7


@pytest.mark.parametrize(
    ("values", "setting", "reason"),
    [
        ({"workers": 20}, "podCidr", "32 nodes"),
        ({"workers": 13}, "podCidr", "16 are planned"),
        ({"network.nodeCidrMaskSize": 26}, "network.nodeCidrMaskSize", "62 pod addresses"),
        (
            {"network.controlPlaneSubnet": "10.0.1.0/24", "network.workerSubnet": "10.0.0.0/24"},
            "network.workerSubnet",
            "comes before",
        ),
        ({"adminCidrs": ["192.168.1.0/24"]}, "adminCidrs", "private CIDR"),
    ],
)
def test_a_questionable_network_setting_gets_a_warning(
    values: dict[str, Any], setting: str, reason: str
) -> None:
    (warning,) = parse(**values).warnings
    assert warning.startswith(f"oxide:{setting}")
    assert reason in warning
    assert "; " in warning


TOLERANT: Any = {"tolerations": [{"operator": "Exists"}]}
SCHEDULABLE, UNSCHEDULABLE = (
    {"cluster": {"allowSchedulingOnControlPlanes": allowed}} for allowed in (True, False)
)


@pytest.mark.parametrize(
    ("workers", "effect", "values", "warned"),
    [
        (0, "NoSchedule", {}, True),
        (0, "NoExecute", {}, True),
        (0, "PreferNoSchedule", {"cilium.hubble": "ui", "addons": {"metricsServer": True}}, False),
        (1, "NoSchedule", {"cilium.hubble": "ui", "addons": {"metricsServer": True}}, False),
        (
            0,
            "NoSchedule",
            {
                "cilium.hubble": "ui",
                "cilium.values": {"hubble": {"relay": TOLERANT, "ui": TOLERANT}},
                "addons": {"metricsServer": {"values": TOLERANT}},
            },
            True,
        ),
        (
            0,
            "NoSchedule",
            {
                "cilium.hubble": "relay",
                "talos.patches.controlPlanes": [SCHEDULABLE],
            },
            False,
        ),
        (0, "NoSchedule", {"talos.patches.all": [UNSCHEDULABLE]}, True),
        (
            0,
            "NoSchedule",
            {"talos.patches.all": [UNSCHEDULABLE], "talos.patches.controlPlanes": [SCHEDULABLE]},
            False,
        ),
    ],
)
def test_a_cluster_with_only_tainted_nodes_gets_a_warning(
    workers: int, effect: str, values: dict[str, Any], warned: bool
) -> None:
    taints = [{"key": "gpu", "effect": effect}]
    pools = [pool(name="gpu", taints=taints), pool(name="none", count=0)]

    config = parse(workers=workers, workerPools=pools, **values)

    assert [line.split(", and")[0] for line in config.warnings] == (
        ["oxide:workerPools: gpu have taints that keep pods without tolerations off every worker"]
        if warned
        else []
    )


def test_unschedulable_control_planes_without_workers_get_a_warning() -> None:
    patches = {"talos.patches.controlPlanes": [UNSCHEDULABLE]}
    (warning,) = parse(workers=0, **patches).warnings
    assert warning.startswith("oxide:workers: 0 leaves no node for ordinary pods, because a patch")

    # Another program may add workers, so only the update can tell whether an add-on's pods run.
    assert parse(workers=0, addons={"metricsServer": True}, **patches).warnings == (warning,)


def test_prefer_no_schedule_workers_count_as_untainted() -> None:
    taints = [{"key": "spot", "effect": "PreferNoSchedule"}]
    config = parse(workers=1, workerPools=[pool(name="spot", count=2, taints=taints)])
    assert config.untainted_workers == 3


def test_max_pods_that_fits_the_node_cidr_gets_no_warning() -> None:
    patch = {"machine": {"kubelet": {"extraConfig": {"maxPods": 62}}}}
    config = parse(**{"network.nodeCidrMaskSize": 26, "talos.patches.all": [patch]})
    assert config.warnings == ()


def test_a_pod_cidr_less_than_half_full_gets_no_warning() -> None:
    assert parse(workers=12).warnings == ()


def test_secret_patches_and_values_are_accepted_and_remembered() -> None:
    config = ClusterConfig.parse(
        raw({"talos.patches.all": ["machine: {env: {TOKEN: hush}}"], "workers": 1}),
        secret_keys=["talos"],
    )
    assert config.secret_keys == {"talos"}


@given(
    control_planes=st.sampled_from([1, 3, 5, 7, 9]),
    workers=st.integers(0, 23),
    mask=st.integers(24, 25),
    ports=st.lists(st.integers(7000, 9000), unique=True, max_size=48),
)
def test_numbers_and_lists_survive_a_round_trip_through_strings(
    control_planes: int, workers: int, mask: int, ports: list[int]
) -> None:
    config = parse(
        controlPlanes=control_planes,
        workers=workers,
        network__nodeCidrMaskSize=mask,
        podCidr="10.64.0.0/16",
        firewall__workerPorts=ports,
    )
    assert (config.control_planes, config.workers) == (control_planes, workers)
    assert config.network.node_cidr_mask_size == mask
    assert config.firewall.worker_ports == tuple(ports)
    assert len(config.address_plan.control_plane_addresses(control_planes)) == control_planes


def test_load_reads_pulumi_config_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    stack_config = {"oxide:workers": "5", "oxide:clusterName": "prod", "hcloud:token": "hush"}
    monkeypatch.setenv("PULUMI_CONFIG", json.dumps(stack_config))
    monkeypatch.setenv("PULUMI_CONFIG_SECRET_KEYS", json.dumps(["hcloud:token"]))

    config = ClusterConfig.load(pulumi.Config("oxide"))

    assert (config.cluster_name, config.workers) == ("prod", 5)
    assert config.secret_keys == frozenset()


def test_load_accepts_a_null_pulumi_config(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PULUMI_CONFIG", "null")
    monkeypatch.setenv("PULUMI_CONFIG_SECRET_KEYS", "null")
    monkeypatch.setattr("pulumi.get_stack", lambda: "prod")

    assert ClusterConfig.load(pulumi.Config("oxide")).cluster_name == "prod"


def test_load_rejects_a_misspelt_key(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(
        "PULUMI_CONFIG", json.dumps({"oxide:clusterName": "prod", "oxide:wokers": "5"})
    )
    with pytest.raises(ConfigError, match=r"oxide:wokers: 5 .* did you mean workers\?"):
        ClusterConfig.load(pulumi.Config("oxide"))


def test_load_rejects_the_oxide_prefix_in_a_project_of_another_name(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PULUMI_CONFIG", json.dumps({"prod:workers": "3", "oxide:talos": "{}"}))
    with pytest.raises(ConfigError, match=r"oxide:talos: .* rename it to prod:talos in"):
        ClusterConfig.load(pulumi.Config("prod"))


def test_load_rejects_a_secret_cluster_name_without_showing_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PULUMI_CONFIG", json.dumps({"oxide:clusterName": "hush"}))
    monkeypatch.setenv("PULUMI_CONFIG_SECRET_KEYS", json.dumps(["oxide:clusterName"]))
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.load(pulumi.Config("oxide"))
    assert "hush" not in str(raised.value)


def test_a_stack_name_that_is_not_a_hostname_requires_a_cluster_name() -> None:
    with pytest.raises(ConfigError, match=r"oxide:clusterName: My_Stack .* set clusterName"):
        ClusterConfig.parse({}, stack="My_Stack")


@pytest.mark.parametrize(
    ("address", "danger"),
    [
        ("10.0.1.5", "network.workerSubnet 10.0.1.0/24, where Hetzner may assign it to a worker"),
        ("10.0.20.2", "podCidr 10.0.16.0/20, where it may be assigned to a pod"),
        ("10.0.10.2", "serviceCidr 10.0.8.0/21, where it may be assigned to a Service"),
        ("10.0.2.2", ""),
    ],
)
def test_a_nat_gateway_in_the_worker_pod_or_service_cidr_gets_a_warning(
    address: str, danger: str
) -> None:
    """A running cluster needs it during a migration, and its CIDRs are immutable."""
    config = parse(
        network__publicNodes="none",
        network__natGateway=address,
        cilium__routingMode="native",
        network__cidr="10.0.0.0/16",
        addons={"cloudController": True},
    )

    warnings = [line for line in config.warnings if "network.natGateway" in line]
    assert [danger in line for line in warnings] == ([True] if danger else [])


@pytest.mark.parametrize(("minimum", "is_warned"), [(0, True), (1, False)])
def test_an_untainted_autoscaled_pool_with_a_minimum_runs_ordinary_pods(minimum, is_warned):
    pools = [
        {"name": "db", "count": 1, "taints": [{"key": "db", "effect": "NoSchedule"}]},
        {"name": "web", "autoscale": {"min": minimum, "max": 3}},
    ]
    settings = {"workers": 0, "workerPools": pools, "addons.cloudController": True}

    warnings = ClusterConfig.parse(raw(settings)).warnings

    assert any("off every worker" in warning for warning in warnings) == is_warned
