"""The Python programs in examples/ under mocks. tests/lab runs them against the lab."""

import json
import re
import runpy
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pulumi
import pytest
import yaml

from oxide_components.identity import admin_address
from oxide_components.programs import program
from oxide_components.settings.cluster_config import ClusterConfig
from tests import production_example
from tests.unit.stack_values import raw

from .recording import record

ROOT = Path(__file__).parents[2]
EXAMPLES = ROOT / "examples"

SERVERS = {
    "minimal": 2,
    "production": 6,
    "from-components": 5,
    "data-disks": 5,
    "pool-in-another-stack": 2,
    "two-clusters": 10,
}
"""How many servers each example declares with the commands of its README."""

REQUIRED = {"pool-in-another-stack": "cluster", "two-clusters": "secondToken"}


@pytest.fixture(autouse=True)
def _offline(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("HCLOUD_TOKEN", "planted")
    monkeypatch.setattr("oxide_components.settings.cluster_config._hetzner", lambda _: None)
    monkeypatch.setattr(admin_address, "_fetch", lambda _url: "93.184.216.34")
    monkeypatch.setattr(program, "exit_on_interrupt", lambda: None)
    # The mocks keep one stack, with the outputs of earlier tests.
    monkeypatch.setattr("oxide_components.components.summary._exports", dict)
    yield
    pulumi.runtime.set_all_config({})


def _config(example: str) -> dict[str, str]:
    """Return the example's settings, for the project that the mocks name `oxide`."""
    if example == "production":
        return {f"oxide:{key}": one for key, one in production_example.settings().items()}
    values: dict[str, Any] = {REQUIRED[example]: "planted"} if example in REQUIRED else {}
    for file in (EXAMPLES / example).glob("Pulumi*.yaml"):
        values |= yaml.safe_load(file.read_text()).get("config", {})
    return {
        f"oxide:{key.removeprefix(f'{example}:')}": one if isinstance(one, str) else json.dumps(one)
        for key, one in values.items()
    }


def test_no_new_cluster_depends_on_the_certificate_approver() -> None:
    """Without approved certificates, `kubectl logs` cannot show why a first update has failed."""
    of_new_project = raw(runpy.run_path(str(ROOT / "bin" / "new"))["SECURE_SETTINGS"])
    of_example = {key.removeprefix("oxide:"): one for key, one in _config("production").items()}

    for settings in (of_new_project, of_example):
        assert not ClusterConfig.parse(settings, secret_keys=["backup"]).signs_kubelet_certificates


@pytest.mark.parametrize("example", SERVERS)
def test_an_example_declares_its_servers_without_a_warning(
    example: str, caplog: pytest.LogCaptureFixture
) -> None:
    def run() -> None:
        pulumi.runtime.set_all_config(_config(example), ["oxide:backup"])
        runpy.run_path(str(EXAMPLES / example / "__main__.py"))

    assert len(record(run).of_type("hcloud:index/server:Server")) == SERVERS[example]
    # The mocks detect a different address than `_fetch`, and run without the plugin.
    warnings = [one for one in caplog.messages if "your " not in one and "plugin" not in one]
    assert warnings == []


def test_the_python_blocks_of_the_manual_run() -> None:
    page = (ROOT / "docs" / "components.md").read_text()
    composed, workloads, *others = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    with_workloads = composed.partition("oxide.CiliumRelease")[0] + workloads

    def servers(text: str) -> int:
        recorder = record(lambda: exec(text, {}))  # noqa: S102  the project's own manual
        return len(recorder.of_type("hcloud:index/server:Server"))

    assert list(map(servers, [composed, with_workloads, *others])) == [6, 6, 2, 0]


def test_each_python_example_is_tested_and_has_the_plugin_script_of_the_template() -> None:
    script = (ROOT / "template" / "bin" / "pulumi-resource-oxide").read_text()

    assert {one.parent.name for one in EXAMPLES.glob("*/__main__.py")} == SERVERS.keys()
    for example in SERVERS:
        assert (EXAMPLES / example / "bin" / "pulumi-resource-oxide").read_text() == script


def test_the_composed_cluster_takes_at_most_30_lines() -> None:
    assert len((EXAMPLES / "from-components" / "__main__.py").read_text().splitlines()) <= 30
