"""
What a cluster gets if its settings leave the encryption and the reclaim policy open.

Each update runs the program, checks the identity as the plugin does, and runs the program again
with the identity's result.
"""

import json
import re
from dataclasses import dataclass, replace
from typing import Any
from unittest.mock import patch

import pulumi
import pytest
import yaml

import oxide_components as oxide
from oxide_components import Cluster, testing
from oxide_components.cluster.identity.props import IdentityProps
from oxide_components.cluster.machine_config.config_validation import config_refusals, need_refusals
from oxide_components.cluster.machine_config.volume_changes import with_encryption_of
from oxide_components.components.machine_config.documents import own_patch
from oxide_components.engine.properties import load
from oxide_components.errors import ConfigError
from oxide_components.plugin import update_warnings
from oxide_components.provider.identity.cluster_identity import (
    ClusterIdentity,
    ClusterIdentityLifeCycle,
)
from oxide_components.settings.chart_lists import ENCRYPTION_PARAMETERS
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.parsing.misplaced_keys import misplaced_keys
from oxide_components.settings.parsing.stack_file import StackFile
from oxide_components.settings.safe_defaults import unsuitable_defaults
from tests.support import ROOT, recording
from tests.support.stack_values import raw

SMALL = {"controlPlanes": 1, "workers": 1, "adminCidrs": ["203.0.113.0/28"]}
ENCRYPTED = {"cilium.encryption": "wireguard", "talos.diskEncryption": True}
KMS = {"provider": "luks2", "keys": [{"slot": 1, "kms": {"endpoint": "https://kms.example.com"}}]}

