"""No message shows a key, a name or a value that a user has stored as a secret."""

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.patch_settings import document, patches
from tests.support.stack_values import pool, raw

DATE = "2026-12-20 00:00:00 +0000 UTC"
SPLIT = {"hush": {"com/hush": "hush"}}
CSI = {
    "encryptedStorageClass": True,
    "defaultStorageClass": "hcloud-volumes-encrypted",
    "values": {"storageClasses": [{"name": "hush", "defaultStorageClass": True}]},
}


@pytest.mark.parametrize(
    "settings",
    [
        {"addons.csi": CSI},
        {"addons.csi.values": {"hush": {"labels": SPLIT}}},
        {"addons.csi.values": {"hush": DATE}},
        {"addons.csi.chart": "https://hush"},
        {"cilium.values": {"hush.hush": 1}},
        {"cilium.values": {"devices": "hush", "tunnelProtocol": "hush"}},
        {"cilium.values": {"extraArgs": ["--agent-not-ready-taint-key=hush"]}},
        {"workerPools": [pool(labels=SPLIT)]},
        {"workerPools": [pool(labels={"hush hush": "a", "hush": "hush hush"})]},
        {"workerPools": [pool(labels={"hush.kubernetes.io/hush": "a"})]},
        {"workerPools": [pool(annotations={"hush hush": "a", "a": DATE})]},
        {"workerPools": [pool(hetznerLabels={"hetzner.cloud/hush": "a", "oxide/hush": "a b"})]},
        {"workerPools": [pool(taints=[{"key": "hush hush", "effect": "NoSchedule"}])]},
        {"backup.bucket": {"endpoint": "http://hush.example.com/hush", "bucket": "hush"}},
        {"backup.restoreFrom": "s3://hush/"},
        patches({"hush": {}}),
        patches({"machine": {"sysctls": SPLIT, "env": {"hush": DATE}}}),
        patches({"machine": {"hush": "${hush}"}}),
        patches({"machine": {"nodeTaints": {"hush": "hush:NoSchedule"}}}),
        patches(document("KubeletConfig", hush=1, extraArgs={"hush": "hush"})),
    ],
)
def test_a_message_quotes_nothing_of_a_secret_setting(settings):
    values = raw(settings)
    try:
        messages = ClusterConfig.parse(values, secret_keys=values).warnings
    except ConfigError as error:
        messages = error.problems

    assert messages
    assert [text for text in messages if "hush" in text or "2026" in text] == []
