"""The checks that prevent an add-on in use from being disabled."""

from collections.abc import Mapping
from typing import Any

import pytest

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.cluster.addons import addon_guard
from oxide_components.cluster.addons.addon_guard import switch_off_refusals
from oxide_components.provider.bootstrap.api_gate import ApiGateLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle

PASSPHRASE = {"name": "hcloud-csi-encryption", "namespace": "kube-system"}
VOLUME = {
    "metadata": {"name": "pv-1"},
    "spec": {"csi": {"driver": "csi.hetzner.cloud"}},
}
ENCRYPTED_VOLUME = {
    "metadata": {"name": "pv-4"},
    "spec": {
        "csi": {"driver": "csi.hetzner.cloud", "nodePublishSecretRef": PASSPHRASE},
        "storageClassName": "hcloud-volumes-encrypted",
    },
}
FOREIGN_VOLUME = {"metadata": {"name": "pv-2"}, "spec": {"csi": {"driver": "nfs.csi.k8s.io"}}}
LOCAL_VOLUME = {"metadata": {"name": "pv-3"}, "spec": {"hostPath": {"path": "/x"}}}


def service(name: str, kind: str, **spec: str) -> dict[str, Any]:
    return {"metadata": {"name": name, "namespace": "shop"}, "spec": {"type": kind, **spec}}


class Cluster(KubernetesApi):
    """Answers look-ups with fixed lists."""

    def __init__(self, lists: Mapping[str, list[dict[str, Any]]]) -> None:
        self.lists = lists
        self.requested_paths: list[str] = []

    def __call__(self, _kubeconfig: str, timeout: float) -> Cluster:
        assert timeout < 10, "a preview waits for it"
        return self

    def items(self, path: str) -> list[dict[str, Any]]:
        self.requested_paths.append(path)
        if path not in self.lists:
            raise ApiUnavailableError("https://192.0.2.1:6443: timed out")
        return self.lists[path]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster({})
    monkeypatch.setattr(addon_guard, "KubernetesApi", cluster)
    return cluster


def test_csi_cannot_be_disabled_while_its_volumes_exist(cluster: Cluster) -> None:
    cluster.lists = {"/api/v1/persistentvolumes": [VOLUME, FOREIGN_VOLUME, LOCAL_VOLUME]}

    (refusal,) = switch_off_refusals(["csi"], [], "kubeconfig")

    assert "oxide:addons.csi cannot be disabled" in refusal
    assert "1 PersistentVolume " in refusal
    assert "(pv-1)" in refusal
    assert "kubectl get pvc -A" in refusal


def test_the_encrypted_class_cannot_be_disabled_while_volumes_use_it(cluster: Cluster) -> None:
    cluster.lists = {"/api/v1/persistentvolumes": [VOLUME, ENCRYPTED_VOLUME]}
    before = ["csi", "csi.encryptedStorageClass"]

    (refusal,) = switch_off_refusals(before, ["csi"], "kubeconfig")

    assert "oxide:addons.csi.encryptedStorageClass cannot be disabled" in refusal
    assert "1 PersistentVolume could never be decrypted" in refusal
    assert "(pv-4)" in refusal
    # Only one reason is reported if the whole driver would be removed.
    assert len(switch_off_refusals(before, [], "kubeconfig")) == 1


@pytest.mark.parametrize(
    ("secret", "is_refused"),
    [
        (PASSPHRASE, True),
        ({**PASSPHRASE, "namespace": "shop"}, False),
        ({**PASSPHRASE, "name": "own"}, False),
    ],
)
def test_the_passphrase_is_kept_for_a_volume_of_any_class(cluster, secret, is_refused):
    spec = {"storageClassName": "hcloud-volumes-retain", "csi": {"nodePublishSecretRef": secret}}
    cluster.lists = {"/api/v1/persistentvolumes": [LOCAL_VOLUME, {**VOLUME, "spec": spec}]}

    refusals = switch_off_refusals(["csi", "csi.encryptedStorageClass"], ["csi"], "kubeconfig")

    assert bool(refusals) == is_refused


def test_the_cloud_controller_cannot_be_disabled_while_it_has_load_balancers(
    cluster: Cluster,
) -> None:
    cluster.lists = {
        "/api/v1/services": [
            service("web", "LoadBalancer"),
            service("inner", "ClusterIP"),
            service("own", "LoadBalancer", loadBalancerClass="io.cilium/node"),
        ]
    }

    (refusal,) = switch_off_refusals(["cloudController"], [], "kubeconfig")

    assert "oxide:addons.cloudController cannot be disabled" in refusal
    assert "(shop/web)" in refusal


def test_unused_add_ons_can_be_disabled(cluster: Cluster) -> None:
    cluster.lists = {
        "/api/v1/services": [service("inner", "ClusterIP")],
        "/api/v1/persistentvolumes": [FOREIGN_VOLUME],
    }

    assert switch_off_refusals(["cloudController", "csi"], [], "kubeconfig") == []


def test_an_add_on_cannot_be_disabled_while_the_api_is_unreachable(cluster: Cluster) -> None:
    (refusal,) = switch_off_refusals(["csi"], [], "kubeconfig")

    assert "does not answer: https://192.0.2.1:6443: timed out" in refusal


def test_the_error_counts_all_services_and_names_the_first_five(cluster: Cluster) -> None:
    cluster.lists = {
        "/api/v1/services": [service(f"web-{number}", "LoadBalancer") for number in range(8)]
    }

    (refusal,) = switch_off_refusals(["cloudController"], ["csi"], "kubeconfig")

    assert "8 Services" in refusal
    assert "shop/web-4 and 3 more" in refusal


@pytest.mark.parametrize("after", [["csi"], ["csi", "cloudController"]])
def test_nothing_is_queried_while_nothing_is_disabled(cluster: Cluster, after: list[str]) -> None:
    assert switch_off_refusals(["csi"], after, "kubeconfig") == []
    assert cluster.requested_paths == []


def test_the_api_gate_rejects_disabling_a_used_add_on_and_diffs_the_add_ons(
    cluster: Cluster,
) -> None:
    gate = DictLifeCycle(ApiGateLifeCycle())
    cluster.lists = {"/api/v1/persistentvolumes": [VOLUME]}
    olds = {"kubeconfig": "old", "addons": ["csi"]}

    assert len(gate.check(olds, {"kubeconfig": "new", "addons": []}).failures) == 1
    # Before the first `up` there is no cluster to ask.
    assert gate.check({}, {"kubeconfig": object(), "addons": []}).failures == []
    assert gate.diff("x", {"kubeconfig": "old"}, {"kubeconfig": "new", "addons": ["csi"]}).changes
    assert not gate.diff("x", {"kubeconfig": "old"}, {"kubeconfig": "new", "addons": []}).changes
