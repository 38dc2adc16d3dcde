"""Detects Pulumi's update plans, which fail an update whose outputs differ from its preview's."""

import os
from typing import Final

from .command_line import engine_command

_FLAGS: Final = ("--save-plan", "--plan", "--strict")
_VARIABLES: Final = (
    "PULUMI_EXPERIMENTAL",
    "PULUMI_OPTION_SAVE_PLAN",
    "PULUMI_OPTION_PLAN",
    "PULUMI_OPTION_STRICT",
)


def may_use_update_plan() -> bool:
    has_flag = any(word.startswith(_FLAGS) for word in engine_command())
    return has_flag or any(map(os.getenv, _VARIABLES))
