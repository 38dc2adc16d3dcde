"""A user's list in Helm values must keep the entries of Oxide's list."""

import json
import re
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pulumi
import pytest

from oxide_components import Cluster, testing
from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.components.addons import helm_release
from oxide_components.components.addons.chart_values import with_endpoint
from oxide_components.errors import ConfigError
from oxide_components.settings.chart_lists import ENCRYPTION_PARAMETERS
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.catalogue import OFFERS
from tests.support.certificates import kubeconfig
from tests.support.chart_values import CREDENTIALS, csi
from tests.support.fakes.kubernetes.stored_objects import StoredObjects
from tests.support.stack_values import pool, raw

pytestmark = pytest.mark.usefixtures("no_hetzner")

ENCRYPTED = {
    "addons.csi.encryptedStorageClass": True,
    "addons.csi.defaultStorageClass": "hcloud-volumes-encrypted",
}
KEPT = {"name": "kept", "reclaimPolicy": "Retain"}
DEFAULT = {**KEPT, "defaultStorageClass": True}
TAINTED = {"workerPools": [pool(taints=["db=a:NoSchedule"])]}
GPU = {"key": "gpu", "operator": "Exists"}


def messages(settings):
    """The errors of a new cluster, or else its warnings."""
    try:
        return [f"warning {text}" for text in ClusterConfig.parse(raw(settings)).warnings]
    except ConfigError as error:
        return [f"error {text}" for text in error.problems]


def own_classes():
    driver = csi(encrypted_storage_class=True, default_storage_class="hcloud-volumes-encrypted")
    return driver["storageClasses"]


@pytest.mark.parametrize(
    ("key", "entry", "others"),
    [
        (
            "addons.csi.values.storageClasses",
            KEPT,
            {"addons.csi.defaultStorageClass": "hcloud-volumes"},
        ),
        ("addons.csi.values.storageClasses", KEPT, ENCRYPTED),
        ("addons.csi.values.node.tolerations", GPU, TAINTED),
        ("addons.cloudController.values.additionalTolerations", GPU, {}),
    ],
)
def test_a_dropped_entry_is_a_warning_and_the_printed_entry_fixes_it(key, entry, others):
    entries = [entry]
    assert messages({**others, key: entries})[0].startswith(f"warning oxide:{key}: ")

    for _ in range(2):
        for message in messages({**others, key: entries}):
            entries.append(json.loads(re.findall(r"add (\{.*\}) to the list", message)[0]))

    assert messages({**others, key: entries}) == []


@pytest.mark.parametrize(
    "settings",
    [
        {"addons.csi.values.controller.tolerations": [{"operator": "Exists"}]},
        {"addons.csi.values.controller": {"tolerations": [], "nodeSelector": None}},
        {"addons.csi.values.controller.replicaCount": 1},
        {"cilium.values.hubble.metrics.enabled": ["dns"]},
        {"addons.csi.values.controller.tolerations": [GPU]},
        {"addons.csi.values.node.tolerations": [GPU]},
        {"addons.csi.values.node.tolerations": [{"key": "db", "value": "a"}], **TAINTED},
        {
            "addons.csi.values.node.tolerations": [{"effect": "NoSchedule", "operator": "Exists"}],
            **TAINTED,
        },
        {"addons.csi.values.storageClasses": []},
        {"addons.csi.values.storageClasses": [DEFAULT]},
        {"addons.csi.values.storageClasses": [KEPT], "addons.csi.defaultStorageClass": "none"},
        {
            "addons.csi.values.storageClasses": [
                {**DEFAULT, "extraParameters": ENCRYPTION_PARAMETERS}
            ],
            **ENCRYPTED,
        },
    ],
)
def test_a_harmless_list_is_accepted(settings):
    assert messages(settings) == []


def test_the_encrypted_class_must_keep_its_secret():
    plain, encrypted = own_classes()
    del encrypted["extraParameters"]
    settings = {**ENCRYPTED, "addons.csi.values.storageClasses": [plain, encrypted]}

    (message,) = messages(settings)

    assert "leaves the volumes of hcloud-volumes-encrypted unencrypted" in message
    encrypted["extraParameters"] = json.loads(re.findall(r"add (\{.*\}) to", message)[0])
    assert messages(settings) == []


def test_a_different_default_class_needs_the_setting():
    classes = [*own_classes(), {**KEPT, "defaultStorageClass": True}]
    settings = {**ENCRYPTED, "addons.csi.values.storageClasses": classes}

    (message,) = messages(settings)

    assert message.startswith("error")
    assert "storageClasses[2]: kept is an unencrypted default" in message
    assert messages({**settings, "addons.csi.defaultStorageClass": "none"}) == []


def test_dropped_cilium_capabilities_are_warnings():
    key = "cilium.values.securityContext.capabilities.cleanCiliumState"
    (message,) = messages({key: ["NET_ADMIN"]})
    assert message.startswith("warning")
    assert message.endswith("add SYS_ADMIN, SYS_RESOURCE to the list")
    assert messages({key: ["NET_ADMIN", "SYS_ADMIN", "SYS_RESOURCE"]}) == []


def test_an_existing_cluster_rejects_only_a_list_that_its_release_lacks(monkeypatch):
    cluster = StoredObjects(monkeypatch)
    monkeypatch.setenv("HCLOUD_TOKEN", "planted")
    monkeypatch.setattr(
        helm_release, "KubernetesApi", lambda *_, **__: KubernetesApi(kubeconfig(300))
    )
    values = {"storageClasses": [DEFAULT]}
    hetzner = SimpleNamespace(look=lambda *_: replace(OFFERS, servers=frozenset({"oxide-cp-1"})))
    config = ClusterConfig.parse(raw({**ENCRYPTED, "addons.csi.values": values}), hetzner=hetzner)
    update = partial(testing.run, lambda: Cluster("cluster", config))

    cluster.add_revision("hcloud-csi", 1, "deployed", config={"storageClasses": own_classes()})
    with pytest.raises(pulumi.RunError, match="is an unencrypted default"):
        update()

    cluster.add_revision("hcloud-csi", 2, "deployed", config=values)
    assert update().named("cluster-csi").inputs["values"]["storageClasses"] == [DEFAULT]


def test_a_users_variables_keep_the_custom_api_endpoint():
    credentials = replace(CREDENTIALS, endpoint="http://127.0.0.1:1/v1")
    debug = {"name": "LOG_LEVEL", "value": "debug"}
    values = {"controller": {"extraEnvVars": [debug]}}

    merged = with_endpoint(values, credentials)

    endpoint = {"name": "HCLOUD_ENDPOINT", "value": credentials.endpoint}
    assert merged["controller"]["extraEnvVars"] == [debug, endpoint]
    assert with_endpoint(merged, credentials) == merged
    assert with_endpoint(values, CREDENTIALS) == values
