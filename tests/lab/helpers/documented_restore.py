"""Extracts and runs the manual's commands for snapshots and restores."""

import json
import shlex

from oxide_components.commands.manual import look_up
from tests.lab.helpers.stacks import Stack

SNAPSHOT = "./etcd.db"
WIPED = "The control planes run, etcd is lost"
LOST = "All control planes are lost"


def command_lines(heading: str, page: str = "restore") -> list[str]:
    """Return the commands between a heading and the next one."""
    section = look_up(f"{page}, '{heading}'").partition("\n#")[0]
    indent = " " * 7 if "\n1. " in section else " " * 4
    return [line.strip() for line in section.splitlines() if line.startswith(indent)]


def documented(heading: str, page: str = "restore") -> list[list[str]]:
    return [shlex.split(line) for line in command_lines(heading, page)]


def restore_commands(heading: str) -> list[list[str]]:
    """The commands that select the snapshot, restore it, and remove the setting."""
    select, _preview = documented("Selecting the snapshot")
    return [select, *documented(heading), documented("After a restore")[0]]


def run_documented(stack: Stack, command: list[str]) -> str:
    """Run a documented command and confirm its prompts."""
    tool, *arguments = command
    if tool != "pulumi":
        return str(getattr(stack, tool)(*arguments))
    yes = ["--yes", "--skip-preview"] if arguments[0] in ("up", "refresh") else []
    return stack.ok(*arguments, *yes).text


def take_snapshot(stack: Stack) -> None:
    """Save etcd to SNAPSHOT in the project."""
    ((*command, file),) = documented("Taking a snapshot", "backups")
    run_documented(stack, [*command, str(stack.project / file)])


def age_snapshot(stack: Stack) -> None:
    """Raise etcd's revision by more than a test can catch up with after the restore."""
    config_map = {"apiVersion": "v1", "kind": "ConfigMap"}
    items = [{**config_map, "metadata": {"name": f"later-{number}"}} for number in range(3000)]
    file = stack.project / "later.json"
    file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    stack.kubectl("create", "-f", str(file))
