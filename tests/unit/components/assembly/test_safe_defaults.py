"""
What a cluster gets if its settings leave the encryption and the reclaim policy open.

Each update runs the program, checks the identity as the plugin does, and runs the program again
with the identity's result.
"""

import json
from dataclasses import dataclass
from typing import Any
from unittest.mock import patch

import pulumi
import pytest

from oxide_components import Cluster
from oxide_components.engine.properties import load
from oxide_components.errors import ConfigError
from oxide_components.plugin import update_warnings
from oxide_components.provider.identity.cluster_identity import (
    ClusterIdentity,
    ClusterIdentityLifeCycle,
)
from oxide_components.provider.identity.props import IdentityProps
from oxide_components.provider.machine_config.config_validation import need_refusals
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.parsing.misplaced_keys import misplaced_keys
from oxide_components.settings.parsing.stack_file import StackFile
from tests.support import recording
from tests.support.stack_values import raw

SMALL = {"controlPlanes": 1, "workers": 1, "adminCidrs": ["203.0.113.0/28"]}
ENCRYPTED = {"cilium.encryption": "wireguard", "talos.diskEncryption": True}
KMS = {"provider": "luks2", "keys": [{"slot": 1, "kms": {"endpoint": "https://kms.example.com"}}]}


class _RunningCluster:
    """In place of Hetzner, whose silence leaves open whether the cluster exists."""

    def look(self, *_):
        return None


@dataclass
class Update:
    identity: IdentityProps
    errors: list[str]
    warnings: list[str]
    recorder: recording.Recorder

    @property
    def encryption(self) -> str | None:
        (cilium,) = self._releases("cilium")
        return cilium["encryption"].get("type") if cilium["encryption"]["enabled"] else None

    @property
    def policies(self) -> list[str]:
        (driver,) = self._releases("hcloud-csi")
        return [entry["reclaimPolicy"] for entry in driver["storageClasses"]]

    @property
    def encrypted_roles(self) -> set[str]:
        """The machine types whose configs have Oxide's key."""
        return {
            args["machineType"]
            for _, args in self.recorder.invokes
            if "nodeID" in json.dumps(args.get("configPatches"))
        }

    def _releases(self, name: str) -> list[Any]:
        releases = self.recorder.of_type("kubernetes:helm.sh/v3:Release")
        return [release.inputs["values"] for release in releases if release.inputs["name"] == name]


def _config(settings, *, is_new):
    colons = {key: value for key, value in settings.items() if ":" in key}
    values = raw(SMALL | {key: settings[key] for key in settings.keys() - colons})
    misplaced = list(misplaced_keys("oxide", "demo", colons, (), StackFile()))
    hetzner = None if is_new else _RunningCluster()
    return ClusterConfig.parse(values, stack="demo", hetzner=hetzner, misplaced=misplaced)


def _inputs(config) -> IdentityProps:
    (identity,) = recording.record(lambda: Cluster("x", config)).of_type(ClusterIdentity.type_token)
    return load(IdentityProps, identity.inputs)


def released(settings) -> IdentityProps:
    """The identity that a release without safe defaults has stored."""
    inputs = _inputs(_config(settings, is_new=False))
    return load(IdentityProps, {**vars(inputs), "choices": None, "history": "deletionProtection"})


def update(olds: IdentityProps | None, settings) -> Update:
    config = _config(settings, is_new=olds is None)
    news = ClusterIdentityLifeCycle().with_defaults(olds, _inputs(config))
    warnings = list(update_warnings(ClusterIdentity.type_token, olds, news)) if olds else []
    with (
        patch.dict(recording.IDENTITY, safe_defaults=list(news.safe_defaults)),
        patch.object(pulumi.log, "warn", lambda text, *_: warnings.append(text)),
    ):
        recorder = recording.record(lambda: pulumi.export("x", Cluster("x", config).outputs))
    warnings = [text for text in warnings if "does not find" not in text]
    return Update(news, need_refusals(olds, news), warnings, recorder)


pytestmark = pytest.mark.usefixtures("offline")


def test_a_new_cluster_is_encrypted_and_retains_its_volumes_in_every_update():
    first = update(None, {"addons.csi": True})
    second = update(first.identity, {"addons.csi": True})

    for result in (first, second):
        assert result.encryption == "wireguard"
        assert result.encrypted_roles == {"controlplane", "worker"}
        assert result.policies == ["Retain"]
        assert result.warnings == []


def test_an_older_cluster_gets_no_encryption_and_no_warning():
    first = update(released({}), {})
    second = update(first.identity, {})

    for result in (first, second):
        assert (result.encryption, result.encrypted_roles, result.warnings) == (None, set(), [])


@pytest.mark.parametrize("is_updated_first", [False, True])
def test_an_older_cluster_stays_encrypted_if_its_settings_are_removed(is_updated_first):
    olds = released(ENCRYPTED)
    if is_updated_first:
        olds = update(olds, ENCRYPTED).identity

    result = update(olds, {})

    assert result.encryption == "wireguard"
    assert result.encrypted_roles == {"controlplane", "worker"}
    assert result.warnings == []


