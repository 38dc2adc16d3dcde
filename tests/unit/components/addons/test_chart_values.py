"""The add-ons' Helm values that running clusters depend on."""

from dataclasses import replace
from typing import Any

import pytest

from oxide_components.common.facts.ports import KUBEPRISM_HOST, KUBEPRISM_PORT
from oxide_components.components.addons.certificate_approver import RULES
from oxide_components.components.addons.chart_values import (
    metrics_server_values,
)
from oxide_components.settings.checks.helm_values import weaknesses
from tests.support.chart_values import CREDENTIALS, controller, csi

pytestmark = pytest.mark.usefixtures("no_hetzner")


def test_the_cloud_controller_can_start_before_the_cni() -> None:
    values = controller()

    assert values["networking"]["enabled"] is True
    assert values["env"]["KUBERNETES_SERVICE_HOST"] == {"value": KUBEPRISM_HOST}
    assert values["env"]["KUBERNETES_SERVICE_PORT"] == {"value": str(KUBEPRISM_PORT)}
    (toleration,) = values["additionalTolerations"]
    assert (toleration["key"], toleration["effect"]) == (
        "node.kubernetes.io/not-ready",
        "NoSchedule",
    )


NATIVE = {"network": {"cidr": "10.0.0.0/16"}, "cilium": {"routing_mode": "native"}}


@pytest.mark.parametrize(("settings", "text"), [(NATIVE, "true"), ({}, "false")])
def test_pod_routes_exist_with_native_routing_only(settings: dict[str, Any], text: str) -> None:
    environment = controller(**settings)["env"]

    assert environment["HCLOUD_NETWORK_ROUTES_ENABLED"] == {"value": text}


def test_load_balancers_use_private_ips_in_the_worker_subnet() -> None:
    environment = controller()["env"]

    assert environment["HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP"] == {"value": "true"}
    assert environment["HCLOUD_LOAD_BALANCERS_PRIVATE_SUBNET_IP_RANGE"] == {"value": "10.0.1.0/24"}
    assert environment["HCLOUD_LOAD_BALANCERS_LOCATION"] == {"value": "fsn1"}


def test_a_new_controller_pod_never_waits_for_the_port_of_the_old_one() -> None:
    assert controller(control_planes=1)["strategy"]["rollingUpdate"]["maxSurge"] == 0


@pytest.mark.parametrize(("control_planes", "pods"), [(1, 1), (3, 2), (5, 2)])
def test_controllers_have_as_many_pods_as_control_planes_and_at_most_two(
    control_planes: int, pods: int
) -> None:
    assert controller(control_planes=control_planes)["replicaCount"] == pods
    driver = csi(control_planes=control_planes)["controller"]
    assert driver["replicaCount"] == pods
    assert driver["podDisruptionBudget"]["create"] is (pods > 1)


def test_volumes_are_labelled_with_the_cluster_and_its_network() -> None:
    assert csi()["controller"]["volumeExtraLabels"] == {"cluster": "demo", "network": "4711"}


def test_csi_node_pods_use_the_host_network_and_tolerate_all_taints() -> None:
    node = csi()["node"]

    assert node["hostNetwork"] is True
    assert node["tolerations"] == [{"operator": "Exists"}]


@pytest.mark.parametrize("default", ["hcloud-volumes", "hcloud-volumes-encrypted", "none"])
def test_at_most_one_storage_class_is_the_default(default: str) -> None:
    classes = csi(encrypted_storage_class=True, default_storage_class=default)["storageClasses"]

    assert [storage_class["name"] for storage_class in classes] == [
        "hcloud-volumes",
        "hcloud-volumes-encrypted",
    ]
    assert [
        storage_class["name"] for storage_class in classes if storage_class["defaultStorageClass"]
    ] == ([default] if default != "none" else [])
    assert "extraParameters" not in classes[0]
    secret = classes[1]["extraParameters"]["csi.storage.k8s.io/node-publish-secret-name"]
    assert secret == "hcloud-csi-encryption"


def test_both_controllers_get_hcloud_endpoint_only_if_it_is_set(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert "HCLOUD_ENDPOINT" not in controller()["env"]
    assert csi()["controller"]["extraEnvVars"] == []
    endpoint = "http://127.0.0.1:1/v1"
    monkeypatch.setattr(
        "tests.support.chart_values.CREDENTIALS", replace(CREDENTIALS, endpoint=endpoint)
    )
    assert controller()["env"]["HCLOUD_ENDPOINT"] == {"value": endpoint}
    assert csi()["controller"]["extraEnvVars"] == [{"name": "HCLOUD_ENDPOINT", "value": endpoint}]


@pytest.mark.parametrize(("workers", "pods"), [(0, 1), (1, 1), (2, 2), (9, 2)])
def test_metrics_server_can_always_be_drained(workers: int, pods: int) -> None:
    values = metrics_server_values(schedulable_workers=workers)

    assert values["replicas"] == pods
    assert values["podDisruptionBudget"]["enabled"] is (pods > 1)


def test_the_approver_may_approve_only_kubelet_serving_certificates() -> None:
    (signers,) = (rule for rule in RULES if "signers" in rule["resources"])

    assert signers["resourceNames"] == ["kubernetes.io/kubelet-serving"]
    assert not [rule for rule in RULES if "*" in rule["verbs"] or "*" in rule["resources"]]


def test_oxides_own_helm_values_disable_no_protection() -> None:
    values_by_chart = {
        "hcloud-cloud-controller-manager": controller(),
        "hcloud-csi": csi(),
        "metrics-server": metrics_server_values(schedulable_workers=3),
    }
    assert [
        weakness
        for name, values in values_by_chart.items()
        for weakness in weaknesses(name, values)
    ] == []
