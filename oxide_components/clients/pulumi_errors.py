"""Interprets the errors of the Pulumi CLI, which tells their causes apart only by their text."""

import os
import re
import shlex
import sys
from pathlib import Path
from typing import Final

from oxide_components.errors import OxideError
from oxide_components.messages.redaction import without_credentials

PASSPHRASE: Final = "PULUMI_CONFIG_PASSPHRASE"
_PASSPHRASE_FILE: Final = f"{PASSPHRASE}_FILE"


class PulumiError(OxideError):
    """A `pulumi` command failed. The message is Pulumi's reason, and `output` is its stdout."""

    def __init__(self, reason: str, output: str) -> None:
        super().__init__(reason)
        self.output = output


class NoPassphraseError(PulumiError):
    """The stack's secrets need a passphrase, and none is set."""


def passphrase_command() -> str:
    """Return the command with which the user's shell reads and exports the passphrase."""
    if Path(os.getenv("SHELL", "")).name == "fish":
        return f"read -gsx {PASSPHRASE}"
    return f"read -rs {PASSPHRASE} && export {PASSPHRASE}"


def error_of(stdout: str, stderr: str) -> PulumiError:
    reason = reason_in(stderr)
    kind = NoPassphraseError if _needs_passphrase(reason) else PulumiError
    return kind(reason, stdout)


def is_cancellation(reason: str) -> bool:
    """Return whether a provider's operation failed because of Ctrl-C."""
    return re.search("context canceled|operation was cancell?ed", reason) is not None


def is_unreachable_cluster(reason: str) -> bool:
    texts = ("configured Kubernetes cluster is unreachable", "due to unreachable cluster")
    return any(text in reason for text in texts)


def is_unknown_provider(warning: str) -> bool:
    """Return whether a preview could not ask a resource's provider for its changes."""
    return "provider for this resource has inputs that are not known" in warning


def is_incomplete_preview(warning: str) -> bool:
    """Return whether the Kubernetes provider could not render a chart or manifest."""
    return "have unknown values. Preview is incomplete" in warning


def is_aborted_program(reason: str) -> bool:
    """Return whether an error only says that the engine has stopped at another error."""
    if reason == "preview failed":
        return True
    return re.search("(?i)resource monitor (shut down|has terminated)", reason) is not None


def _needs_passphrase(reason: str) -> bool:
    return "passphrase must be set" in reason


def reason_in(stderr: str) -> str:
    """Return Pulumi's last error on one line, without the warnings around it."""
    errors = re.findall(r"(?ms)^error: (.*?)(?=^error: |^warning: |\Z)", stderr)
    reasons = errors or stderr.strip().splitlines() or ["no reason given"]
    return without_credentials(" ".join(reasons[-1].split()))


def explanation(reason: str) -> str:
    if _needs_passphrase(reason):
        return (
            f"the stack's secrets need their passphrase; run `{passphrase_command()}`, and type it"
        )
    if "incorrect passphrase" in reason:
        return _wrong_passphrase()
    if re.search(r"no Pulumi\.yaml|no project file found", reason):
        return f"this directory is not in a Pulumi project; {_change_directory()}"
    if "must be set for login" in reason:
        return (
            "Pulumi is not logged in; run `pulumi login`, with --local if the state is on this "
            "computer, or with the URL of its bucket"
        )
    if "no stack selected" in reason:
        return "no stack is selected; run `pulumi stack select`"
    if unknown := re.search(r"no stack named '(.*)' found", reason):
        return f"the stack {unknown[1]} does not exist; `pulumi stack ls` lists the stacks"
    return f"Pulumi: {with_size_advice(reason)}"


def with_size_advice(reason: str) -> str:
    if "fork/exec" not in reason or "argument list too long" not in reason:
        return reason
    return (
        f"{reason}. The stack's settings are probably too large: Pulumi passes all of them in one "
        "environment variable, which Linux limits to 128 KiB. Remove the largest value from the "
        "stack file, and read it from a file in your program "
        "(docs/project.md#overriding-some-settings)"
    )


def _wrong_passphrase() -> str:
    if PASSPHRASE in os.environ:
        return (
            f"{PASSPHRASE} is not the stack's passphrase; run `{passphrase_command()}`, and type it"
        )
    if os.getenv(_PASSPHRASE_FILE):
        return f"the file in {_PASSPHRASE_FILE} does not have the stack's passphrase; correct it"
    return "that is not the stack's passphrase; run the command again"


def _change_directory() -> str:
    """Name the project that has this command's virtual environment."""
    project = Path(sys.prefix).parent
    if not (project / "Pulumi.yaml").exists():
        return "run the command in the directory that has your Pulumi.yaml"
    if project.is_relative_to(Path.cwd()):
        project = project.relative_to(Path.cwd())
    return f"run `cd {shlex.quote(str(project))}` first"