ISOLATION = "SecurityProfileConfig"
TRIM = "FilesystemTrimConfig"
CSI = {"addons.csi": True}
HARDENED = {
    "addons.csi.encryptedStorageClass": True,
    "addons.csi.defaultStorageClass": "hcloud-volumes-encrypted",
    "talos.workloadIsolation": True,
    "talos.filesystemTrim": True,
}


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
    worker_patch: str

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

    @property
    def default_classes(self) -> list[str]:
        (driver,) = self._releases("hcloud-csi")
        return [
            entry["name"] for entry in driver["storageClasses"] if entry.get("defaultStorageClass")
        ]

    @property
    def has_passphrase(self) -> bool:
        (gate,) = self.recorder.of_type("oxide:index:ApiGate")
        is_declared = bool(self.recorder.of_type("oxide:index:Passphrase"))
        assert is_declared == ("csi.encryptedStorageClass" in gate.inputs["addons"])
        return is_declared

    @property
    def worker_documents(self) -> dict[str, Any]:
        """The documents of a worker's own patch that protect it, by volume name or kind."""
        return {
            document.get("name", document["kind"]): document
            for document in yaml.safe_load_all(self.worker_patch)
            if document.get("kind") in ("VolumeConfig", ISOLATION, TRIM)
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


def with_first_record(settings) -> IdentityProps:
    """The identity that 0.15.0 has stored for a new cluster."""
    record = ["cilium.encryption", "talos.diskEncryption", "addons.csi.reclaimPolicy"]
    return replace(released(settings), safe_defaults=record)


def update(olds: IdentityProps | None, settings) -> Update:
    config = _config(settings, is_new=olds is None)
    news = ClusterIdentityLifeCycle().with_defaults(olds, _inputs(config))
    warnings = list(update_warnings(ClusterIdentity.type_token, olds, news)) if olds else []
    own_patches = {}

    def recorded_patch(*args, is_worker):
        own_patches[is_worker] = own_patch(*args, is_worker=is_worker)
        return own_patches[is_worker]

    with (
        patch("oxide_components.components.servers.nodes.own_patch", recorded_patch),
        patch.dict(recording.IDENTITY, safe_defaults=list(news.safe_defaults)),
        patch.object(pulumi.log, "warn", lambda text, *_: warnings.append(text)),
    ):
        recorder = recording.record(lambda: pulumi.export("x", Cluster("x", config).outputs))
    warnings = [text for text in warnings if "does not find" not in text]
    return Update(news, need_refusals(olds, news), warnings, recorder, own_patches[True])


pytestmark = pytest.mark.usefixtures("offline")


def test_a_new_cluster_is_encrypted_and_retains_its_volumes_in_every_update():
    first = update(None, {"addons.csi": True})
    second = update(first.identity, {"addons.csi": True})

    for result in (first, second):
        assert result.encryption == "wireguard"
        assert result.encrypted_roles == {"controlplane", "worker"}
        assert result.policies == ["Retain", "Retain"]
        assert result.warnings == []


def test_a_new_cluster_isolates_trims_and_encrypts_its_volumes_in_every_update():
    first = update(None, CSI)

    for result in (first, update(first.identity, CSI)):
        assert (result.default_classes, result.has_passphrase) == (
            ["hcloud-volumes-encrypted"],
            True,
        )
        assert result.worker_documents.keys() == {"STATE", "EPHEMERAL", ISOLATION, TRIM}
        assert result.worker_documents["EPHEMERAL"]["encryption"]["allowDiscards"]


@pytest.mark.parametrize(("version", "is_isolated"), [("v1.14.9", True), ("v1.13.9", False)])
def test_a_composed_cluster_and_a_pool_with_its_join_follow_the_record(version, is_isolated):
    def program():
        parts = {
            "network": oxide.Network("network"),
            "firewall": oxide.Firewall("firewall"),
            "image": oxide.Image("image", {"talos_version": version}),
            "secrets": oxide.TalosSecrets("secrets"),
        }
        plane = oxide.ControlPlane("cp", {**parts, "count": 1})
        oxide.CiliumRelease("cilium", {"control_plane": plane})
        oxide.WorkerPool("extra", {"join": plane.join, "count": 1})

    servers = testing.run(program).of_type("hcloud:index/server:Server")

    assert [ISOLATION in server.inputs["userData"] for server in servers] == [is_isolated] * 2


@pytest.mark.parametrize("stored", [released, with_first_record])
def test_an_older_cluster_keeps_its_default_class_and_machine_config(stored):
    first = update(stored(CSI), CSI)

    for result in (first, update(first.identity, CSI)):
        assert (result.default_classes, result.has_passphrase) == (["hcloud-volumes"], False)
        assert result.worker_documents.keys().isdisjoint({ISOLATION, TRIM})
        assert result.warnings == []


def test_an_older_cluster_keeps_the_protections_of_oxide_new_if_their_settings_are_removed():
    first = update(with_first_record(HARDENED), HARDENED)

    result = update(first.identity, CSI)

    assert (result.default_classes, result.has_passphrase) == (["hcloud-volumes-encrypted"], True)
    assert result.worker_documents == first.worker_documents
    assert result.warnings == []


def test_an_older_cluster_can_revert_a_protection_that_it_has_enabled_later():
    olds = update(with_first_record(CSI), CSI).identity

    result = update(update(olds, HARDENED).identity, CSI)

    assert (result.has_passphrase, ISOLATION in result.worker_documents) == (False, False)


@pytest.mark.parametrize(
    ("settings", "kinds"),
    [
        ({"talosVersion": "v1.13.9"}, set()),
        ({"talosVersion": "v1.14.1"}, {TRIM}),
        ({"talosVersion": "v1.14.2"}, {ISOLATION, TRIM}),
        ({"talos.extensions": ["siderolabs/iscsi-tools"]}, {TRIM}),
        ({"talos.extensions": ["siderolabs/gvisor"]}, {ISOLATION, TRIM}),
        ({"talos.image": "os=talos"}, set()),
    ],
)
def test_the_creation_decides_the_isolation_and_the_trim_for_good(settings, kinds):
    first = update(None, settings)
    upgraded = update(first.identity, {"talosVersion": "v1.14.9"})

    for result in (first, upgraded):
        assert result.worker_documents.keys() & {ISOLATION, TRIM} == kinds
        assert result.warnings == []


@pytest.mark.parametrize("field", ["restore_from", "moved_from"])
def test_a_continued_cluster_gets_no_isolation(field):
    config = _config({}, is_new=True)
    continued = config.with_values(backup=config.backup.with_values(**{field: "old"}))

    assert unsuitable_defaults(continued) == ["talos.workloadIsolation"]


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ({"talos.extensions": ["siderolabs/iscsi-tools"]}, "hides the host's iscsid"),
        ({"talos.image": "os=talos"}, "must have Talos 1.14"),
    ],
)
def test_a_later_setting_that_conflicts_with_the_default_isolation_gets_a_warning(settings, text):
    (warning,) = update(update(None, {}).identity, settings).warnings

    assert text in warning


def test_a_rollback_names_the_defaults_that_the_older_talos_cannot_read():
    olds = update(None, {}).identity
    older = {"talosVersion": "v1.13.9"}
    disabled = {"talos.workloadIsolation": False, "talos.filesystemTrim": False}

    def refused(settings):
        news = replace(update(olds, settings).identity, awaits_talosctl=True)
        return re.findall(r"set --path '(\S+)' false", " ".join(config_refusals(olds, news)))

    assert refused(older) == list(disabled)
    assert refused(older | disabled) == []


@pytest.mark.parametrize(
    ("settings", "defaults", "has_passphrase"),
    [
        ({"addons.csi.encryptedStorageClass": False}, ["hcloud-volumes"], False),
        ({"addons.csi.defaultStorageClass": "none"}, [], True),
        (
            {"addons.csi.values.storageClasses": [{"name": "a", "defaultStorageClass": True}]},
            ["a"],
            False,
        ),
        (
            {
                "addons.csi.values.storageClasses": [
                    {
                        "name": "a",
                        "defaultStorageClass": True,
                        "extraParameters": ENCRYPTION_PARAMETERS,
                    }
                ]
            },
            ["a"],
            True,
        ),
    ],
)
def test_the_encrypted_class_yields_in_silence(settings, defaults, has_passphrase):
    result = update(None, settings)

    assert (result.default_classes, result.has_passphrase) == (defaults, has_passphrase)
    assert result.warnings == []


