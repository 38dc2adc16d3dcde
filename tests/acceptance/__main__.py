"""Asks for consent, runs the steps, destroys the cluster and writes the report."""

import os
import shutil
import sys
import time
from contextlib import suppress
from pathlib import Path

from hcloud import Client

from lab.tools.progress import duration
from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.errors import OxideError

from . import destroy
from .cluster import Cluster
from .lifecycle import run_steps
from .offer import TIME_LIMIT_HOURS, Offer
from .privacy import Privacy
from .project import connect, contents
from .report import Report
from .settings import Options
from .steps import Recorder
from .stock import Stock
from .stopping import Stop
from .terminal import say
from .workspace import Workspace


def main() -> int:
    """Return 0 if every step passed and nothing is left."""
    if missing := [tool for tool in ("pulumi", "kubectl", "talosctl") if not shutil.which(tool)]:
        sys.exit(f"{', '.join(missing)} not found on PATH; see README.md to install them")
    token = os.environ.get("HCLOUD_TOKEN", "").strip()
    if not token:
        sys.exit("HCLOUD_TOKEN is not set; set it to a read and write token of an empty project")
    endpoint = os.environ.get("HCLOUD_ENDPOINT") or "https://api.hetzner.cloud/v1"
    options = Options.from_environment()
    cloud = connect(token, endpoint)
    try:
        before = contents(cloud)
        offer = Offer(cloud, options)
    except ERRORS as error:
        sys.exit(f"{endpoint}: {error}; HCLOUD_TOKEN must be a token with read and write access")
    if existing := ", ".join(sorted(name for name in before if not name.startswith("image "))):
        fix = "use the token of an empty project"
        for command in destroy.pending_commands():
            fix += f"\nTo destroy the cluster of an earlier run that has ended:\n\n    {command}"
        sys.exit(f"the project is not empty: {existing}; {fix}")
    _confirm(f"API: {endpoint}\n{offer.text()}")

    stop = Stop(TIME_LIMIT_HOURS * 3600)
    stop.catch_signals()
    workspace = Workspace.create(stop)
    try:
        workspace.create_stack(token, endpoint)
    except OxideError as error:
        shutil.rmtree(workspace.directory)
        sys.exit(f"{error}\nnothing was created")
    privacy = Privacy([token, workspace.passphrase], options.settings)
    file = Path(os.environ.get("ACCEPTANCE_REPORT") or "acceptance-report.md")
    recorder = Recorder(workspace, Report(endpoint), privacy, file)
    recorder.record_versions()
    return _run(cloud, recorder, Stock(cloud, offer, stop), destroy.prepare(workspace, before))


def _confirm(terms: str) -> None:
    say(terms)
    if os.environ.get("ACCEPTANCE_YES") != "1":
        say("Continue? [y/N]", end=" ")
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            sys.exit("nothing was created")


def _run(cloud: Client, recorder: Recorder, stock: Stock, destroy_command: str) -> int:
    workspace = recorder.workspace
    say(f"If this process is killed, destroy the cluster with:\n\n    {destroy_command}\n")
    start = time.monotonic()
    is_complete = False
    is_destroyed = False
    # The failing step has already recorded its error.
    with suppress(Exception):
        run_steps(Cluster(cloud, recorder), stock)
        is_complete = True
    with suppress(Exception), recorder.step("destroy", diagnose=False):
        destroy.destroy(workspace.for_cleanup(1800), cloud)
        is_destroyed = True

    if not is_destroyed:
        recorder.report.notes.append(f"To finish the destroy, run:\n\n    {destroy_command}")
    leftover_summary = destroy.describe_leftovers(workspace, cloud)
    has_passed = (
        is_complete and recorder.report.has_passed and leftover_summary == destroy.NOTHING_LEFT
    )
    elapsed = duration(time.monotonic() - start)
    _publish(
        recorder, f"{'passed' if has_passed else 'FAILED'} after {elapsed}; {leftover_summary}"
    )
    if is_destroyed:
        shutil.rmtree(workspace.directory, ignore_errors=True)
        if leftover_summary != destroy.NOTHING_LEFT:
            say("Delete the leftovers in the Hetzner Console.")
    else:
        say(
            f"The destroy failed. The state and your token stay in {workspace.directory}, which "
            f"only you can read. To finish the destroy, run:\n\n    {destroy_command}"
        )
    return 0 if has_passed else 1


def _publish(recorder: Recorder, verdict: str) -> None:
    text = recorder.text(verdict)
    try:
        recorder.file.write_text(text)
        say(f"wrote {recorder.file}")
    except OSError as error:
        say(f"{text}\ncannot write {recorder.file}: {error.strerror}")
    for warning in recorder.report.warnings():
        say(warning)
    say(verdict)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except OxideError as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit("\nnothing was created")
