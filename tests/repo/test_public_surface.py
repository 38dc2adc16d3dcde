"""The public surface of each release keeps working."""

import json
from typing import Any

import pytest

from tests.support.public_surface import breaking_changes, surface
from tests.support.released import VERSIONS, golden


@pytest.mark.parametrize("version", VERSIONS)
def test_the_public_api_is_backward_compatible_with_each_release(version: str) -> None:
    """The golden file is the release's: it never changes with the code."""
    assert breaking_changes(json.loads(golden(version, "surface").read_text()), surface()) == []


def test_the_public_surface_has_the_full_names_of_commands_and_flags() -> None:
    commands = surface()["commands"]

    assert "--detailed-exitcode" in commands["plan"]
    assert commands["move-in"] == ["--help", "--node", "file"]


@pytest.mark.parametrize(
    ("released", "current", "expected"),
    [
        ({"takes": ["a"]}, {"takes": ["a", "b"]}, []),
        ({"takes": ["a", "b"]}, {"takes": ["b"]}, ["takes: a"]),
        ({"required": ["a", "b"]}, {"required": ["a"]}, []),
        ({"required": ["a"]}, {"required": ["a", "b"]}, ["required: b is new"]),
        ({"parameters": ["a", "b="]}, {"parameters": ["a", "b=", "c="]}, []),
        ({"parameters": ["a"]}, {"parameters": ["b=", "a"]}, ["parameters: ['a'] -> ['b=', 'a']"]),
        ({"parameters": ["a"]}, {"parameters": ["a", "b"]}, ["parameters: ['a'] -> ['a', 'b']"]),
        ({"Cluster": {}}, {"Pool": {}}, ["Cluster"]),
    ],
)
def test_breaking_api_changes_are_detected_and_additions_are_allowed(
    released: dict[str, Any], current: dict[str, Any], expected: list[str]
) -> None:
    assert breaking_changes(released, current) == expected
