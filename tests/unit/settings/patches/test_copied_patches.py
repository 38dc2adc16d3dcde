"""Patches that were written for another tool or another cluster."""

import pytest

from oxide_components.common.formats import go_yaml
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.patches.newer_documents import split_patches
from tests.support.patch_settings import document, patches
from tests.support.stack_values import pool, raw

DELETE = {"$patch": "delete"}
LUKS = {"provider": "luks2", "keys": [{"slot": 0, "nodeID": {}}]}
SIGNED = "talos.signedKubeletCertificates"
CONTROLLER = "addons.cloudController"
UNENCRYPTED = {"talos.diskEncryption": False}
TRIM = document("FilesystemTrimConfig", interval="24h")


def kubelet(**fields):
    return {"machine": {"kubelet": fields}}


def env(value):
    return {"machine": {"env": {"a": value}}}


def manifest(contents):
    return {"cluster": {"inlineManifests": [{"name": "a", "contents": contents}]}}


def file(content):
    return {"machine": {"files": [{"path": "/var/a", "op": "create", "content": content}]}}


def external(enabled):
    return {"cluster": {"externalCloudProvider": {"enabled": enabled}}}


def encrypted(name):
    return document("VolumeConfig", name=name, encryption=LUKS)


ROTATE = kubelet(extraArgs={"rotate-server-certificates": "true"})
KEEP = kubelet(extraArgs={"rotate-server-certificates": "false"})
DNS = kubelet(clusterDNS=["10.96.0.10"])
SCRIPT = '#!/bin/sh\necho "${HOME}" $PATH {{ .Name }}\n'


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        (patches(ROTATE), f"set {SIGNED} to true"),
        (patches(kubelet(extraConfig={"serverTLSBootstrap": True})), SIGNED),
        ({"workerPools": [pool(configPatches=[ROTATE])]}, SIGNED),
        (patches(KEEP) | {"addons.metricsServer": True}, "self-signed"),
        (patches(kubelet(extraArgs={"cloud-provider": "external"})), f"set {CONTROLLER} to true"),
        (patches(external(True)), CONTROLLER),
        (patches(external(False)) | {CONTROLLER: True}, "from initializing new nodes"),
        (patches(encrypted("EPHEMERAL")) | UNENCRYPTED, "but STATE is not"),
        (
            patches({"machine": {"systemDiskEncryption": {"state": LUKS}}}) | UNENCRYPTED,
            "talos.diskEncryption",
        ),
        (
            patches(TRIM) | {"talos.diskEncryption": True, "talos.filesystemTrim": False},
            "talos.filesystemTrim",
        ),
        (patches(env("${TOKEN}")), 'all[0] machine.env.a: "${TOKEN}" looks like a placeholder'),
        (patches(env("${domain:-a}")), "placeholder"),
        (patches(env("http://$PROXY_HOST:80")), "$PROXY_HOST"),
        (patches(env("{{ .ClusterName }}")), "placeholder"),
        (patches(env("<your token>")), "placeholder"),
        (patches({"machine": {"registries": {"mirrors": {"${HOST}": {}}}}}), "placeholder"),
        (patches(document("ExtensionServiceConfig", name="a", environment=["A=${A}"])), "${A}"),
        (patches(file("${CERTIFICATE}\n")), "placeholder"),
        (patches(manifest("kind: Secret\nstringData:\n  token: ${TOKEN}")), "${TOKEN}"),
        (patches(DNS), "use 10.0.8.10, the address of the cluster DNS"),
        (
            patches(DNS)
            | {
                "network.cidr": "10.0.0.0/8",
                "podCidr": "172.20.0.0/16",
                "serviceCidr": "172.21.0.0/16",
            },
            "use 172.21.0.10",
        ),
        (patches(kubelet(extraArgs={"cluster-dns": "10.96.0.10"})), "use 10.0.8.10"),
    ],
)
def test_a_copied_patch_gets_one_warning(settings, text):
    (warning,) = ClusterConfig.parse(raw(settings)).warnings

    assert text in warning