def test_a_later_list_of_classes_keeps_the_passphrase():
    assert update(
        update(None, CSI).identity, {"addons.csi.values.storageClasses": []}
    ).has_passphrase


@pytest.mark.parametrize(
    ("is_encrypted", "default"), [(True, "hcloud-volumes-encrypted"), (False, "hcloud-volumes")]
)
def test_the_entry_that_a_later_list_lacks_keeps_the_default_class(is_encrypted, default):
    olds = update(None, CSI).identity if is_encrypted else with_first_record(CSI)
    key = "addons.csi.values.storageClasses"
    (warning,) = update(olds, {key: [{"name": "fast"}]}).warnings
    (entry,) = re.findall(r"add (\{.*\}) to the list", warning)

    result = update(olds, {key: [{"name": "fast"}, json.loads(entry)]})

    assert (result.default_classes, result.warnings) == ([default], [])


def test_another_tools_encrypted_class_gets_no_passphrase_that_opens_nothing():
    found = {"deleting": [], "encrypted_parameters": dict.fromkeys(ENCRYPTION_PARAMETERS, "other")}
    mocks = testing.Mocks({"oxide:index:ExistingClasses": found})

    run = testing.run(lambda: Cluster("x", {"addons": {"csi": True}}), mocks=mocks)

    assert run.of_type("oxide:index:Passphrase") == []


def test_a_failed_identity_keeps_the_passphrase_declared():
    with patch.dict(recording.IDENTITY, contract=pulumi.UNKNOWN):
        recorder = recording.record(lambda: Cluster("x", _config(CSI, is_new=False)))

    assert recorder.of_type("oxide:index:Passphrase")


def _volume_patch(name, encryption):
    document = {"apiVersion": "v1alpha1", "kind": "VolumeConfig", "name": name}
    return {"talos.patches.workers": [{**document, "encryption": encryption}]}


OLD_FORM = {"talos.patches.workers": [{"machine": {"systemDiskEncryption": {"ephemeral": KMS}}}]}


@pytest.mark.parametrize(
    ("settings", "volumes"),
    [
        (_volume_patch("EPHEMERAL", KMS), {"STATE"}),
        (_volume_patch("STATE", KMS), {"EPHEMERAL"}),
        (OLD_FORM, {"STATE"}),
        (_volume_patch("EPHEMERAL", {"options": ["no_read_workqueue"]}), {"STATE", "EPHEMERAL"}),
    ],
)
def test_only_the_partition_with_the_keys_of_a_patch_loses_oxides_key(settings, volumes):
    result = update(None, settings)

    assert result.worker_documents.keys() - {ISOLATION, TRIM} == volumes
    assert result.warnings == []


@pytest.mark.parametrize("settings", [_volume_patch("EPHEMERAL", KMS), OLD_FORM])
def test_a_running_node_with_a_plain_state_partition_keeps_its_config(settings):
    (own_keys,) = settings["talos.patches.workers"]
    state = update(None, settings).worker_documents["STATE"]
    live = yaml.safe_dump_all([own_keys])

    applied = with_encryption_of(live, yaml.safe_dump_all([own_keys, state]))

    assert list(yaml.safe_load_all(applied)) == [own_keys]


@pytest.mark.parametrize("recorded", [{}, {"cilium.encryption": "wireguard"}])
def test_a_cluster_with_plain_disks_is_warned_of_one_encrypted_partition(recorded):
    (warning,) = update(released(recorded), _volume_patch("EPHEMERAL", KMS)).warnings

    assert "but STATE is not" in warning


@pytest.mark.parametrize(("disabled", "count"), [(["aws"], 1), (["kubernetes"], 0), (["*"], 0)])
def test_a_stacks_list_of_disabled_providers_must_not_hide_the_projects(
    disabled, count, monkeypatch
):
    monkeypatch.chdir(ROOT)
    pulumi.runtime.set_config("pulumi:disable-default-providers", json.dumps(disabled))
    try:
        warnings = update(None, {}).warnings
    finally:
        pulumi.runtime.set_all_config({})

    assert ["""providers '["aws", "kubernetes"]'""" in text for text in warnings] == [True] * count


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
    assert update(None, {"addons.csi.reclaimPolicy": "Delete"}).policies == ["Delete", "Delete"]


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
        ({"talos.filesystemTrim": True, **OLD_FORM}, "does not trim EPHEMERAL"),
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


def test_a_trim_with_own_keys_is_not_rejected_if_the_last_release_has_recorded_it():
    settings = {"talos.filesystemTrim": True, **OLD_FORM}
    olds = replace(with_first_record(settings), history="deletionProtection value")

    assert update(olds, settings).errors == []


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
        {"talos.filesystemTrim": True, **_volume_patch("STATE", KMS)},
        {
            "talos.filesystemTrim": True,
            **_volume_patch("EPHEMERAL", {**KMS, "allowDiscards": True}),
        },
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
