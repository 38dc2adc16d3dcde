"""Each invalid configuration raises one ConfigError with the key, value, reason and fix."""

import os
import re
from pathlib import Path
from typing import Any

import pytest

from oxide_components.common.facts.versions import DEFAULT_CILIUM_VERSION
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.bad_settings import BAD
from tests.support.bad_settings.builders import NOISE, Bad, bucket, patch, rules
from tests.support.stack_values import raw


@pytest.mark.parametrize("bad", BAD, ids=lambda bad: f"{bad.setting}: {bad.value}"[:70])
def test_a_bad_setting_is_one_short_line_with_key_value_reason_and_fix(bad: Bad) -> None:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw(bad.values))

    lines = [
        line
        for line in raised.value.problems
        if bad.setting in line.split(": ", 1)[0] or line.startswith(f"oxide:{bad.setting}: ")
    ]
    assert lines, raised.value.problems
    description, semicolon, fix = lines[0].partition("; ")
    assert lines[0].startswith("oxide:")
    assert bad.value in description
    assert bad.reason in description
    assert semicolon
    assert bad.fix in fix

    header, *lines = str(raised.value).splitlines()
    assert header.startswith("The configuration has ")
    assert [line.strip() for line in lines] == list(raised.value.problems)
    assert all(len(line) < 400 for line in lines)
    # Follow-up errors would hide the helpful line. Deleting a section touches everything in it.
    assert len(lines) == 1 or "$patch: delete" in str(bad.values)


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ({"cilium.values.hubble.tls.auto.method": "helm"}, "does not renew its certificates"),
        (
            {"addons.metricsServer.values.args": ["--kubelet-insecure-tls"]},
            "are valid in this cluster",
        ),
        (
            {
                "addons.cloudController.values.env.HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP.value": "false"
            },
            "firewall drops",
        ),
        (patch({"machine": {"install": {"disk": "/dev/sdb"}}}), "boot from an installed image"),
    ],
)
def test_a_doubtful_value_that_can_be_reverted_only_warns(
    values: dict[str, Any], reason: str
) -> None:
    (warning,) = ClusterConfig.parse(raw(values)).warnings

    assert reason in warning


def test_a_snapshot_that_cannot_be_used_is_rejected(tmp_path: Path) -> None:
    empty = tmp_path / "empty.db"
    locked = tmp_path / "locked.db"
    empty.touch()
    locked.write_text("etcd")
    locked.chmod(0)

    assert "is an empty file; " in _problems({"backup.restoreFrom": str(empty)})[0]
    # Root reads everything.
    if os.geteuid():
        assert (
            "cannot be read: permission denied; "
            in _problems({"backup.restoreFrom": str(locked)})[0]
        )


def test_all_mistakes_of_a_stack_are_reported_together() -> None:
    values = {"workers": "x", "controlPlanes": 2, "location": "moon", "typo": "1", "podCidr": "bad"}

    problems = _problems(values)

    assert {line.split(":")[1] for line in problems} == set(values)


def test_firewall_rules_after_an_invalid_one_keep_their_indexes() -> None:
    public_rule = {"port": "6443", "sourceCidrs": ["::/0"]}
    duplicate_rule = {"port": "9000"}

    problems = _problems(rules({"port": None}, public_rule, duplicate_rule, duplicate_rule))

    assert [line.split(": ")[0] for line in problems] == [
        "oxide:firewall.rules[0].port",
        "oxide:firewall.rules[3]",
        "oxide:firewall.rules[1]",
    ]
    assert "the same traffic as firewall.rules[2] " in problems[1]


def test_a_secret_key_is_shown_nowhere_however_it_is_written() -> None:
    for wrong in ({"secretKey": "hush"}, {"secretkey": "hush"}, {"secretKey": 4711}):
        for secret_keys in ([], ["backup"]):
            problems = _problems(bucket(**wrong), secret_keys=secret_keys)
            assert "hush" not in str(problems)
            assert "4711" not in str(problems)


def test_a_missing_value_in_a_secret_setting_is_not_masked() -> None:
    pools = [{"name": "a", "count": 1, "taints": [{"key": "a"}]}]

    (problem,) = _problems({"workerPools": pools}, secret_keys=["workerPools"])

    assert problem.startswith("oxide:workerPools[0].taints[0].effect: null is missing")


@pytest.mark.parametrize(
    ("key", "value", "expected"),
    [
        (
            "cilium.version",
            "1.19.5",
            "oxide:cilium.version: 1.19.5 was set without --path, so Pulumi stored the whole path as the name of one key; "
            "`pulumi config rm cilium.version`, then `pulumi config set --path 'cilium.version' 1.19.5`",
        ),
        (
            "ciliumVersion",
            "1.19.5",
            "oxide:ciliumVersion: 1.19.5 is set for a key that does not exist; did you mean cilium.version? "
            "`pulumi config rm ciliumVersion`, then `pulumi config set --path 'cilium.version' 1.19.5`",
        ),
        (
            "adminCidrs[0]",
            "203.0.113.7",
            "oxide:adminCidrs[0]: 203.0.113.7 was set without --path, so Pulumi stored the whole path as the name of one key; "
            "`pulumi config rm 'adminCidrs[0]'`, then `pulumi config set --path 'adminCidrs[0]' 203.0.113.7`",
        ),
    ],
)
def test_a_key_in_the_wrong_place_comes_with_the_command_for_the_right_one(
    key: str, value: str, expected: str
) -> None:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse({key: value})
    assert raised.value.problems == (expected,)


