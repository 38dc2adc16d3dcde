"""Access a stack through the `pulumi` CLI. A failed command raises `PulumiError`."""

import json
import os
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache, partial
from getpass import getpass
from typing import Any

from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.pulumi_errors import PASSPHRASE, NoPassphraseError, error_of
from oxide_components.cluster.state.accounts import Accounts
from oxide_components.cluster.state.clusters import outputs_of, require_cluster, unfinished_clusters
from oxide_components.cluster.state.records import AuthoritiesRecord, IdentityRecord
from oxide_components.cluster.state.state import State
from oxide_components.commands.output.relay import run_relayed
from oxide_components.errors import OxideError


class PulumiCli:
    """Runs `pulumi` commands on the named stack, or on the selected stack if none is named.

    `cluster` selects one cluster in a stack that has several.
    """

    def __init__(self, stack: str | None, cluster: str | None = None) -> None:
        executable = shutil.which("pulumi")
        if executable is None:
            raise OxideError("pulumi is not on PATH; install it and run this command again")
        self._executable = executable
        self.stack = stack
        self.cluster = cluster
        self._stack = ["--stack", stack] if stack else []
        self._variables: dict[str, str] = {}
        self.was_interrupted = False

    def show(self, *args: str) -> int:
        """
        Run `up`, `preview` or `refresh`, print its output, and return its exit code.

        Pulumi cannot ask for a confirmation while its output is filtered, so this method does.
        """
        verb, *options = args
        if verb == "preview" or "--yes" in options or not _may_ask():
            return self._relay(*args)
        preview = ["preview"] if verb == "up" else [verb, "--preview-only"]
        if code := self._relay(*preview, *options):
            return code
        if not is_confirmed(verb):
            print(f"`pulumi {verb}` was not run.", file=sys.stderr)
            return 1
        return self._relay(*args, "--yes", "--skip-preview")

    def _note_interrupt(self, *_: object) -> None:
        self.was_interrupted = True

    def _relay(self, *args: str) -> int:
        # Keep running after Ctrl-C. Pulumi receives the signal too and exits cleanly.
        before = signal.signal(signal.SIGINT, self._note_interrupt)
        # Suppress the stack outputs. Pulumi prints them after the errors, and the `nodes` output
        # can push the errors off the screen.
        command = [self._executable, *args, "--suppress-outputs", "--color=never", *self._stack]
        try:
            return run_relayed(command, os.environ | self._variables)
        finally:
            signal.signal(signal.SIGINT, before)

    def read(self, *args: str, text: str = "", **variables: str) -> str:
        """
        Run a non-interactive `pulumi` command with `text` as stdin, and return its stdout.
        If Pulumi needs the passphrase, ask for it once on the terminal.

        Pass environment variables here. Changing `os.environ` makes the start of a process fail
        with EFAULT if another thread starts it at that moment.
        """
        try:
            return self._output(args, self._stack, text, **variables)
        except NoPassphraseError:
            if not _may_ask():
                raise
            with suppress(EOFError):
                self._variables[PASSPHRASE] = getpass("Passphrase of the stack (hidden): ")
        return self._output(args, self._stack, text, **variables)

    def backend(self) -> str:
        """Return the URL of the backend that stores the state."""
        # Omit --stack, which `pulumi whoami` rejects.
        return str(json.loads(self._output(("whoami", "--json"), ()))["url"])

    def _output(
        self, args: Sequence[str], options: Sequence[str], text: str = "", **variables: str
    ) -> str:
        process = subprocess.run(
            [self._executable, "--non-interactive", *args, *options],
            check=False,
            input=text,
            env=os.environ | self._variables | variables,
            capture_output=True,
            text=True,
        )
        if process.returncode != 0:
            raise error_of(process.stdout, process.stderr)
        return process.stdout

    def write(self, text: str, *args: str) -> None:
        """Run a `pulumi` command with `text` as stdin, and discard its output."""
        self.read(*args, text=text)

    def outputs(self, *needed: str) -> dict[str, Any]:
        """
        Return the cluster's stack outputs, with secrets in plain text. `needed` names the outputs
        that must exist. See `outputs_of`.
        """
        outputs = json.loads(self.read("stack", "output", "--json", "--show-secrets"))
        try:
            return outputs_of(outputs, self.cluster, needed)
        except OxideError:
            require_cluster(exported(self))
            raise

    def stack_name(self) -> str:
        """Return the fully qualified stack name: `organization/project/stack`."""
        return self.read("stack", "--show-name", "--fully-qualify-stack-names").strip()


def _may_ask() -> bool:
    """
    Return whether the user can be prompted.

    Only the main thread asks, because Ctrl-C would not end a question in another one.
    """
    return sys.stdin.isatty() and threading.current_thread() is threading.main_thread()


def is_confirmed(verb: str) -> bool:
    try:
        return input(f"Type yes to run `pulumi {verb}` with these changes: ").strip() == "yes"
    except EOFError, KeyboardInterrupt:
        print()
        return False


def exported(pulumi: PulumiCli, *options: str) -> State:
    return State.of_export(json.loads(pulumi.read("stack", "export", *options)))


def import_state(pulumi: PulumiCli, state: State) -> None:
    """Replace the stack's state. Pulumi encrypts the secrets of `--show-secrets` again."""
    pulumi.write(json.dumps(state.export), "stack", "import")


def with_keyrings(pulumi: PulumiCli) -> State:
    """Export the state, and decrypt it only if a CA rotation has recorded new CAs in it."""
    state = exported(pulumi)
    return exported(pulumi, "--show-secrets") if state.of(AuthoritiesRecord) else state


def warn_of_unfinished_clusters(pulumi: PulumiCli, state: State) -> None:
    """They have no outputs yet, so a command without `--cluster` selects the other cluster."""
    if pulumi.cluster or len(state.of(IdentityRecord)) < 2:
        return
    for name in unfinished_clusters(state):
        text = f"this ignores the unfinished cluster {name}. To select it, add `--cluster {name}`"
        print(f"oxide: warning: {text}", file=sys.stderr)


@lru_cache(maxsize=1)
def initial_state(pulumi: PulumiCli) -> State:
    """Return the decrypted state from the start of the command. Never import it."""
    return exported(pulumi, "--show-secrets")


@lru_cache(maxsize=1)
def stack_config(pulumi: PulumiCli) -> dict[str, Any]:
    """Return the decrypted config from the start of the command."""
    return dict(json.loads(pulumi.read("config", "--show-secrets", "--json")))


def stack_account(pulumi: PulumiCli) -> Account:
    """Return the Hetzner account from the stack's config or the environment."""
    settings = stack_config(pulumi)
    token, endpoint = (
        settings.get(f"hcloud:{key}", {}).get("value") or "" for key in ("token", "endpoint")
    )
    return Account(token=token, endpoint=endpoint).with_environment()


def accounts_of(pulumi: PulumiCli, state: State) -> Accounts:
    return Accounts(state, partial(stack_account, pulumi))
