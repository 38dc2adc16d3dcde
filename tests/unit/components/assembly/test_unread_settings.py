"""A new cluster warns of stack settings that differ from the program's arguments."""

import re
import shutil

import pytest
import yaml

from oxide_components import Cluster, ClusterConfig, testing
from oxide_components.components.assembly.unread_settings import differing_settings
from oxide_components.engine.history import PREVIOUS_HISTORY
from tests.support import ROOT
from tests.support.recipes import code

(COMPOSED,) = code((ROOT / "README.md").read_text(), "python")
SETTINGS = {"workers": 5, "talos": {"workloadIsolation": True}}
PATCH = {"machine": {"sysctls": {"vm.swappiness": "1"}}}


@pytest.fixture(autouse=True)
def _outside_of_a_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def _paths(warnings):
    return re.findall(r"passes to the cluster \S+: (.*?)\. ", "\n".join(warnings))


def _differences(settings, arguments):
    paths = []

    def program():
        paths.extend(differing_settings(ClusterConfig.of("c", arguments)))

    testing.run(program, config=settings)
    return paths


@pytest.mark.slow
def test_only_the_first_update_warns_of_unread_settings(tmp_path):
    (tmp_path / "__main__.py").write_text(COMPOSED)

    first = testing.run("__main__.py", config=SETTINGS)
    (identity,) = first.of_type("oxide:index:ClusterIdentity")
    mocks = testing.Mocks({PREVIOUS_HISTORY: {"history": identity.inputs["history"]}})
    second = testing.run("__main__.py", config=SETTINGS, mocks=mocks)

    assert _paths(first.warnings) == ["workers, talos.workloadIsolation"]
    assert _paths(second.warnings) == []
    assert "oxide.Cluster" not in str(first.warnings)


@pytest.mark.slow
def test_a_cluster_with_arguments_is_told_of_overrides():
    stack = testing.run(lambda: Cluster("c", {"workers": 0}), config={"workers": 5})

    assert _paths(stack.warnings) == ["workers"]
    assert "oxide.load_config(overrides=" in str(stack.warnings)


@pytest.mark.parametrize(
    ("settings", "arguments", "path"),
    [
        (SETTINGS, {"workers": 5}, "talos.workloadIsolation"),
        ({"controlPlanes": 3}, {"control_planes": 1}, "controlPlanes"),
        ({"adminCidrs": ["192.0.2.1"]}, {}, "adminCidrs"),
        ({"addons": {"metricsServer": True}}, {}, "addons.metricsServer"),
        ({"firewall": {"workerPorts": []}}, {}, "firewall.workerPorts"),
        ({"talos": {"patches": {"all": [PATCH]}}}, {}, "talos.patches.all"),
        ({"workerPools": [{"name": "a", "count": 1}]}, {}, "workerPools"),
    ],
)
def test_a_setting_that_the_program_does_not_pass_is_reported(settings, arguments, path):
    assert _differences(settings, arguments) == [path]


@pytest.mark.parametrize(
    ("settings", "arguments"),
    [
        ({"workers": 2}, {}),
        ({"workers": 5}, {"workers": 0, "worker_pools": [{"name": "a", "count": 5}]}),
        ({"adminCidrs": ["192.0.2.1"]}, {"admin_cidrs": ["192.0.2.2", "192.0.2.1/32"]}),
        ({"hetznerLabels": {"a": "b"}}, {"hetzner_labels": {"a": "b", "c": "d"}}),
        ({"workerCount": 3, "app:workers": 3, "workers": ["mail"]}, {}),
        ({"location": "westeurope", "network": "default", "backup": {"days": 3}}, {}),
    ],
)
def test_passed_settings_and_unrelated_keys_are_not_reported(settings, arguments):
    assert _differences(settings, arguments) == []


@pytest.mark.parametrize("file", sorted(ROOT.glob("tests/corpus/*.yaml")), ids=lambda f: f.stem)
def test_a_program_that_passes_all_settings_gets_no_warning(file, monkeypatch):
    monkeypatch.setenv("HCLOUD_TOKEN", "planted")
    config = yaml.safe_load(file.read_text().replace("{secure: ciphertext}", "planted"))["config"]
    settings = {key[5:]: value for key, value in config.items() if key.startswith("prod:")}

    assert _differences(settings, settings) == []


def test_project_defaults_are_not_reported_as_unread(tmp_path):
    shutil.copy(ROOT / "Pulumi.yaml", tmp_path)

    assert _differences({"controlPlanes": 3, "workers": 5}, {"control_planes": 1}) == ["workers"]
