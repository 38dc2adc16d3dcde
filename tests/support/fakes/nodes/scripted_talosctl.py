"""A talosctl with fixed responses. It is a shell script, which starts far faster than Python."""

from collections.abc import Mapping
from pathlib import Path
from shlex import quote

HANG = "exec sleep 60"

_SCRIPT = """#!/bin/sh
nodes=${{2#--nodes=}}
shift 3
command=$*
echo "$command" >> {log}
IFS=,
for node in $nodes; do
    case "$node $command" in
{cases}
    esac
done
"""


def output(*lines: str) -> str:
    return "printf %s " + quote("".join(f"{line}\n" for line in lines))


def failure(message: str) -> str:
    return f"{output(message)} >&2; exit 1"


def write_talosctl(folder: Path, responses: Mapping[str, Mapping[str, str]]) -> None:
    """
    Write the script, which logs to `calls` beside it. Unlisted commands print nothing.

    `responses` are by node address, then by the beginning of the command. The first match wins.
    """
    cases = "\n".join(
        f"{quote(f'{address} {command}')}*) {response} ;;"
        for address, commands in responses.items()
        for command, response in commands.items()
    )
    script = folder / "talosctl"
    script.write_text(_SCRIPT.format(log=quote(str(folder / "calls")), cases=cases))
    script.chmod(0o755)
