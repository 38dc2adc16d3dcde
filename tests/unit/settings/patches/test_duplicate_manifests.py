"""Talos manifests that install what an add-on installs."""

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.patch_settings import document, patches
from tests.support.stack_values import raw

APPROVER = "kubelet-serving-cert-approver"
GUIDE = (
    f"https://raw.githubusercontent.com/alex1989hu/{APPROVER}/main/deploy/standalone-install.yaml"
)
LATEST = "releases/latest/download"
METRICS = f"https://github.com/kubernetes-sigs/metrics-server/{LATEST}/components.yaml"
CONTROLLER = f"https://github.com/hetznercloud/hcloud-cloud-controller-manager/{LATEST}/ccm.yaml"
BINDING = f"{{kind: ClusterRoleBinding, metadata: {{name: {APPROVER}}}}}"
MONITOR = f"{{kind: ServiceMonitor, metadata: {{name: {APPROVER}}}}}"


def _extra(*urls):
    return {"cluster": {"extraManifests": list(urls)}}


def _inline(contents):
    return {"cluster": {"inlineManifests": [{"name": "a", "contents": contents}]}}


@pytest.mark.parametrize(
    ("patch", "setting"),
    [
        (_extra(GUIDE), "addons.metricsServer"),
        (_extra(GUIDE), "talos.signedKubeletCertificates"),
        (_extra(METRICS), "addons.metricsServer"),
        (_extra(CONTROLLER), "addons.cloudController"),
        (_inline(f"{MONITOR}\n---\n{BINDING}"), "addons.metricsServer"),
        (document("KubeExternalManifestConfig", name="a", url=GUIDE), "addons.metricsServer"),
        (document("KubeInlineManifestConfig", name="a", manifest=BINDING), "addons.metricsServer"),
    ],
)
def test_a_manifest_is_rejected_only_beside_its_setting(patch, setting):
    settings = patches(patch, place="controlPlanes")
    ClusterConfig.parse(raw(settings))

    with pytest.raises(ConfigError, match=f"conflicts with the one of {setting}"):
        ClusterConfig.parse(raw(settings | {setting: True}))


@pytest.mark.parametrize(
    "patch",
    [
        _extra(f"https://example.com/{APPROVER}-monitor.yaml"),
        _extra("https://example.com/metrics-server/dashboard.yaml"),
        _inline(MONITOR),
    ],
)
def test_a_manifest_that_only_refers_to_an_add_on_is_silent(patch):
    settings = patches(patch, place="controlPlanes") | {"addons.metricsServer": True}

    assert ClusterConfig.parse(raw(settings)).warnings == ()
