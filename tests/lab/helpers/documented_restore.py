"""Extracts and runs the commands of docs/backups.md as printed."""

import shlex

from tests.lab.helpers.stacks import Stack
from tests.support import ROOT

BACKUPS = ROOT / "docs" / "backups.md"
SNAPSHOT = "./etcd.db"


def documented(heading: str) -> list[list[str]]:
    """Return the commands below a heading, each split into its words."""
    (section,) = (
        text.partition("\n")[2]
        for text in BACKUPS.read_text().replace("\n### ", "\n## ").split("\n## ")
        if text.partition("\n")[0] == heading
    )
    return [shlex.split(line) for line in section.splitlines() if line.startswith("    ")]


def restore_commands(heading: str) -> list[list[str]]:
    """The commands of one restore procedure. The last one cleans up."""
    commands = documented(heading)
    assert commands[0] == ["pulumi", "config", "set", "--path", "backup.restoreFrom", SNAPSHOT]
    assert commands[-2:] == [
        ["pulumi", "up"],
        ["pulumi", "config", "rm", "--path", "backup.restoreFrom"],
    ]
    return commands


def run_documented(stack: Stack, command: list[str]) -> str:
    """Run a documented command and confirm its prompts."""
    tool, *arguments = command
    if tool != "pulumi":
        return str(getattr(stack, tool)(*arguments))
    yes = ["--yes", "--skip-preview"] if arguments[0] in ("up", "refresh") else []
    return stack.ok(*arguments, *yes).text


def take_snapshot(stack: Stack) -> None:
    """Save etcd to SNAPSHOT in the project."""
    ((*command, file),) = documented("Taking a snapshot")
    run_documented(stack, [*command, str(stack.project / file)])
