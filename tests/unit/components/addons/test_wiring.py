"""The resources that a cluster declares for its add-ons."""

import json
from typing import Any

import pulumi
import pytest
import yaml

from oxide_components import Cluster
from oxide_components.clients.hetzner.account import Account
from oxide_components.common.facts.versions import (
    METRICS_SERVER_CHART_VERSION,
    OLDER_METRICS_SERVER_CHART_VERSION,
)
from oxide_components.components.addons.credentials import hcloud_credentials
from oxide_components.components.assembly import autoscaling
from tests.support.recording import IDENTITY, Recorder, record, resolve

RELEASE = "kubernetes:helm.sh/v3:Release"
SECRET = "kubernetes:core/v1:Secret"
TOKEN = "planted-token-of-many-characters"


@pytest.fixture(autouse=True)
def _token(monkeypatch: pytest.MonkeyPatch, no_hetzner: None) -> None:
    monkeypatch.setenv("HCLOUD_TOKEN", TOKEN)


def _record_cluster(**addons: Any) -> Recorder:
    args = {"admin_cidrs": ["203.0.113.7/32"], "location": "fsn1", "addons": addons}
    return record(lambda: Cluster("x", args))


def test_the_identity_knows_of_gateways_whose_crds_come_from_a_file(tmp_path):
    """It warns about them before a Cilium upgrade."""
    file = tmp_path / "crds.yaml"
    file.write_text("kind: CustomResourceDefinition")
    cilium = {"gateway_api": True, "gateway_api_manifest": str(file)}

    recorder = record(lambda: Cluster("x", {"admin_cidrs": ["203.0.113.7/32"], "cilium": cilium}))

    assert recorder.named("x-identity").inputs["gateway_api"] == str(file)


def test_the_token_is_in_one_secret_and_nowhere_in_plain_text() -> None:
    recorder = _record_cluster(csi=True)
    secret = recorder.named("x-hcloud", SECRET)

    assert secret.inputs["metadata"] == {"name": "hcloud", "namespace": "kube-system"}
    assert secret.inputs["stringData"]["token"] == TOKEN
    assert "stringData" in secret.secret_inputs
    others = [
        resource.inputs
        for resource in recorder.registrations
        if resource.name not in ("x-hcloud", "x-oxide")
    ]
    assert TOKEN not in str(others)


def test_the_token_fingerprint_is_not_secret_and_not_part_of_the_token() -> None:
    credentials = []

    def build() -> None:
        credentials.append(hcloud_credentials("one", Account(), 4711, pulumi.ResourceOptions()))

    record(build)
    fingerprint, is_secret = resolve(credentials[0].fingerprint)

    assert not is_secret
    assert len(fingerprint) == 16
    assert fingerprint not in TOKEN


def test_the_controller_reads_the_token_from_the_secret() -> None:
    values = {"env": {"HCLOUD_LOAD_BALANCERS_TYPE": {"value": "lb21"}}}
    release = _record_cluster(cloud_controller={"values": values}).named(
        "x-cloud-controller", RELEASE
    )

    assert release.inputs["skipAwait"] is True
    assert release.inputs["namespace"] == "kube-system"
    assert release.inputs["repositoryOpts"] == {"repo": "https://charts.hetzner.cloud"}
    environment = release.inputs["values"]["env"]
    assert environment["HCLOUD_TOKEN"]["valueFrom"]["secretKeyRef"]["name"] == "hcloud"
    assert environment["HCLOUD_LOAD_BALANCERS_TYPE"] == {"value": "lb21"}
    assert environment["HCLOUD_LOAD_BALANCERS_LOCATION"] == {"value": "fsn1"}


def test_the_controller_is_waited_for_before_and_after_the_nodes() -> None:
    recorder = _record_cluster(cloud_controller=True)

    for wait in ("x-cilium-rollout", "x-addons-rollout"):
        revisions = recorder.named(wait).inputs["revisions"]
        assert sorted(revisions) == ["cilium", "hcloud-cloud-controller-manager"]


def test_the_csi_driver_is_awaited_and_has_no_passphrase_by_default() -> None:
    recorder = _record_cluster(csi={"chart": "./charts/hcloud-csi"})
    release = recorder.named("x-csi", RELEASE)

    assert release.inputs["name"] in recorder.named("x-addons-rollout").inputs["revisions"]
    # A chart with a path has no repository.
    assert "repositoryOpts" not in release.inputs
    assert [resource.name for resource in recorder.of_type(SECRET)] == ["x-hcloud"]