def test_removing_a_setting_reverts_it_to_the_recorded_default():
    off = {"cilium.encryption": "none", "talos.diskEncryption": False}
    turned_off = update(update(None, {}).identity, off)
    turned_on = update(update(released({}), {}).identity, ENCRYPTED)

    assert (turned_off.encryption, turned_off.encrypted_roles) == (None, set())
    assert "turns off the encryption of the system disks" in turned_off.warnings[0]
    assert update(turned_off.identity, {}).encryption == "wireguard"
    assert update(turned_on.identity, {}).encryption is None


def test_the_default_yields_to_helm_values_and_to_the_keys_of_a_patch():
    own_keys = [
        {"apiVersion": "v1alpha1", "kind": "VolumeConfig", "name": name, "encryption": KMS}
        for name in ("STATE", "EPHEMERAL")
    ]
    settings = {"talos.patches.workers": own_keys, "cilium.values.encryption.enabled": False}

    result = update(None, settings)

    assert (result.encryption, result.encrypted_roles) == (None, {"controlplane"})
    assert result.warnings == []


def test_a_users_class_gets_the_policy_unless_it_has_one():
    classes = [{"name": "a", "defaultStorageClass": True}, {"name": "b", "reclaimPolicy": "Delete"}]

    assert update(None, {"addons.csi.values.storageClasses": classes}).policies == [
        "Retain",
        "Delete",
    ]
    assert update(None, {"addons.csi.reclaimPolicy": "Delete"}).policies == ["Delete"]


INGRESS_FIREWALL = [
    {"apiVersion": "v1alpha1", "kind": "NetworkDefaultActionConfig", "ingress": "block"},
    *(
        {
            "apiVersion": "v1alpha1",
            "kind": "NetworkRuleConfig",
            "name": protocol,
            "portSelector": {"protocol": protocol, "ports": [ports]},
            "ingress": [{"subnet": "0.0.0.0/0"}],
        }
        for protocol, ports in (("tcp", "1-65535"), ("udp", 8472))
    ),
]


@pytest.mark.parametrize(
    ("settings", "if_encrypted", "if_plain"),
    [
        ({"cilium.values.loadBalancer.acceleration": "native"}, "sends requests unencrypted", ""),
        ({"talos.patches.all": INGRESS_FIREWALL}, "udp 51871 (WireGuard)", ""),
        ({"cilium.values.encryption.nodeEncryption": True}, "", "does not encrypt pod traffic"),
    ],
)
def test_the_checks_know_the_recorded_default(settings, if_encrypted, if_plain):
    for olds, text in ((update(None, {}).identity, if_encrypted), (released({}), if_plain)):
        warnings = update(olds, settings).warnings

        assert [text in warning for warning in warnings] == ([True] if text else [])


def _strict(cidr):
    return {"cilium.values.encryption.strictMode.egress": {"enabled": True, "cidr": cidr}}


def _volume(selector):
    provisioning = {"diskSelector": {"match": selector}, "minSize": "10GB"}
    document = {"apiVersion": "v1alpha1", "kind": "UserVolumeConfig", "name": "data"}
    return {"talos.patches.workers": [{**document, "provisioning": provisioning}]}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ({"cilium.values.encryption.type": "wireguard"}, "does not turn on the encryption"),
        ({"cilium.values.encryption.type": "ipsec"}, "does not turn on the encryption"),
        ({"talos:diskEncryption": "true"}, "is ignored"),
        ({"cilium:encryption": "wireguard"}, "is ignored"),
        ({"cilium.encryption": "wireguard", **_strict("172.16.0.0/16")}, "not contain podCidr"),
        ({"addons.csi": True, **_volume("!system_disk")}, "the volume of a PVC"),
        ({"addons.csi": True, **_volume("disk.dev_path == '/dev/sdb'")}, "the volume of a PVC"),
        ({"addons.csi.version": "2.21.1"}, "can format a volume"),
    ],
)
def test_a_false_protection_is_rejected_unless_the_cluster_runs_with_it(settings, text):
    with pytest.raises(ConfigError, match=text):
        update(None, settings)
    (error,) = update(update(None, {}).identity, settings).errors
    first = update(released(settings), settings)
    second = update(first.identity, settings)

    assert text in error
    assert first.errors == second.errors == []
    assert text in str(first.warnings)
    assert first.encryption == settings.get("cilium.encryption")


def test_the_csi_driver_is_rejected_beside_a_recorded_selector_of_any_disk():
    olds = update(None, _volume("!system_disk")).identity

    (error,) = update(olds, {"addons.csi": True, **_volume("!system_disk")}).errors

    assert "the volume of a PVC" in error


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings",
    [
        {"cilium.values.encryption": {"enabled": False, "type": "ipsec"}},
        {"cilium.values.encryption": {"enabled": True, "type": "wireguard"}},
        {"cilium.encryption": "wireguard", "cilium.values.encryption.type": "wireguard"},
        {"talos:image": "mine"},
        _strict("10.0.0.0/16"),
        _strict("10.0.16.0/21"),
        {"cilium.values.encryption.strictMode.egress": {"enabled": False, "cidr": ""}},
        {"addons.csi": True, **_volume("disk.size == 123u * GB")},
        {
            "addons.csi": True,
            **_volume("!system_disk && '/dev/disk/by-id/scsi-0HC_Volume_1' in disk.symlinks"),
        },
    ],
)
def test_a_correct_value_that_resembles_a_false_protection_is_accepted(settings):
    assert update(update(None, settings).identity, settings).errors == []
