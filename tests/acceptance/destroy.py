"""Destroys the run's cluster. As a command, it finishes a destroy that has failed."""

import json
import re
import shlex
import shutil
import sys
import tempfile
from math import inf
from pathlib import Path

from hcloud import Client

from lab.paths import ROOT
from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.errors import OxideError

from .project import connect, leftovers
from .settings import NAME
from .stock import delete_trials
from .stopping import Stop
from .terminal import say
from .workspace import YES, CommandError, Workspace

_CONTENTS = "contents-before.json"
NOTHING_LEFT = "nothing is left"


def prepare(workspace: Workspace, before: set[str]) -> str:
    """Save the project's earlier contents, and return a destroy command that needs no variable."""
    (workspace.directory / _CONTENTS).write_text(json.dumps(sorted(before)))
    return _command(workspace.directory)


def pending_commands() -> list[str]:
    """Return the destroy command of each run that has left its state on this computer."""
    files = Path(tempfile.gettempdir()).glob(f"oxide-{NAME}-*/{_CONTENTS}")
    return [_command(file.parent) for file in sorted(files)]


def _command(directory: Path) -> str:
    command = [sys.executable, "-m", "tests.acceptance.destroy", str(directory)]
    return f"cd {shlex.quote(str(ROOT))} && {shlex.join(command)}"


def destroy(workspace: Workspace, cloud: Client) -> None:
    # A killed Pulumi leaves its lock.
    workspace.run("pulumi", "cancel", "--yes")
    try:
        workspace.run("pulumi", "destroy", *YES)
    except CommandError as error:
        # Oxide advises a refresh if the run has ended just after it deleted a worker's server.
        advice = re.search(r"`(pulumi refresh [^`]*)`", str(error))
        if advice is None:
            raise
        workspace.run(*shlex.split(advice[1]), *YES)
        workspace.run("pulumi", "destroy", *YES)
    delete_trials(cloud)


def describe_leftovers(workspace: Workspace, cloud: Client) -> str:
    """Describe the objects that the run has added to the project."""
    before = set(json.loads((workspace.directory / _CONTENTS).read_text()))
    try:
        names = leftovers(cloud, before)
    except ERRORS as error:
        return f"cannot list the project ({error}), so look for leftovers in the Hetzner Console"
    return f"these leftovers may be billed: {', '.join(names)}" if names else NOTHING_LEFT


def main(directory: Path) -> None:
    if not (directory / _CONTENTS).exists():
        sys.exit(f"{directory} has no state of a run; look for leftovers in the Hetzner Console")
    Stop(inf).catch_signals()
    workspace = Workspace(directory, Stop(3600))
    say("destroy ...")
    try:
        token = workspace.run("pulumi", "config", "get", "hcloud:token").strip()
        cloud = connect(token, workspace.run("pulumi", "config", "get", "hcloud:endpoint").strip())
        destroy(workspace, cloud)
    except (OxideError, OSError, *ERRORS) as error:
        sys.exit(
            f"{error}\nThe destroy failed. Run this command again, or empty the project in the "
            f"Hetzner Console and delete {directory}"
        )
    leftover_summary = describe_leftovers(workspace, cloud)
    shutil.rmtree(directory)
    if leftover_summary != NOTHING_LEFT:
        sys.exit(f"{leftover_summary}. Delete them in the Hetzner Console")
    say(leftover_summary)


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