def test_an_encrypted_storage_class_depends_on_its_passphrase() -> None:
    recorder = _record_cluster(csi={"encrypted_storage_class": True})
    secret = recorder.named("x-csi-encryption", SECRET)

    assert "x-csi-encryption" in recorder.named("x-csi", RELEASE).dependencies
    assert "x-csi-passphrase" in secret.dependencies
    assert secret.inputs["metadata"]["name"] == "hcloud-csi-encryption"
    assert "kubeconfig" in recorder.named("x-csi-passphrase").secret_inputs
    # Disabling it is rejected while volumes need it.
    guarded = recorder.named("x-cp-api").inputs["addons"]
    assert guarded == ["csi", "csi.encryptedStorageClass"]


def test_objects_restored_from_a_snapshot_are_adopted() -> None:
    provider = _record_cluster().named("x-kubernetes")

    assert (provider.inputs["upsertExistingObjects"], provider.inputs["enablePatchForce"]) == (
        "true",
        "true",
    )


def test_the_approver_cannot_approve_client_certificates() -> None:
    recorder = _record_cluster(metrics_server=True)
    role = recorder.named("x-certificate-approver-clusterrole")

    (signers,) = (rule for rule in role.inputs["rules"] if rule["resources"] == ["signers"])
    assert signers["resourceNames"] == ["kubernetes.io/kubelet-serving"]
    assert recorder.named("x-metrics-server", RELEASE).inputs["name"] == "metrics-server"


def test_the_approver_runs_before_the_cloud_controller_has_initialized_a_node() -> None:
    deployment = _record_cluster(metrics_server=True).named("x-certificate-approver-deployment")

    tolerated = {
        toleration["key"]
        for toleration in deployment.inputs["spec"]["template"]["spec"]["tolerations"]
    }
    assert "node.cloudprovider.kubernetes.io/uninitialized" in tolerated


def _record_autoscaled(own_fallbacks: list[str] | None = None, **settings: Any) -> Recorder:
    pool = {"name": "batch", "autoscale": {"min": 1, "max": 5}, "server_type": "cax21"}
    pool["fallback_server_types"] = own_fallbacks
    args = {
        "admin_cidrs": ["203.0.113.7/32"],
        "addons": {"cloud_controller": True},
        "worker_pools": [{**pool, "taints": [{"key": "batch", "effect": "NoSchedule"}]}],
        **settings,
    }
    return record(lambda: Cluster("x", args))


def test_the_autoscaler_gets_its_node_configs_only_from_a_secret() -> None:
    recorder = _record_autoscaled()
    secret = recorder.named("x-autoscaler-config", SECRET)
    deployment = recorder.named("x-autoscaler")
    (group, config), *others = json.loads(secret.inputs["stringData"]["cluster.json"])[
        "nodeConfigs"
    ].items()

    assert others == []
    assert "stringData" in secret.secret_inputs
    # Select the image by label: a Talos upgrade deletes the snapshot that an ID would refer to.
    assert config["imagesForArch"] == {"arm64": "cluster=x,talos-image=arm"}
    assert config["taints"] == [{"key": "batch", "value": "", "effect": "NoSchedule"}]
    assert config["serverLabels"].items() >= {"cluster": "x", "pool": "batch"}.items()
    (container,) = deployment.inputs["spec"]["template"]["spec"]["containers"]
    assert f"--nodes=1:5:cax21:nbg1:{group}" in container["command"]
    assert {"name": "HCLOUD_SSH_KEY", "value": "77"} in container["env"]
    assert "planted" not in str(deployment.inputs)


def test_the_clusters_fallback_types_add_no_autoscaled_node_and_keep_the_existing_ones() -> None:
    recorder = _record_autoscaled(fallback_server_types=["cpx32", "cax31"])
    secret = recorder.named("x-autoscaler-config", SECRET)
    first, second = sorted(json.loads(secret.inputs["stringData"]["cluster.json"])["nodeConfigs"])
    (container,) = recorder.named("x-autoscaler").inputs["spec"]["template"]["spec"]["containers"]

    closed = f"0:0:cax31:nbg1:{first}-cax31"
    assert second == f"{first}-cax31"
    assert container["command"][-2:] == [f"--nodes=1:5:cax21:nbg1:{first}", f"--nodes={closed}"]
    assert recorder.named("x-batch-nodes").inputs["fallback_options"] == [closed]


