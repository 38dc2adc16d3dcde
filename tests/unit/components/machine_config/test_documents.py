"""Machine-config documents: golden files, and the rules that live clusters depend on."""

from dataclasses import replace

import pytest
import yaml

from oxide_components import testing
from oxide_components.components.machine_config.documents import (
    ClusterFacts,
    NodeFacts,
    api_certificate_patch,
    control_plane_documents,
    own_patch,
    to_patch,
    worker_documents,
)
from oxide_components.settings.patches.machine_config_patches import OWNED_PATHS
from tests.support import GOLDEN, ROOT

CLUSTER = ClusterFacts(
    name="demo",
    control_plane_addresses=("10.0.0.11", "10.0.0.12", "10.0.0.13"),
    control_subnet_cidr="10.0.0.0/24",
    worker_subnet_cidr="10.0.1.0/24",
    pod_cidr="10.0.16.0/20",
    service_cidr="10.0.8.0/21",
    node_cidr_mask_size=25,
    talos_version="v1.13.9",
    schematic_id="abc",
    api_hostname="api.example.com",
)
PRIVATE = ClusterFacts(**CLUSTER, network_gateway="10.0.0.1")
CONTROL_PLANE = NodeFacts(name="demo-cp-1", pool="cp")
WORKER = NodeFacts(
    name="demo-db-1",
    pool="db",
    labels={"tier": "db"},
    annotations={"example.com/owner": "team-a"},
    taints=[{"key": "dedicated", "value": "db", "effect": "NoSchedule"}],
)


@pytest.mark.parametrize(
    ("file", "documents"),
    [
        ("machine-config-control-plane.yaml", control_plane_documents(CLUSTER, CONTROL_PLANE)),
        ("machine-config-worker.yaml", worker_documents(CLUSTER, WORKER)),
        (
            "machine-config-private-control-plane.yaml",
            control_plane_documents(PRIVATE, replace(CONTROL_PLANE, public=False)),
        ),
        (
            "machine-config-private-worker.yaml",
            worker_documents(PRIVATE, replace(WORKER, public=False)),
        ),
    ],
)
def test_machine_config_documents_match_the_golden_files(
    file: str, documents: list[object]
) -> None:
    golden = list(yaml.safe_load_all((GOLDEN / file).read_text()))

    assert documents == golden
    assert list(yaml.safe_load_all(to_patch(documents))) == golden  # type: ignore[arg-type]


def test_the_same_documents_give_the_same_patch_text() -> None:
    patches = {to_patch(control_plane_documents(CLUSTER, CONTROL_PLANE)) for _ in range(3)}

    assert len(patches) == 1


def test_a_private_node_routes_only_through_the_network_gateway() -> None:
    node = replace(WORKER, public=False)
    documents = {
        (document.get("kind"), document.get("name")): document
        for document in worker_documents(PRIVATE, node)
    }

    link = documents["LinkConfig", "eth0"]
    assert link["routes"] == [{"gateway": "10.0.0.1"}]
    assert link["mtu"] == 1450
    assert ("LinkConfig", "eth1") not in documents
    assert documents["ResolverConfig", None]["nameservers"]


def test_the_metadata_route_takes_precedence_over_dhcp_routes() -> None:
    lease_metric = 1024
    documents = {
        (document.get("kind"), document.get("name")): document
        for document in worker_documents(CLUSTER, WORKER)
    }

    (route,) = documents["LinkConfig", "eth0"]["routes"]
    assert route["metric"] < lease_metric


def test_the_load_balancers_addresses_are_added_to_the_certificate() -> None:
    patch = yaml.safe_load(api_certificate_patch(["10.0.0.254", "203.0.113.9"]))

    # Talos appends to lists of names, so the other names are kept.
    assert patch == {"cluster": {"apiServer": {"certSANs": ["10.0.0.254", "203.0.113.9"]}}}


def test_every_node_resolves_the_endpoint_to_every_control_plane() -> None:
    hosts = [
        document
        for document in worker_documents(CLUSTER, WORKER)
        if document.get("kind") == "StaticHostConfig"
    ]

    assert {document["name"]: document["hostnames"] for document in hosts} == {
        address: ["api.demo.internal"] for address in CLUSTER["control_plane_addresses"]
    }


def test_without_workers_control_planes_take_pods_and_load_balancer_traffic() -> None:
    without_workers = ClusterFacts(**CLUSTER, schedulable_control_planes=True)
    main = control_plane_documents(without_workers, CONTROL_PLANE)[0]

    assert main["cluster"]["allowSchedulingOnControlPlanes"] is True
    assert main["machine"]["nodeLabels"][
        "node.kubernetes.io/exclude-from-external-load-balancers"
    ] == {"$patch": "delete"}


