"""The manual's sample programs and the examples make the same permanent choices as `oxide new`."""

import inspect
import re
import textwrap
from collections.abc import Mapping
from typing import Any

import pytest
import yaml

import oxide_components as oxide
from oxide_components import testing
from oxide_components.commands.manual import look_up
from oxide_components.commands.new.first_settings import first_settings
from tests.support import ROOT
from tests.support.recipes import code
from tests.support.template import TEMPLATE_POD_CIDR

TEMPLATE = (ROOT / "template" / "__main__.py").read_text()
APP_SETTINGS = {"app:proxy": "http://proxy.example.com", "app:token": "t" * 64}
EXAMPLE_SECRETS = {"two-clusters": {"secondToken": "t" * 64}, "web": {"dns:token": "t" * 64}}
PERMANENT_FIELDS = (
    "access",
    "control_subnet_cidr",
    "network_cidr",
    "node_cidr_mask_size",
    "pod_cidr",
    "routing_mode",
    "service_cidr",
    "worker_access",
    "worker_subnet_cidr",
)


def _nested(settings: Mapping[str, str]) -> dict[str, Any]:
    """Return the config that `pulumi config set --path` writes."""
    config: dict[str, Any] = {}
    for path, value in settings.items():
        *parents, key = path.split(".")
        group = config
        for parent in parents:
            group = group.setdefault(parent, {})
        group[key] = yaml.safe_load(value)
    return config


def _settings_before_update(steps: str) -> dict[str, Any]:
    before_update = steps.partition("    pulumi up")[0]
    settings = re.findall(r"pulumi config set (?:--path )?(\w[\w.:]+) (\S+)", before_update)
    return _nested(dict(settings))


def _choices(program: str, config: Mapping[str, Any]) -> dict[str, set[Any]]:
    names = {"oxide": oxide, "Cluster": oxide.Cluster}
    return _choices_of(testing.run(lambda: exec(program, names), config=config))  # noqa: S102


def _choices_of(run: testing.Recorder) -> dict[str, set[Any]]:
    """Return the permanent values of a program's clusters, and their nodes' disk encryption."""
    clusters = run.of_type("oxide:index:ClusterIdentity")
    # The mocks omit the VolumeConfig documents, but the history lists the enabled protections.
    histories = [cluster.inputs["history"].split() for cluster in clusters]
    return {
        **{field: {cluster.inputs[field] for cluster in clusters} for field in PERMANENT_FIELDS},
        "is_encrypted": {"talos.diskEncryption" in history for history in histories},
    }


@pytest.fixture(scope="module")
def of_oxide_new():
    return _choices(TEMPLATE, _nested(first_settings({"podCidr": TEMPLATE_POD_CIDR})))


@pytest.mark.parametrize(
    ("section", "index"),
    [
        ("docs/components.md#compose-a-cluster", 0),
        ("docs/components.md#pass-outputs-as-arguments", 0),
        ("docs/project.md#passing-settings-in-code", 0),
        ("docs/project.md#several-clusters", 0),
        ("docs/project.md#several-clusters", 1),
        ("docs/reference.md#cluster", 0),
    ],
)
def test_a_sample_with_arguments_makes_the_choices_of_oxide_new(section, index, of_oxide_new):
    program = code(look_up(section), "python")[index]

    assert _choices(program, APP_SETTINGS) == of_oxide_new


def test_readme_says_how_its_sample_gets_the_choices_of_oxide_new(of_oxide_new):
    section = look_up("README.md#use-the-components")
    (program,) = code(section, "python")
    (row,) = re.findall(r"\| Room for more than 32 nodes .*", section)
    for_plane, for_cluster = re.findall(r"`(.*?)`", row)

    assert _choices(program.replace("count=3", for_plane), {}) == of_oxide_new
    assert _choices(f'Cluster("prod", {for_cluster})', {}) == of_oxide_new
    assert _choices(program, {}) == _choices('Cluster("prod")', {})


def test_the_sample_that_reads_settings_gets_them_before_its_first_update(of_oxide_new):
    (program,) = code(look_up("docs/project.md#the-files"), "python")
    steps = look_up("docs/project.md#creating-scaling-and-destroying-the-cluster")

    assert _choices(program, _settings_before_update(steps)) == of_oxide_new
    assert _choices(program, {}) != of_oxide_new


def test_the_samples_in_the_docstring_of_the_package_make_the_choices_of_oxide_new(of_oxide_new):
    samples = re.findall(r"^    .*\n(?:\n?    .*\n)*", inspect.getdoc(oxide), re.MULTILINE)
    programs = [f"import pulumi\n{textwrap.dedent(sample)}" for sample in samples]

    assert [_choices(program, {}) for program in programs] == [of_oxide_new, of_oxide_new]


@pytest.mark.slow
@pytest.mark.parametrize(
    "example", ["minimal", "from-components", "data-disks", "two-clusters", "web"]
)
def test_an_example_gets_the_choices_from_its_readme_only(example, of_oxide_new):
    """Stacks that were created without these settings must keep the defaults."""
    folder = ROOT / "examples" / example
    settings = _settings_before_update((folder / "README.md").read_text())
    settings |= EXAMPLE_SECRETS.get(example, {})
    required = {key: value for key, value in settings.items() if ":" in key or "Token" in key}

    new = testing.run(folder / "__main__.py", config=settings)
    existing = testing.run(folder / "__main__.py", config=required)

    assert _choices_of(new) == of_oxide_new
    # The README of data-disks announces the warning about its volumes.
    assert len(new.warnings) == (1 if example == "data-disks" else 0), new.warnings
    assert _choices_of(existing) == _choices(TEMPLATE, {})
