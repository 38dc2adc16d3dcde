"""Completes the commands that messages suggest."""

import re
import shlex
from typing import Final

from oxide_components.messages.own_command import spelled

_ADVISED: Final = re.compile(
    r"(?:`pulumi (?:config (?:set|rm)|up|refresh|destroy|state unprotect)"
    r"|(?:`|&& )oxide (?:recover|replace|plan|firewall (?:open|close))"
    r"|(`oxide (?:diagnose|status|verify|reconnect|volumes)|\$\((?:bin/)?oxide access))\b(?! --stack)"
)
"""
Matches the start of a suggested command that acts on a stack and does not name one yet. Group 1
matches if the command also accepts `--cluster`.
"""


def for_stack(advice: str, stack: str | None, cluster: str | None = None) -> str:
    """
    Complete the `pulumi` and `oxide` commands that a message suggests, so that users can paste
    them: add `--stack` and `--cluster`, and the path of `oxide`.
    """

    def completed(command: re.Match[str]) -> str:
        options = {"--stack": stack, "--cluster": command[1] and cluster}
        flags = (f" {name} {shlex.quote(value)}" for name, value in options.items() if value)
        return command[0] + "".join(flags)

    return spelled(_ADVISED.sub(completed, advice))
