"""A user's list in Helm values must keep the entries of Oxide's list."""

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from functools import partial

import pytest

from oxide_components.components.addons.chart_values import metrics_server_values, with_endpoint
from oxide_components.components.addons.helm_release import _refuse_new_weaknesses
from oxide_components.errors import ConfigError, OxideError
from oxide_components.settings.checks.helm_lists import dropped_entries
from oxide_components.settings.checks.helm_values import own_cilium_values
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.charts import CsiAddon
from tests.support.certificates import kubeconfig
from tests.support.chart_values import CREDENTIALS, controller, csi
from tests.support.stack_values import raw
from tests.support.stored_objects import StoredObjects

pytestmark = pytest.mark.usefixtures("no_hetzner")

ENCRYPTED = {
    "addons.csi.encryptedStorageClass": True,
    "addons.csi.defaultStorageClass": "hcloud-volumes-encrypted",
}
KEPT = {"name": "kept", "reclaimPolicy": "Retain"}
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
    ("key", "entry", "others", "level"),
    [
        ("addons.csi.values.storageClasses", KEPT, {}, "error"),
        ("addons.csi.values.storageClasses", KEPT, ENCRYPTED, "error"),
        ("addons.csi.values.controller.tolerations", GPU, {}, "error"),
        ("addons.csi.values.node.tolerations", GPU, {}, "warning"),
        ("addons.cloudController.values.additionalTolerations", GPU, {}, "error"),
        ("cilium.values.certgen.tolerations", GPU, {"cilium.hubble": "relay"}, "warning"),
    ],
)
def test_a_dropped_entry_is_reported_and_the_printed_entry_fixes_it(key, entry, others, level):
    entries = [entry]
    assert messages({**others, key: entries})[0].startswith(f"{level} oxide:{key}: ")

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
        {"cilium.values.certgen.tolerations": [GPU]},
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
    assert "makes kept the default" in message
    assert messages({**settings, "addons.csi.defaultStorageClass": "none"}) == []


def test_dropped_cilium_capabilities_and_metrics_are_warnings():
    key = "cilium.values.securityContext.capabilities.cleanCiliumState"
    (message,) = messages({key: ["NET_ADMIN"]})
    assert message.startswith("warning")
    assert message.endswith("add SYS_ADMIN, SYS_RESOURCE to the list")
    assert messages({key: ["NET_ADMIN", "SYS_ADMIN", "SYS_RESOURCE"]}) == []

    (message,) = messages({"cilium.values.hubble.metrics.enabled": []})
    assert message.startswith("warning")
    assert "disables all Hubble metrics" in message


def test_an_existing_cluster_rejects_only_a_list_that_its_release_lacks(monkeypatch):
    cluster = StoredObjects(monkeypatch)
    driver = CsiAddon(encrypted_storage_class=True)
    values = {"storageClasses": [KEPT]}
    check = partial(dropped_entries, driver)
    update = partial(_refuse_new_weaknesses, "hcloud-csi", values, kubeconfig(300), check)

    cluster.add_revision("hcloud-csi", 1, "deployed", config=csi(encrypted_storage_class=True))
    with pytest.raises(OxideError, match="has no StorageClass hcloud-volumes-encrypted"):
        update()

    cluster.add_revision("hcloud-csi", 2, "deployed", config=values)
    assert update() == values


def test_a_users_variables_keep_the_custom_api_endpoint():
    credentials = replace(CREDENTIALS, endpoint="http://127.0.0.1:1/v1")
    debug = {"name": "LOG_LEVEL", "value": "debug"}
    values = {"controller": {"extraEnvVars": [debug]}}

    merged = with_endpoint(values, credentials)

    endpoint = {"name": "HCLOUD_ENDPOINT", "value": credentials.endpoint}
    assert merged["controller"]["extraEnvVars"] == [debug, endpoint]
    assert with_endpoint(merged, credentials) == merged
    assert with_endpoint(values, CREDENTIALS) == values


def _lists(values, path):
    for key, value in values.items():
        if isinstance(value, Mapping):
            yield from _lists(value, f"{path}.{key}")
        elif isinstance(value, list) and value:
            yield f"{path}.{key}"


@pytest.mark.parametrize("hubble", ["metrics", "relay"])
def test_every_list_that_oxide_sets_is_checked(hubble):
    others = {"cilium.hubble": hubble}
    charts = {
        "addons.cloudController": controller(),
        "addons.csi": csi(),
        "addons.metricsServer": metrics_server_values(schedulable_workers=2),
        "cilium": own_cilium_values(ClusterConfig.parse(raw(others))),
    }
    keys = {key for name, values in charts.items() for key in _lists(values, f"{name}.values")}
    if hubble == "relay":
        keys.remove("cilium.values.hubble.metrics.enabled")

    assert [key for key in keys if key not in "".join(messages({**others, key: []}))] == []
