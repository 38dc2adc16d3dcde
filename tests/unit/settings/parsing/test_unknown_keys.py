"""An unknown key gets a question, and a command only if its meaning is certain."""

import re
import shlex

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.stack_values import pool, raw


@pytest.mark.parametrize(
    ("path", "value", "correct_key"),
    [
        ("talos.kubernetes_version", "1.36.8", "kubernetesVersion"),
        ("talos.pod_cidr", "10.0.16.0/20", "podCidr"),
        ("talos.version", "v1.14.9", "talosVersion"),
        ("network.serviceCidr", "10.0.8.0/21", "serviceCidr"),
        ("api.hostname", "api.example.com", "apiHostname"),
    ],
)
def test_the_error_has_the_commands_that_move_the_value(path, value, correct_key):
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw({path: value}))

    (error,) = raised.value.problems
    assert error.endswith(f"rm --path '{path}'`, then `pulumi config set {correct_key} {value}`")
    assert ClusterConfig.parse(raw({path.partition(".")[0]: {}, correct_key: value}))


def test_a_setting_of_the_same_group_takes_precedence():
    with pytest.raises(ConfigError, match=r"did you mean talos\.patches\.workers"):
        ClusterConfig.parse(raw({"talos.workers": []}))


def _error(settings):
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw(settings))
    (error,) = raised.value.problems
    return error


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("keepVolumes", True),
        ("disableDeletionProtection", False),
        ("noPlacementGroups", True),
        ("talos.disableEncryption", False),
        ("api.disallowPublic", True),
        ("rollout.testedVersions", True),
        ("rollout.maxAvailable", 3),
        ("network.ipv4", False),
        ("network.dns", "example.com"),
        ("rollout.workers", 1),
        ("backup.location", "fsn1"),
        ("api.deletionProtection", False),
        ("generation", 2),
        ("encryption", False),
        ("servers", 1),
        ("adminCidr[1]", "203.0.113.7/32"),
    ],
)
def test_an_ambiguous_key_gets_a_suggestion_but_no_command(path, value):
    assert re.search(r"; did you mean \S+\?$", _error({path: value}))


@pytest.mark.parametrize(
    ("path", "value", "correct_key"),
    [
        ("wokers", "5", "workers"),
        ("workres", "5", "workers"),
        ("workerss", "5", "workers"),
        ("deleteVolumez", "true", "deleteVolumes"),
        ("DELETE_VOLUMES", "true", "deleteVolumes"),
        ("network.IPv6", "false", "network.ipv6"),
        ("network.ivp6", "false", "network.ipv6"),
        ("diskEncryption", "true", "talos.diskEncryption"),
        ("talos.imgae", "os=Talos", "talos.image"),
        ("masters", "3", "controlPlanes"),
    ],
)
def test_a_typo_or_a_synonym_gets_a_command_that_works(path, value, correct_key):
    *_, key, new_value = shlex.split(_error({path: value}).split("`")[-2])

    assert (key, new_value) == (correct_key, value)
    assert ClusterConfig.parse(raw({key: new_value})).warnings == ()


def test_only_a_token_for_hetzner_is_moved():
    assert "config set --secret hcloud:token" in _error({"hcloudToken": "hush"})
    assert "pulumi config" not in _error({"cloudflareToken": "hush"})


@pytest.mark.parametrize(
    "settings",
    [
        {"kubernetesVersion": "<1.36"},
        {"kubernetesVersion": "1.35-1.36"},
        {"kubernetesVersion": "1.36-rc.1"},
        {"hetznerLabels": {"release": 1.1}},
        {"workerPools": [pool(labels={"created": "2026-12-20 10:00:00 +0200 +0200"})]},
    ],
)
def test_an_ambiguous_invalid_value_gets_no_config_set_command(settings):
    assert "pulumi config set" not in _error(settings)
