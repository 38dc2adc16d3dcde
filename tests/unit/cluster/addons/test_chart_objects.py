"""The preview compares an add-on's objects and the CRDs that its values need with the cluster."""

import pytest
from pulumi.output import Unknown

from oxide_components import Cluster
from oxide_components.clients.kubernetes.helm_history import owned_by
from oxide_components.clients.kubernetes.kinds import CustomResourceDefinition
from oxide_components.cluster.addons import needed_crds
from oxide_components.provider.addons import release_drift
from oxide_components.provider.addons.release_drift import ReleaseDrift, ReleaseDriftLifeCycle
from tests.support.certificates import kubeconfig
from tests.support.fakes.kubernetes.stored_objects import APPS, StoredObjects
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle
from tests.support.recording import record

CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
MONITOR = {"serviceMonitor": {"enabled": True}}
KUBECONFIG = kubeconfig(300)


@pytest.fixture
def cluster(monkeypatch):
    return StoredObjects(monkeypatch)


@pytest.fixture(autouse=True)
def warnings(monkeypatch, offline):
    logged = []
    for module in (release_drift, needed_crds):
        monkeypatch.setattr(module, "log_warning", lambda _, text: logged.append(text))
    return logged


def inputs(**settings):
    args = {"admin_cidrs": ["203.0.113.7/32"], "control_planes": 1, "workers": 0, **settings}
    (drift,) = record(lambda: Cluster("x", args)).of_type(ReleaseDrift.type_token)
    return {**drift.inputs, "kubeconfig": KUBECONFIG}


def errors(olds, news):
    return [
        failure.reason
        for failure in DictLifeCycle(ReleaseDriftLifeCycle()).check(olds, news).failures
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("addon", "setting", "name"),
    [
        ("metrics_server", "metricsServer", "metrics-server"),
        ("csi", "csi", "hcloud-csi-controller"),
        ("cloud_controller", "cloudController", "hcloud-cloud-controller-manager"),
    ],
)
def test_an_add_on_that_a_user_has_installed_is_rejected(cluster, addon, setting, name):
    olds = inputs()
    news = inputs(addons={addon: True})
    assert errors(olds, news) == []
    cluster.add(f"{APPS}/deployments", {"metadata": {"name": name}})

    (error,) = errors(olds, news)

    assert error.startswith(f"oxide:addons.{setting}: ")
    assert f"`kubectl -n kube-system delete deployment/{name}`" in error
    assert errors({**olds, "objects": None}, news) == errors({}, news) == [error]
    assert errors(news, news) == errors({**news, "objects": None}, news) == []


def test_the_error_names_the_helm_release_that_owns_a_conflicting_object(cluster):
    annotations = {"meta.helm.sh/release-name": "ms", "meta.helm.sh/release-namespace": "tools"}
    metadata = {"name": "v1beta1.metrics.k8s.io", "annotations": annotations}
    cluster.add("/apis/apiregistration.k8s.io/v1/apiservices", {"metadata": metadata})
    olds = inputs()

    (error,) = errors(olds, inputs(addons={"metrics_server": True}))

    assert "run `helm -n tools uninstall ms`," in error
    without = {"values": {"apiService": {"create": False}}}
    assert errors(olds, inputs(addons={"metrics_server": without})) == []


def test_an_installed_add_on_and_an_unreachable_cluster_are_not_rejected(cluster):
    cluster.add(f"{APPS}/deployments", {"metadata": {"name": "metrics-server"}})
    cluster.add_revision("metrics-server", 1, "deployed")
    news = inputs(addons={"metrics_server": True})
    assert errors({}, news) == []

    cluster.unreachable.add("https://127.0.0.1:6443")
    assert errors(inputs(), news) == []


def test_a_users_encrypted_class_conflicts_with_the_setting(cluster):
    cluster.add(CLASSES, {"metadata": {"name": "hcloud-volumes-encrypted"}})
    encrypted = inputs(addons={"csi": {"encrypted_storage_class": True}})

    (error,) = errors(inputs(addons={"csi": True}), encrypted)

    assert "delete storageclass/hcloud-volumes-encrypted`" in error


@pytest.mark.parametrize(
    "change",
    [
        {"reclaim_policy": "Delete"},
        {"values": {"storageClasses": [{"name": "hcloud-volumes", "reclaimPolicy": "Delete"}]}},
    ],
)
def test_an_immutable_field_of_a_storage_class_cannot_change(cluster, change):
    metadata = {"name": "hcloud-volumes", **owned_by("hcloud-csi")}
    cluster.add(CLASSES, {"metadata": metadata, "reclaimPolicy": "Retain"})
    olds = inputs(addons={"csi": True})
    news = inputs(addons={"csi": change})

    (error,) = errors(olds, news)

    assert "`kubectl delete storageclass/hcloud-volumes`" in error
    assert errors(news, olds) == []
    del cluster.objects[f"{CLASSES}/hcloud-volumes"]
    assert errors(olds, news) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "text"),
    [
        (
            {"cilium": {"values": {"operator": {"prometheus": MONITOR}}}},
            "cilium.values.operator.prometheus.serviceMonitor.enabled: true needs the CRD "
            "servicemonitors.",
        ),
        (
            {"cilium": {"values": {"hubble": {"tls": {"auto": {"method": "certmanager"}}}}}},
            "cilium.values.hubble.tls.auto.method: certmanager needs the CRD certificates.",
        ),
        (
            {"addons": {"csi": {"values": {"metrics": {"enabled": True, **MONITOR}}}}},
            "addons.csi.values.metrics.serviceMonitor.enabled: ",
        ),
        (
            {"addons": {"metrics_server": {"values": {"tls": {"type": "cert-manager"}}}}},
            "addons.metricsServer.values.tls.type: ",
        ),
        (
            {"addons": {"cloud_controller": {"values": {"podMonitor": {"enabled": True}}}}},
            "addons.cloudController.values.podMonitor.enabled: true needs the CRD podmonitors.",
        ),
    ],
)
def test_a_new_cluster_warns_of_a_value_that_needs_a_crd(warnings, settings, text):
    assert errors({}, {**inputs(**settings), "kubeconfig": Unknown()}) == []

    (warning,) = warnings
    assert warning.startswith(f"oxide:{text}")
    assert "a new cluster" in warning


def test_a_disabled_feature_needs_no_crd(warnings):
    news = inputs(cilium={"values": {"prometheus": {"enabled": False, **MONITOR}}})

    assert errors({}, {**news, "kubeconfig": Unknown()}) == warnings == []


def test_an_existing_cluster_warns_only_if_it_lacks_the_crd(cluster, warnings):
    olds = inputs()
    news = inputs(cilium={"values": {"prometheus": MONITOR}})
    errors(olds, news)
    assert "which the cluster does not have" in warnings.pop()

    errors(news, news)
    cluster.add(
        CustomResourceDefinition.collection(),
        {"metadata": {"name": "servicemonitors.monitoring.coreos.com"}},
    )
    errors(olds, news)
    assert warnings == []
