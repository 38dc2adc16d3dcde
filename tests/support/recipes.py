"""The code in the manual's recipes, for the tests that check it."""

import re
from collections.abc import Iterator
from textwrap import dedent
from typing import Any

import pytest
import yaml

from tests.support import ROOT
from tests.support.stack_values import raw

_DOCS = ROOT / "docs"

PAGES = tuple(
    _DOCS / f"{name}.md"
    for name in ("access", "networking", "ingress", "storage", "monitoring", "ci")
)
"""Pages that consist of recipes."""

ADDITION = re.compile(r'\s*# Add under "(\w+:\w+):"')
"""Matches the first line of a block that adds to a mapping of the stack file."""

_ELSEWHERE = {
    "project.md": ("Installing Helm charts",),
    "talos.md": ("Patching the machine config", "Using a registry mirror"),
}
"""The recipes on other pages. The first one defines the Python helpers."""


def code(text: str, language: str) -> list[str]:
    """Return the fenced code blocks of one language, also those inside numbered steps."""
    return [dedent(block) for block in re.findall(rf"```{language}\n(.*?) *```", text, re.DOTALL)]


def blocks(language: str) -> list[Any]:
    """Return all code of one language as test parameters, each named after its recipe."""
    return [
        pytest.param(block, id=heading)
        for heading, text in _recipes()
        for block in code(text, language)
    ]


def commands(recipe: str) -> str:
    """Return the indented command lines of one recipe as a shell script."""
    prose = re.sub(r"```.*?```", "", dict(_recipes())[recipe], flags=re.DOTALL)
    return "\n".join(re.findall(r"^ {4,}(\S.*)", prose, re.MULTILINE))


def settings_of(block: str) -> dict[str, str]:
    """Return a stack's settings as Pulumi passes them, or none for other YAML."""
    return raw({key.partition(":")[2]: value for key, value in config_of(block).items()})


def config_of(block: str) -> dict[str, Any]:
    """Return the keys that a block adds to a stack file, or none for other YAML."""
    document = next(yaml.safe_load_all(block))
    if added := ADDITION.match(block):
        return {added[1]: document}
    return dict(document.get("config", {}))


def _recipes() -> Iterator[tuple[str, str]]:
    for page in (*(_DOCS / name for name in _ELSEWHERE), *PAGES):
        for section in re.split(r"^##+ ", page.read_text(), flags=re.MULTILINE):
            heading, _, text = section.partition("\n")
            if page in PAGES or heading in _ELSEWHERE[page.name]:
                yield heading, text
