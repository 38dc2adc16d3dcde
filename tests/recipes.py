"""Code of docs/recipes.md, for the tests of what it says."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.unit.stack_values import raw

_TEXT = (Path(__file__).parents[1] / "docs" / "recipes.md").read_text()


def blocks(language: str) -> list[Any]:
    """All code of this language; as parameters of a test they have the names of their recipes."""
    return [
        pytest.param(block, id=recipe.partition("\n")[0])
        for recipe in re.split(r"^##+ ", _TEXT, flags=re.MULTILINE)
        for block in re.findall(rf"```{language}\n(.*?)```", recipe, re.DOTALL)
    ]


def commands(recipe: str) -> str:
    """The indented command lines of one recipe, as a shell script."""
    text = _TEXT.partition(f"## {recipe}\n")[2].partition("\n## ")[0]
    prose = re.sub(r"```.*?```", "", text, flags=re.DOTALL)
    return "\n".join(re.findall(r"^    (.*)", prose, re.MULTILINE))


def settings_of(block: str) -> dict[str, str]:
    """Settings of a stack as Pulumi hands them over; none if the YAML is something else."""
    stack = next(yaml.safe_load_all(block)).get("config", {})
    return raw({key.removeprefix("oxide:"): value for key, value in stack.items()})