def test_worker_taints_are_given_at_registration_because_kubelets_may_not_add_them_later() -> None:
    machine = worker_documents(CLUSTER, WORKER)[0]["machine"]

    assert machine["kubelet"]["extraConfig"]["registerWithTaints"] == [
        {"key": "dedicated", "value": "db", "effect": "NoSchedule"}
    ]
    assert "nodeTaints" not in machine


def test_the_cloud_provider_and_the_serving_certificates_are_settings_of_every_node() -> None:
    """When disabled, they leave the configs unchanged, as the golden files verify."""
    switched_on = ClusterFacts(
        **CLUSTER, external_cloud_provider=True, kubelet_serving_certificates=True
    )
    for documents in (
        control_plane_documents(switched_on, CONTROL_PLANE),
        worker_documents(switched_on, WORKER),
    ):
        assert documents[0]["cluster"]["externalCloudProvider"] == {"enabled": True}
        kubelet = documents[0]["machine"]["kubelet"]
        assert kubelet["extraArgs"] == {"rotate-server-certificates": "true"}


def _own_patches(cluster):
    control_plane = own_patch(cluster, CONTROL_PLANE, (), is_worker=False)
    worker = own_patch(cluster, WORKER, (), is_worker=True)
    return [list(yaml.safe_load_all(text)) for text in (control_plane, worker)]


@pytest.mark.parametrize("is_trimmed", [True, False])
def test_the_encrypted_data_volume_allows_discards_only_if_it_is_trimmed(is_trimmed: bool) -> None:
    cluster = ClusterFacts(**CLUSTER, disk_encryption=True, filesystem_trim=is_trimmed)

    for documents in _own_patches(cluster):
        volumes = {
            document["name"]: document["encryption"]
            for document in documents
            if document.get("kind") == "VolumeConfig"
        }
        assert volumes["EPHEMERAL"].get("allowDiscards", False) is is_trimmed
        assert "allowDiscards" not in volumes["STATE"]


def test_a_key_that_oxide_sets_is_rejected_in_patches_unless_it_is_listed_here() -> None:
    def unowned(values: dict, prefix: str = "") -> set[str]:
        paths = set()
        for key, value in values.items():
            if (path := prefix + key) not in OWNED_PATHS:
                paths |= unowned(value, f"{path}.") if isinstance(value, dict) else {path}
        return paths

    cluster = {**dict.fromkeys(ClusterFacts.__optional_keys__, True), **CLUSTER}
    control_plane = control_plane_documents(cluster, CONTROL_PLANE)[0]
    worker = worker_documents(cluster, replace(WORKER, labels={}, annotations={}))[0]

    assert unowned(control_plane) | unowned(worker) == {
        # A patch adds to these lists.
        "machine.certSANs",
        "cluster.apiServer.certSANs",
        "machine.kubelet.extraConfig.registerWithTaints",
        # These have checks of their own.
        "machine.features.hostDNS.forwardKubeDNSToHost",
        "machine.nodeLabels.oxide/pool",
        "machine.nodeLabels.node.kubernetes.io/exclude-from-external-load-balancers.$patch",
        "cluster.allowSchedulingOnControlPlanes",
        # Users may run their own resolver, cloud controller or approver.
        "machine.features.hostDNS.enabled",
        "cluster.externalCloudProvider.enabled",
        "machine.kubelet.extraArgs.rotate-server-certificates",
    }


def _kubelets(**settings) -> dict[str, dict]:
    """Run the program, and return `machine.kubelet` of Oxide's patch by node name."""
    kubelets = {}

    class Mocks(testing.Mocks):
        def call(self, args):
            if args.token == "talos:machine/getConfiguration:getConfiguration":
                main, host, *_ = yaml.safe_load_all(args.args["configPatches"][0])
                kubelets[host["hostname"]] = main["machine"]["kubelet"]
            return super().call(args)

    pool = {"name": "db", "count": 1, "taints": ["dedicated=db:NoSchedule"]}
    config = {"clusterName": "demo", "controlPlanes": 1, "workers": 1, "workerPools": [pool]}
    testing.run(ROOT / "__main__.py", config=config | settings, mocks=Mocks())
    return kubelets


def test_a_setting_reaches_every_kubelet_and_a_pool_keeps_its_taints() -> None:
    kubelets = _kubelets(talos={"signedKubeletCertificates": True})

    for node in ("demo-cp-1", "demo-worker-1", "demo-db-1"):
        assert kubelets[node]["extraArgs"] == {"rotate-server-certificates": "true"}
    assert kubelets["demo-db-1"]["extraConfig"] == {"registerWithTaints": WORKER.taints}


def test_workload_isolation_is_enabled_on_nodes_of_both_roles() -> None:
    cluster = ClusterFacts(**CLUSTER, workload_isolation=True)
    profile = {"apiVersion": "v1alpha1", "kind": "SecurityProfileConfig", "workloadIsolation": True}

    assert [profile in documents for documents in _own_patches(cluster)] == [True, True]
