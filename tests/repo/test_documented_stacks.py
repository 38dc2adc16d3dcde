"""`oxide schema` accepts the settings in the manual, the examples and the checkout."""

import json
import re
import shlex

import pytest
import yaml

from oxide_components.commands.manual import pages
from oxide_components.commands.stack_schema import schema_of_project
from tests.support import ROOT
from tests.support.recipes import ADDITION, code, config_of
from tests.support.stack_files import SCHEMA, schema_errors

PAGES = pages()


def test_the_schema_accepts_the_yaml_blocks_of_the_manual():
    blocks = [block for page in PAGES.values() for block in code(page, "yaml")]
    configs = [
        config_of(block) for block in blocks if block.startswith("config:") or ADDITION.match(block)
    ]

    assert configs
    assert [
        error for config in configs for error in schema_errors(SCHEMA, {"config": config})
    ] == []


def test_the_schema_accepts_the_config_set_commands_of_the_manual():
    manual = "\n".join(page for path, page in PAGES.items() if not path.startswith("examples/"))
    word = r"(?:'[^']*'|\w[^\s`]*)"
    commands = re.findall(rf"^ {{4,}}pulumi config set (?:--path )?({word} {word})", manual, re.M)
    configs = [_stored_config(*shlex.split(command)) for command in commands]

    assert configs
    assert [
        error for config in configs for error in schema_errors(SCHEMA, {"config": config})
    ] == []


def _stored_config(path, value):
    """Return the `config` that `pulumi config set --path` writes, with strings as values."""
    top, *keys = re.findall(r'(?<=")[^"]*(?=")|\[\d+\]|[\w:-]+', path)
    for key in reversed(keys):
        value = [value] if key.startswith("[") else {key: value}
    return {top if ":" in top else f"prod:{top}": value}


@pytest.mark.parametrize(
    "file",
    [ROOT / "Pulumi.dev.yaml", *ROOT.glob("examples/*/Pulumi.*.yaml")],
    ids=lambda file: file.name,
)
def test_the_schema_accepts_the_committed_stack_files(file):
    schema = json.loads(schema_of_project(file.parent))
    content = yaml.safe_load(file.read_text())

    assert content["config"].keys() & schema["properties"]["config"]["properties"].keys()
    assert schema_errors(schema, content) == []