@pytest.mark.parametrize(
    "settings",
    [
        patches(ROTATE) | {SIGNED: True},
        patches(ROTATE) | {"addons.metricsServer": True},
        patches(ROTATE, KEEP),
        patches(ROTATE)
        | patches(manifest("name: kubelet-serving-cert-approver"), place="controlPlanes"),
        patches(external(True)) | {CONTROLLER: True},
        patches(external(False)),
        patches(
            {
                "cluster": {
                    "externalCloudProvider": {"enabled": True, "manifests": ["https://a.example/b"]}
                }
            }
        ),
        patches({"machine": {"network": {"nameservers": ["10.100.0.2", "10.96.0.10"]}}}),
        patches(env("http://10.104.3.7:5000"), env("localhost,10.244.0.0/16")),
        patches(encrypted("STATE"), encrypted("EPHEMERAL")),
        patches(TRIM),
        patches(TRIM) | {"talos.diskEncryption": True, "talos.filesystemTrim": True},
        patches(file(SCRIPT), manifest(go_yaml.dump({"kind": "Secret", "data": {"a": SCRIPT}}))),
        patches(manifest("kind: ConfigMap\ndata:\n  a: ${A}\n  b: '{{ .B }}'")),
        patches(document("EtcFileConfig", name="a", contents=SCRIPT)),
        patches(document("KubeInlineManifestConfig", name="a", manifest=SCRIPT)),
        patches({"machine": {"pods": [{"spec": {"containers": [{"args": [SCRIPT]}]}}]}}),
        patches({"machine": {"udev": {"rules": ['RUN+="/bin/a $DEVNAME"']}}}),
        patches(env("$2y$10$ABCDEF.GH"), env("pa$SWORD"), env("$(NODE_IP)")),
        patches(DNS) | {"serviceCidr": "10.96.0.0/16"},
        patches(kubelet(clusterDNS=["169.254.20.10", "10.0.8.10"])),
        patches(env("10.0.0.0/8"), env("a:v10.96.0.1"), env("110.96.0.1")),
        patches(
            document("WireguardConfig", name="wg0", addresses=[{"address": "10.100.0.2/24"}]),
            env("http://10.100.0.1:3128"),
        ),
    ],
)
def test_a_correct_patch_gets_no_warning(settings):
    assert ClusterConfig.parse(raw(settings)).warnings == ()


def test_a_warning_shows_nothing_of_a_secret_patch():
    settings = patches({"machine": {"env": {"hush": "${hush}"}}}, DNS)

    warnings = ClusterConfig.parse(raw(settings), secret_keys=["talos"]).warnings

    assert len(warnings) == 2
    assert "hush" not in str(warnings)
    assert "10.96" not in str(warnings)


@pytest.mark.parametrize(
    ("patch", "texts"),
    [
        ("machine:\n  env:\n    a: {{ .A }}", ["line 3 has a placeholder"]),
        ("machine: {certSANs: [${HOST}]}", ["line 1 has a placeholder"]),
        (
            {
                "machine": {
                    "type": "a",
                    "kubelet": {"registerWithFQDN": True},
                    "sysctls": {"vm": {"a": "1"}},
                }
            },
            ["machine.type", "registerWithFQDN", "a key with dots needs quotes"],
        ),
    ],
)
def test_the_first_error_names_every_cause(patch, texts):
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw(patches(patch)))

    assert [text for text in texts if text not in str(raised.value)] == []


def test_the_provider_gets_no_deletion_of_an_absent_document():
    volume = go_yaml.dump(document("UserVolumeConfig", name="a", volumeType="directory"))
    deletion = go_yaml.dump(document("UserVolumeConfig", name="a", **DELETE))

    assert split_patches([deletion, volume, deletion, deletion]) == ([volume, deletion], [])
