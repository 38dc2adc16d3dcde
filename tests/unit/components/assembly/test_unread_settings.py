"""A program that ignores the stack's settings gets a warning, and no other program does."""

import shutil
import sys

import pytest

from oxide_components import testing
from tests.support import ROOT
from tests.support.recipes import code

(COMPOSED,) = code((ROOT / "README.md").read_text(), "python")
SETTINGS = {"workers": 5, "talos": {"diskEncryption": True}}

CHECK = """\
import os, pulumi, yaml
import oxide_components as oxide
from oxide_components.components.assembly.unread_settings import warn_of_unread_settings
warn_of_unread_settings()
"""
READER = "import pulumi\ncount = pulumi.Config().get_int('workers')\n"


def _warnings(folder, program, config=SETTINGS):
    (folder / "__main__.py").write_text(program)
    warnings = testing.run(folder / "__main__.py", config=config).warnings
    return [warning for warning in warnings if "have no effect" in warning]


@pytest.mark.slow
@pytest.mark.parametrize(
    "program",
    [
        COMPOSED,
        "from oxide_components import Cluster\nfor name in 'ab': Cluster(name, {'workers': 0})",
        f'"""See Pulumi.prod.yaml."""\n{CHECK}# oxide.load_config()',
        f"{CHECK}pulumi.Config().get('domain')",
        f"{CHECK}import pulumi_hcloud",
    ],
    ids=["README", "two clusters", "comments", "own key", "provider"],
)
def test_one_warning_names_the_ignored_settings(tmp_path, program):
    (warning,) = _warnings(tmp_path, program)

    assert ": workers, talos.diskEncryption. " in warning


@pytest.mark.parametrize(
    "reading",
    [
        "oxide.load_config()",
        "pulumi.Config().require_int('workers') * 2",
        "pulumi.Config().get_secret_object(key='talos')",
        "from pulumi import Config as C\nC().get('work' + 'ers')",
        "list(map(pulumi.Config().get, ['workers']))",
        "getattr(pulumi.Config(), 'get')('workers')",
        "pulumi.runtime.get_config('project:workers')",
        "os.environ.get('PULUMI_CONFIG')",
        "with open(f'Pulumi.{pulumi.get_stack()}.yaml', 'a+') as file: yaml.safe_load(file)",
        "from own.settings import count",
        "import importlib\nimportlib.import_module('own.settings')",
        "import pulumi_company",
    ],
)
def test_any_way_to_read_a_setting_counts(tmp_path, monkeypatch, reading):
    for name in ("own/settings.py", "site-packages/pulumi_company.py"):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(READER)
    (tmp_path / "own" / "__init__.py").touch()
    monkeypatch.syspath_prepend(tmp_path / "site-packages")

    warnings = _warnings(tmp_path, CHECK + reading)
    sys.modules.pop("pulumi_company", None)

    assert warnings == []


def test_keys_that_only_resemble_settings_are_not_reported(tmp_path):
    config = {
        **{"workerCount": 3, "app:workers": 3, "workers": ["mail"]},
        **{"location": "westeurope", "network": "default", "backup": {"days": 3}},
    }

    assert _warnings(tmp_path, CHECK, config) == []


def test_declared_defaults_are_not_reported(tmp_path):
    shutil.copy(ROOT / "Pulumi.yaml", tmp_path)

    assert _warnings(tmp_path, CHECK, {}) == []
    assert ": workers, talos.diskEncryption. " in _warnings(tmp_path, CHECK)[0]