@pytest.mark.parametrize(
    ("key", "path"),
    [
        ("nodeTimeout", "rollout.nodeTimeout"),
        ("apiLoadBalancer", "api.loadBalancer"),
        ("extraFirewallRules", "firewall.rules"),
        ("upgradeCanary", "rollout.canary"),
        ("etcdSnapshotBucket", "backup.bucket"),
        ("networkCidr", "network.cidr"),
        ("hubble", "cilium.hubble"),
    ],
)
def test_a_flat_key_gets_its_nested_path_as_a_suggestion(key: str, path: str) -> None:
    with pytest.raises(ConfigError, match=rf"did you mean {re.escape(path)}\?"):
        ClusterConfig.parse({key: "x"})


def test_a_partial_version_gets_a_command_with_the_full_version() -> None:
    # YAML has parsed 1.20 as a number and dropped the zero.
    (problem,) = _problems({"cilium.version": 1.2})
    assert problem == (
        f"oxide:cilium.version: 1.2 is not a full version; write {DEFAULT_CILIUM_VERSION}: `pulumi config set --path 'cilium.version' {DEFAULT_CILIUM_VERSION}`"
    )
    (problem,) = _problems({"talosVersion": "v1.13"})
    assert problem.endswith("; write v1.13.14: `pulumi config set talosVersion v1.13.14`")


def test_messages_use_the_namespace_of_the_project() -> None:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse({"workers": "x"}, namespace="mine")
    assert raised.value.problems[0].startswith("mine:workers: ")


def test_a_plain_setting_stored_as_a_secret_is_rejected_without_its_value() -> None:
    problems = _problems({"clusterName": "hush"}, secret_keys=["clusterName"])
    assert len(problems) == 1
    assert "hush" not in problems[0]
    assert "without --secret" in problems[0]


@pytest.mark.parametrize(
    "values",
    [
        {"talos.patches.all": ["cluster: {clusterName: hush}"]},
        {"talos.patches.all": ["hush: ["]},
        {"workerPools": [{"name": "Hush hush", "count": 1}]},
        {"cilium.values": {"k8sServiceHost": "hush"}},
        {"unknown": "hush"},
    ],
)
def test_messages_never_show_values_that_the_stack_stores_encrypted(values: dict[str, Any]) -> None:
    problems = _problems(values, secret_keys=list(raw(values)))
    assert problems
    assert "hush" not in "".join(problems).lower()


def test_a_backup_schedule_requires_bucket_credentials_and_an_age_key() -> None:
    values = {**bucket(), "backup.schedule": "0 3 * * *"}

    credentials, encryption = _problems(values)

    assert "backup.bucket.secretKey" in credentials
    assert "the cluster, which cannot read your environment" in credentials
    assert "backup.bucket.agePublicKey" in encryption
    assert "a snapshot contains every Secret of the cluster" in encryption


def _problems(values: dict[str, Any], secret_keys: list[str] | None = None) -> tuple[str, ...]:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw(values), secret_keys=secret_keys or ())
    return raised.value.problems


@pytest.mark.parametrize(
    ("place", "text"),
    [
        # Control planes write their labels and taints with an administrator's rights.
        ("controlPlanes", "machine: {nodeLabels: {node-role.kubernetes.io/db: ''}}"),
        ("controlPlanes", "machine: {nodeTaints: {dedicated: 'db:NoSchedule'}}"),
        ("workers", "machine: {nodeLabels: {node-role.kubernetes.io/db: {$patch: delete}}}"),
        ("workers", "machine: {nodeLabels: {node.kubernetes.io/db: a, example.com/b: c}}"),
        (
            "workers",
            "machine: {kubelet: {extraArgs: {register-with-taints: 'a=b:NoSchedule,c:NoExecute'}}}",
        ),
        # Values that every node already has and many guides set.
        ("all", "machine: {install: {disk: /dev/sda, wipe: false}}"),
        ("all", "machine: {kubelet: {extraArgs: {register-node: true}}}"),
    ],
)
def test_permitted_label_taint_and_install_patches_are_accepted(place: str, text: str) -> None:
    assert ClusterConfig.parse(raw({f"talos.patches.{place}": [text]}))


def test_the_patch_size_limit_applies_after_compression() -> None:
    """Oxide compresses oversized user data, and most patch files shrink to a third."""
    certificates = NOISE[:18_000]
    for content in ("x" * 20_000, "server=1.example.com\n" * 10_000, certificates):
        ClusterConfig.parse(raw(patch({"machine": {"files": [{"content": content}]}})))


def test_a_patch_with_hostnames_of_the_wrong_type_does_not_crash() -> None:
    text = "apiVersion: v1alpha1\nkind: StaticHostConfig\nname: 1.2.3.4\nhostnames: 5"

    assert ClusterConfig.parse(raw({**patch(text)})).talos.patches.all == (text,)


def test_a_message_without_a_value_has_no_gap() -> None:
    (problem,) = _problems({"backup.schedule": "0 3 * * *"})

    assert problem.startswith("oxide:backup.bucket: is missing;")