def test_the_autoscaler_gets_a_group_of_lower_priority_for_each_fallback_type() -> None:
    recorder = _record_autoscaled(["cax31"], fallback_server_types=["cpx32"])
    secret = recorder.named("x-autoscaler-config", SECRET)
    configs = json.loads(secret.inputs["stringData"]["cluster.json"])["nodeConfigs"]
    first, second = sorted(configs)
    (container,) = recorder.named("x-autoscaler").inputs["spec"]["template"]["spec"]["containers"]
    priorities = recorder.named("x-autoscaler-priorities").inputs

    assert container["command"][-3:] == [
        "--expander=priority,least-waste",
        f"--nodes=1:5:cax21:nbg1:{first}",
        f"--nodes=0:5:cax31:nbg1:{second}",
    ]
    assert priorities["metadata"]["name"] == "cluster-autoscaler-priority-expander"
    assert yaml.safe_load(priorities["data"]["priorities"]) == {
        100: [f"^{first}$"],
        99: [f"^{second}$"],
    }
    assert configs[second]["labels"]["node.kubernetes.io/instance-type"] == "cax31"
    assert configs[second]["serverLabels"] == configs[first]["serverLabels"]
    assert recorder.named("x-batch-nodes").inputs["fallback_options"] == [
        f"0:5:cax31:nbg1:{second}"
    ]


def test_the_autoscalers_node_template_has_every_label_and_taint() -> None:
    """It scales up an empty pool only for pods that would fit its nodes."""
    register = {"register-with-taints": "gpu=:NoSchedule", "node-labels": "rack=r1,kind=none"}
    patches = [
        {"machine": {"nodeLabels": {"disk": "ssd", "kind": "all"}}},
        {"machine": {"nodeLabels": {"kind": "worker"}, "kubelet": {"extraArgs": register}}},
    ]
    secret = _record_autoscaled(
        talos={
            "patches": {"all": [json.dumps(patches[0])], "workers": [json.dumps(patches[1])]},
            "extensions": ["siderolabs/gvisor"],
        }
    ).named("x-autoscaler-config", SECRET)
    ((group, config),) = json.loads(secret.inputs["stringData"]["cluster.json"])[
        "nodeConfigs"
    ].items()

    assert config["labels"] == {
        "beta.kubernetes.io/arch": "arm64",
        "beta.kubernetes.io/instance-type": "cax21",
        "beta.kubernetes.io/os": "linux",
        "csi.hetzner.cloud/location": "nbg1",
        "disk": "ssd",
        "extensions.talos.dev/gvisor": "",
        "failure-domain.beta.kubernetes.io/region": "nbg1",
        "failure-domain.beta.kubernetes.io/zone": "nbg1-dc3",
        "hcloud/node-group": group,
        "instance.hetzner.cloud/provided-by": "cloud",
        "kind": "none",
        "kubernetes.io/arch": "arm64",
        "kubernetes.io/os": "linux",
        "node.kubernetes.io/instance-type": "cax21",
        "oxide/pool": "batch",
        "rack": "r1",
        "topology.kubernetes.io/region": "nbg1",
        "topology.kubernetes.io/zone": "nbg1-dc3",
    }
    assert config["taints"] == [{"key": "gpu", "value": "", "effect": "NoSchedule"}]


def test_the_node_template_has_no_zone_if_zone_labels_are_disabled() -> None:
    environment = {"HCLOUD_INSTANCES_ZONE_LABEL_ENABLED": {"value": "false"}}
    controller = {"values": {"env": environment}}
    secret = _record_autoscaled(addons={"cloud_controller": controller}).named(
        "x-autoscaler-config", SECRET
    )
    (config,) = json.loads(secret.inputs["stringData"]["cluster.json"])["nodeConfigs"].values()

    assert "topology.kubernetes.io/region" in config["labels"]
    assert not [key for key in config["labels"] if key.endswith("/zone")]


@pytest.mark.parametrize("has_user_volume", [False, True])
def test_the_autoscaler_keeps_local_storage_if_a_pool_has_a_user_volume(
    monkeypatch: pytest.MonkeyPatch, has_user_volume: bool
) -> None:
    # The mocks apply no patches.
    volume = "---\n{apiVersion: v1alpha1, kind: UserVolumeConfig, name: data}\n"
    text = "version: v1alpha1\n" + (volume if has_user_volume else "")
    monkeypatch.setattr(autoscaling, "machine_configuration", lambda *_: pulumi.Output.secret(text))
    deployment = _record_autoscaled().named("x-autoscaler")
    (container,) = deployment.inputs["spec"]["template"]["spec"]["containers"]

    assert f"--skip-nodes-with-local-storage={json.dumps(has_user_volume)}" in container["command"]
    assert "spec" not in deployment.secret_inputs


