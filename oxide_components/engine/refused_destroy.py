"""
Explains how to disable deletion protection when Pulumi rejects a destroy.

Pulumi's own error about protected resources does not mention Oxide's `deletionProtection` setting.
`Configure` is the only call that the plugin receives before the engine rejects the destroy, so the
advice is logged from that call.
"""

from collections.abc import Sequence

from oxide_components.common.process.progress import log_warning

from .command_line import engine_command, is_destroy

# The advice starts with the command to run, because terminals cut off the end of the line.
_ADVICE = (
    "`pulumi config set deletionProtection false && pulumi up` lets `pulumi destroy` delete this "
    "cluster. If your program sets deletionProtection in its code, set it to false there instead "
    "and run `pulumi up`"
)

_IN_PARTS = ("-t", "--target", "-x", "--exclude", "--ignore-protect")
"""
Prefixes of the `pulumi destroy` options that limit it to some resources or that ignore protection.
"""


def explain_protection() -> None:
    """Log how to disable deletion protection if the engine is destroying the whole stack."""
    if destroys_all(engine_command()):
        log_warning(None, _ADVICE)


def destroys_all(command: Sequence[str]) -> bool:
    """Return whether a command line is a `pulumi destroy` of the whole stack."""
    return is_destroy(command) and not any(word.startswith(_IN_PARTS) for word in command)
