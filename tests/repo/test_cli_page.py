"""docs/cli.md has the commands, flags and exit codes that `oxide` has."""

import argparse
import re

import pytest

from oxide_components.commands import __main__ as entry
from oxide_components.commands import dispatch
from oxide_components.commands.command_line import command_line
from oxide_components.commands.plan import command as plan
from oxide_components.errors import OxideError
from tests.support import ROOT

HEAD, *_SECTIONS = (ROOT / "docs" / "cli.md").read_text().split("\n## oxide ")
SECTIONS = dict(one.split("\n", 1) for one in _SECTIONS)

PARSER = command_line()
COMMANDS = next(one.choices for one in PARSER._actions if one.dest == "command")
COMMON = {"--help", "--version", "--stack", "--cluster"}


def _rows(text: str, column: str) -> dict[str, str]:
    """Return the meaning of each row of the table whose head contains `column`."""
    table = re.search(rf"^\| [^|]*{column} \|.*\n((?:\|.*\n)+)", text, re.MULTILINE | re.IGNORECASE)
    return dict(re.findall(r"^\| `?([\w-]+)[^|]*\| (.*) \|$", table[1] if table else "", re.M))


def _names(parser: argparse.ArgumentParser) -> set[str]:
    return {(one.option_strings or [one.metavar or one.dest])[-1] for one in parser._actions}


def test_the_page_has_every_command_in_the_order_of_the_help() -> None:
    assert list(SECTIONS) == list(COMMANDS)
    assert set(re.findall(r"\(#oxide-([\w-]+)\)", HEAD)) == set(COMMANDS)
    assert _rows(HEAD, "flag").keys() == COMMON >= _names(PARSER) - {"command"}


@pytest.mark.parametrize("name", COMMANDS)
def test_a_section_has_the_usage_and_every_argument(name: str) -> None:
    usage = " ".join(COMMANDS[name].format_usage().split()[1:]).replace(" [-h]", "")

    assert f"```text\n{usage}\n```" in SECTIONS[name]
    assert _rows(SECTIONS[name], "flag").keys() == _names(COMMANDS[name]) - COMMON
    assert all(one.help for one in COMMANDS[name]._actions)


@pytest.mark.parametrize(
    ("arguments", "error", "code"),
    [
        (["--help"], None, 0),
        (["status"], OxideError("failed"), 1),
        (["status", "--timeout=0"], None, 2),
        (["status"], KeyboardInterrupt(), 130),
    ],
)
def test_the_common_exit_codes_are_documented(
    arguments: list[str], error: BaseException, code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise error

    monkeypatch.setattr(dispatch, "PulumiCli", fail)

    assert entry.main(arguments) == code
    assert str(code) in _rows(HEAD, "exit code")


def test_the_exit_codes_of_plan_are_documented() -> None:
    codes = _rows(SECTIONS["plan"], "exit code")

    assert list(codes) == [str(plan.REFUSED), str(plan.CHANGED)]
