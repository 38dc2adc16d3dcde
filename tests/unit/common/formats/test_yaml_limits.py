"""YAML that expands without bounds is rejected quickly, in every setting that accepts YAML."""

import time
from pathlib import Path
from typing import Any

import pytest

from oxide_components.cluster.addons.gateway_source import definitions
from oxide_components.commands.move_in import move_in
from oxide_components.common.formats import go_yaml
from oxide_components.errors import ConfigError, OxideError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.stack_values import pool, raw


def _levels(count: int, entry: str) -> str:
    lines = (f"l{n + 1}: &l{n + 1} {entry.replace('*', f'*l{n}')}" for n in range(count))
    return "\n".join(["l0: &l0 {a: b}", *lines])


TEN_ALIASES = ", ".join("*" * 10)
TOO_LARGE = "is larger than 1 MiB with its aliases"
TOO_DEEP = "is nested more than 100 levels"
BEYOND_LIMITS = pytest.mark.parametrize(
    ("text", "reason"),
    [
        pytest.param(_levels(12, f"[{TEN_ALIASES}]"), TOO_LARGE, id="aliases"),
        pytest.param(_levels(12, f"{{<<: [{TEN_ALIASES}]}}"), TOO_LARGE, id="merges"),
        pytest.param(f"a: &a {'x' * 20000}\nb: [{'*a, ' * 99}]", TOO_LARGE, id="long value"),
        pytest.param(
            "\n---\n".join([_levels(4, f"[{TEN_ALIASES}]")] * 20), TOO_LARGE, id="documents"
        ),
        pytest.param("machine: &a {b: *a}", "has an alias that contains itself", id="cycle"),
        pytest.param(_levels(150, "[*]"), TOO_DEEP, id="deep aliases"),
        pytest.param("a: " + "[" * 500, TOO_DEEP, id="deep"),
    ],
)


def _problems(values: dict[str, Any]) -> tuple[str, ...]:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw(values))
    return raised.value.problems


@BEYOND_LIMITS
@pytest.mark.parametrize("key", ["talos.patches.all", "cilium.values", "addons", "workerPools"])
def test_a_setting_beyond_a_limit_is_rejected_quickly(key: str, text: str, reason: str) -> None:
    began = time.process_time()

    (problem,) = _problems({key: [text] if "patches" in key else text})

    assert problem.startswith(f"oxide:{key}")
    assert reason in problem
    assert time.process_time() - began < 1


@BEYOND_LIMITS
def test_a_file_beyond_a_limit_is_rejected(text: str, reason: str, tmp_path: Path) -> None:
    file = tmp_path / "file.yaml"
    file.write_text(text)

    assert reason in _problems({"backup.secretsFile": str(file)})[0]
    with pytest.raises(OxideError, match=reason):
        move_in(str(file), None)
    with pytest.raises(OxideError, match="is not a file of Kubernetes objects"):
        definitions("", str(file), None)


def test_aliases_within_the_limit_and_large_texts_without_any_are_read() -> None:
    assert go_yaml.load("a: &a {b: 1}\nc: {<<: *a, d: *a}")["c"] == {"b": 1, "d": {"b": 1}}
    assert len(go_yaml.load("x" * 2 * go_yaml.MAX_SIZE)) == 2 * go_yaml.MAX_SIZE


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("# only a comment\n", "contains no machine secrets"),
        ("---\n...\n", "contains no machine secrets"),
        ("a: !!bool maybe", "is not YAML"),
        ("a: !!float ''", "is not YAML"),
        pytest.param("a" * 2**21, "is larger than 1 MiB", id="large"),
    ],
)
def test_a_file_without_secrets_gets_a_message(text: str, reason: str, tmp_path: Path) -> None:
    (tmp_path / "secrets.yaml").write_text(text)

    (problem,) = _problems({"backup.secretsFile": str(tmp_path / "secrets.yaml")})

    assert reason in problem


def test_a_kubeconfig_is_not_taken_for_a_talosconfig(tmp_path: Path) -> None:
    (tmp_path / "config").write_text("contexts: [{name: a}]")

    with pytest.raises(OxideError, match="is neither a talosconfig nor the machine config"):
        move_in(str(tmp_path / "config"), None)


def test_thousands_of_labels_are_rejected() -> None:
    labels = {f"l{number}": "a" for number in range(3000)}

    (pool_error,) = _problems({"workerPools": [pool(labels=labels)]})
    (patch_error,) = _problems({"talos.patches.all": [{"machine": {"nodeLabels": labels}}]})

    assert "workerPools[0].labels: 3000 keys is more than the limit of 1000" in pool_error
    assert "more than 1000 keys" in patch_error


def test_a_programs_setting_over_1_mib_is_rejected() -> None:
    with pytest.raises(ConfigError, match="is larger than 1 MiB"):
        ClusterConfig.parse({"cilium": {"values": {"a": [["x" * 100] * 200] * 200}}})
