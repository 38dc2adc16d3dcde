"""docs/cli.md has the commands, flags and exit codes that `oxide` has."""

import argparse
import re

import pytest

from oxide_components.commands import __main__, dispatch
from oxide_components.commands.command_line import command_line
from oxide_components.commands.plan import command
from oxide_components.errors import OxideError
from tests.support import ROOT

HEAD, *_SECTIONS = (ROOT / "docs" / "cli.md").read_text().split("\n## oxide ")
SECTIONS = dict(section.split("\n", 1) for section in _SECTIONS)

PARSER = command_line()
COMMANDS = next(action.choices for action in PARSER._actions if action.dest == "command")
COMMON_FLAGS = {"--help", "--version", "--stack", "--cluster"}


def _rows(text: str, column: str) -> dict[str, str]:
    """Return the meaning of each row of the table whose head contains `column`."""
    table = re.search(rf"^\| [^|]*{column} \|.*\n((?:\|.*\n)+)", text, re.MULTILINE | re.IGNORECASE)
    return dict(re.findall(r"^\| `?([\w-]+)[^|]*\| (.*) \|$", table[1] if table else "", re.M))


def _argument_names(parser: argparse.ArgumentParser) -> set[str]:
    return {
        (action.option_strings or [action.metavar or action.dest])[-1] for action in parser._actions
    }


def test_the_cli_page_lists_every_command_in_help_order() -> None:
    assert list(SECTIONS) == list(COMMANDS)
    assert set(re.findall(r"\(#oxide-([\w-]+)\)", HEAD)) == set(COMMANDS)
    assert _rows(HEAD, "flag").keys() == COMMON_FLAGS >= _argument_names(PARSER) - {"command"}


@pytest.mark.parametrize("name", COMMANDS)
def test_each_commands_usage_and_arguments_are_documented(name: str) -> None:
    usage = " ".join(COMMANDS[name].format_usage().split()[1:]).replace(" [-h]", "")

    assert f"```text\n{usage}\n```" in SECTIONS[name]
    assert _rows(SECTIONS[name], "flag").keys() == _argument_names(COMMANDS[name]) - COMMON_FLAGS
    assert all(action.help for action in COMMANDS[name]._actions)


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

    assert __main__.main(arguments) == code
    assert str(code) in _rows(HEAD, "exit code")


def test_the_exit_codes_of_plan_are_documented() -> None:
    codes = _rows(SECTIONS["plan"], "exit code")

    assert list(codes) == [str(command.REFUSED), str(command.CHANGED)]