def test_the_autoscaler_gets_the_id_of_a_custom_image() -> None:
    arm = {"control_plane_server_type": "cax21", "worker_server_type": "cax21"}
    secret = _record_autoscaled(talos={"image": "815"}, **arm).named("x-autoscaler-config", SECRET)
    (config,) = json.loads(secret.inputs["stringData"]["cluster.json"])["nodeConfigs"].values()

    assert config["imagesForArch"] == {"arm64": "815"}


def test_an_autoscaled_pool_awaits_the_autoscaler_and_is_deleted_with_the_cluster() -> None:
    recorder = _record_autoscaled()
    nodes = recorder.named("x-batch-nodes")
    secret = recorder.named("x-autoscaler-config", SECRET)
    group = json.loads(secret.inputs["stringData"]["cluster.json"])["nodeConfigs"].popitem()[1]

    assert nodes.type == "oxide:index:AutoscaledPool"
    assert nodes.inputs["config"] == group["serverLabels"]["config"]
    assert "x-autoscaler-rollout" in nodes.dependencies
    assert "x-autoscaler" in recorder.named("x-autoscaler-rollout").dependencies
    assert nodes.deleted_with == "x-identity"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rollout", "hold_reason"),
    [
        ({}, ""),
        ({"canary": ["batch"]}, ""),
        ({"canary": ["cp"]}, "rollout.canary"),
        ({"pause": True, "canary": ["batch"]}, "rollout.pause"),
    ],
)
def test_a_paused_rollout_holds_an_autoscaled_pool_even_as_the_canary(
    rollout: dict[str, Any], hold_reason: str
) -> None:
    assert _record_autoscaled(rollout=rollout).named("x-batch-nodes").inputs["held"] == hold_reason


def test_nodes_and_autoscaled_pools_get_the_rollout_settings() -> None:
    rollout = {"drain_timeout": 111, "node_timeout": 222, "max_unavailable": 3}
    registrations = _record_autoscaled(rollout=rollout).registrations
    for key, value in rollout.items():
        values_by_type = {
            resource.type: resource.inputs[key]
            for resource in registrations
            if key in resource.inputs
        }

        assert set(values_by_type.values()) == {value}
        assert values_by_type.keys() >= {"oxide:index:AutoscaledPool", "oxide:index:Node"}


def test_private_workers_of_the_autoscaler_have_no_firewall() -> None:
    settings = {"network": {"public_nodes": "controlPlanes", "nat_gateway": "10.0.2.2"}}
    (container,) = (
        _record_autoscaled(**settings)
        .named("x-autoscaler")
        .inputs["spec"]["template"]["spec"]["containers"]
    )
    environment = {variable["name"]: variable.get("value") for variable in container["env"]}

    assert "HCLOUD_FIREWALL" not in environment
    assert (environment["HCLOUD_PUBLIC_IPV4"], environment["HCLOUD_PUBLIC_IPV6"]) == (
        "false",
        "false",
    )


@pytest.mark.parametrize("has_approver", [True, False])
def test_the_approver_is_checked_for_conflicts_only_if_it_is_installed(has_approver: bool) -> None:
    drift = _record_cluster(metrics_server=has_approver).named("x-release-drift")

    assert ("kubelet-serving-cert-approver" in str(drift.inputs)) == has_approver


@pytest.mark.parametrize(
    ("kubernetes", "chart", "version"),
    [
        ("1.33.13", True, OLDER_METRICS_SERVER_CHART_VERSION),
        ("1.34.10", True, METRICS_SERVER_CHART_VERSION),
        ("1.34.10", {"version": "3.12.2"}, "3.12.2"),
    ],
)
def test_the_default_metrics_server_supports_the_recorded_kubernetes_version(
    monkeypatch, kubernetes, chart, version
):
    monkeypatch.setitem(IDENTITY, "kubernetes_version", kubernetes)

    recorder = _record_cluster(metrics_server=chart)

    assert recorder.named("x-metrics-server", RELEASE).inputs["version"] == version
