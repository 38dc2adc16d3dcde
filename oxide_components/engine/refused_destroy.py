"""
Explains how to disable deletion protection when Pulumi rejects a destroy.

Pulumi's own error about protected resources does not mention Oxide's `deletionProtection` setting.
`Configure` is the only call that the plugin receives before the engine rejects the destroy, so the
advice is logged from that call.
"""

from oxide_components.common.process.progress import log_warning
from oxide_components.errors import Form, is_argument

from .command_line import engine_command

# The advice starts with the command to run, because terminals cut off the end of the line.
_ADVICE = (
    "`pulumi config set deletionProtection false && pulumi up` lets `pulumi destroy` delete this "
    "cluster. If your program sets deletionProtection in its code, set it to false there instead "
    "and run `pulumi up`"
)
_ARGUMENT_ADVICE = (
    "set deletionProtection to false in your program and run `pulumi up`. Then `pulumi destroy` can "
    "delete this cluster"
)


def explain_protection(form: Form) -> None:
    """Log how to disable deletion protection if the engine is destroying the whole stack."""
    command = engine_command()
    is_partial = command.targets or command.excludes or command.excludes_protected
    if command.operation == "destroy" and not is_partial and not command.ignores_protection:
        log_warning(None, _ARGUMENT_ADVICE if is_argument("deletionProtection", form) else _ADVICE)
