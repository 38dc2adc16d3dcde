"""
docs/configuration.md, Pulumi.yaml and the program name the same settings with the same types and
defaults.
"""

import re
from collections.abc import Callable
from dataclasses import fields
from pathlib import Path
from typing import Any

import pytest

from oxide_components.cluster.identity.props import IdentityProps
from oxide_components.commands.new.first_settings import first_settings
from oxide_components.common.facts.versions import (
    CILIUM_KUBERNETES,
    DEFAULT_CILIUM_VERSION,
    DEFAULT_KUBERNETES_VERSION,
    DEFAULT_TALOS_VERSION,
    MINIMUM_TALOS,
    TALOS_KUBERNETES,
)
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.charts import Chart
from oxide_components.settings.schema.declaration import SECRET, settings_of
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY, Addons, Settings
from scripts import settings_reference
from tests.support import ROOT
from tests.support.recipes import ADDITION, code, config_of
from tests.support.recipes import settings_of as settings_of_example

TEXT = (ROOT / "docs" / "configuration.md").read_text()
ROWS = re.findall(r"^\| <a .*></a>`([\w\[\].]+)` \| ", TEXT, re.MULTILINE)

DOCUMENTED_ELSEWHERE = (
    "workerPools[].taints[].",
    *(
        f"addons.{addon.key}.{setting.key}"
        for addon in settings_of(Addons)
        for setting in settings_of(Chart)
        if addon.key != "csi"
    ),
)
"""
Settings without their own row: taint keys, and the chart keys that are shown for `addons.csi`.
"""


@pytest.mark.parametrize(
    ("file", "regenerate"),
    [
        (settings_reference.PROJECT, settings_reference.project_with_settings),
        (settings_reference.DOCUMENT, settings_reference.document_with_settings),
    ],
    ids=["Pulumi.yaml", "configuration.md"],
)
def test_the_generated_settings_reference_is_up_to_date(
    file: Path, regenerate: Callable[[str], str]
) -> None:
    text = file.read_text()
    assert regenerate(text) == text, "run `.venv/bin/python -m scripts.settings_reference`"


def test_every_setting_is_documented_once_and_nothing_else() -> None:
    declared = [path for path, *_ in settings_reference.declared_settings(Settings)]
    wanted = [path for path in declared if not path.startswith(DOCUMENTED_ELSEWHERE)]
    headings = re.findall(r"^## (\w+)$", TEXT.lower(), re.MULTILINE)
    groups = [heading for heading in headings if heading in SETTINGS_BY_KEY]
    assert sorted(ROWS + groups) == sorted(wanted), (
        "a new setting needs a row: see scripts/settings_reference.py"
    )


def test_the_settings_in_cluster_identity_are_documented_as_immutable() -> None:
    documented_immutable = set(re.findall(r"`([\w.]+)` \|[^|]*\|[^|]*\| never \|", TEXT))
    immutable = {
        field.metadata.get("setting", "").partition(" ")[0] for field in fields(IdentityProps)
    }
    # Its zone cannot change, and other locations of the zone are for new nodes.
    assert immutable - {"", "location"} == documented_immutable


def test_the_secrets_section_lists_every_setting_that_may_be_secret() -> None:
    documented = set(re.findall(r"`(\w+)`", TEXT.partition("\n## Secrets\n")[2]))
    assert documented == {
        key for key, setting in SETTINGS_BY_KEY.items() if SECRET in setting.notes
    }


def test_every_table_begins_with_a_header_row() -> None:
    """A blank line before a row ends the table, and what follows is shown as text."""
    assert re.findall(r"\n\n(\|.*\|)\n(?!\|---)", TEXT) == []


@pytest.mark.parametrize("setting", SETTINGS_BY_KEY.values(), ids=lambda setting: setting.key)
def test_an_empty_string_is_rejected_exactly_where_a_default_is_documented(setting: Any) -> None:
    is_scalar = setting.kind in ("string", "integer", "boolean")
    is_rejected = (
        is_scalar and setting.default not in (None, "") and setting.key != "backup.directory"
    )
    # Its default removes nodes.
    if is_rejected or setting.key == "workerPools":
        with pytest.raises(ConfigError):
            ClusterConfig.parse({setting.key: ""})
    else:
        ClusterConfig.parse({setting.key: ""})


def test_the_documented_version_tables_match_the_code() -> None:
    table = {
        **{
            talos: supported
            for talos, supported in TALOS_KUBERNETES.items()
            if talos >= MINIMUM_TALOS
        },
    }
    for minor, kubernetes in [*table.items(), *CILIUM_KUBERNETES.items()]:
        assert f"| {minor} | {kubernetes[0]} to {kubernetes[-1]} |" in TEXT


SNIPPETS = [
    pytest.param(block, id=page.name)
    for page in (ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md")))
    for block in code(page.read_text(), "yaml")
    if block.startswith("config:") or ADDITION.match(block)
]


@pytest.mark.parametrize("block", SNIPPETS)
def test_the_documented_settings_are_valid_in_a_new_project(block: str) -> None:
    assert {key.partition(":")[0] for key in config_of(block)} == {"prod"}
    ClusterConfig.parse(settings_of_example(block))


@pytest.mark.parametrize("block", SNIPPETS)
def test_a_pasted_example_keeps_the_settings_from_oxide_new(block: str) -> None:
    """A top-level key replaces the whole mapping. Only an `ADDITION` keeps the other keys."""
    for path, written in first_settings({}).items():
        top, *inner = path.split(".")
        value = config_of(block).get(f"prod:{top}")
        is_addition = ADDITION.match(block)
        if value is None or (is_addition and inner[0] not in value):
            continue
        for key in inner:
            value = value.get(key) if isinstance(value, dict) else None
        assert str(value).lower() == written, path


def test_the_pod_range_for_large_clusters_has_room_for_a_hundred_nodes() -> None:
    config = ClusterConfig.parse({"workers": "97", "podCidr": "10.0.128.0/17"})
    assert config.warnings == ()


def test_the_versions_of_a_new_cluster_are_documented() -> None:
    assert f"Talos {DEFAULT_TALOS_VERSION}" in TEXT
    assert f"Kubernetes {DEFAULT_KUBERNETES_VERSION}" in TEXT
    assert f"Cilium {DEFAULT_CILIUM_VERSION}" in TEXT
