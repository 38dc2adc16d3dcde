"""Reads `pulumi up --replace` from the engine's command line. Pulumi does not tell a provider."""

from typing import Final

from .command_line import engine_command, matches_urn, option_values

_OPTIONS: Final = ("replace", "target-replace")


def is_replaced(urn: str) -> bool:
    command = engine_command()
    return any(matches_urn(option_values(command, option), urn) for option in _OPTIONS)
