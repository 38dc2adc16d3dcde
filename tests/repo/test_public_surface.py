"""The public surface of each release keeps working."""

import json
from typing import Any

import pytest

from tests.support.public_surface import missing, surface
from tests.support.released import VERSIONS, golden


@pytest.mark.parametrize("version", VERSIONS)
def test_nothing_that_a_release_offers_is_gone(version: str) -> None:
    """The golden file is the release's: it never changes with the code."""
    assert missing(json.loads(golden(version, "surface").read_text()), surface()) == []


def test_commands_and_flags_are_known_by_their_whole_names() -> None:
    commands = surface()["commands"]

    assert "--detailed-exitcode" in commands["plan"]
    assert commands["move-in"] == ["--help", "--node", "file"]


@pytest.mark.parametrize(
    ("then", "now", "found"),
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
def test_what_breaks_programs_is_told_from_what_is_new(
    then: dict[str, Any], now: dict[str, Any], found: list[str]
) -> None:
    assert missing(then, now) == found
