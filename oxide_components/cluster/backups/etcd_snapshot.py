"""Take an etcd snapshot before an upgrade, so that a failed upgrade can be restored."""

import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

lazy import pyrage

from oxide_components.clients.talos.talosctl import Talosctl, TalosError, ask
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.process.private_files import SCRATCH_PREFIX, scratch_directory
from oxide_components.common.process.progress import log_info, log_progress
from oxide_components.engine.properties import SECRET, record
from oxide_components.errors import OxideError
from oxide_components.settings.etcd_snapshots import Bucket, snapshot_problem

from . import object_storage

SNAPSHOT_TIMEOUT = 600.0
"""Timeout in seconds for taking an etcd snapshot, whose size is at most a few gigabytes."""

_IGNORED = ("/*.db", f"/*-{'[0-9a-f]' * 12}", f"/{SCRATCH_PREFIX}*/")
"""`.gitignore` patterns for new snapshots, downloaded snapshots and temporary directories."""


class SnapshotError(OxideError):
    """No control plane has delivered a valid etcd snapshot."""


@record
class SnapshotInputs(ClusterAccess):
    """Where to save the etcd snapshot that is taken before an upgrade."""

    etcd_snapshot_directory: str | None = None
    etcd_snapshot_bucket: Annotated[Bucket | None, SECRET] = None


def take_once(talosctl: Talosctl, props: SnapshotInputs) -> None:
    """Save `<cluster>-<UTC time>.db` to the directory, the bucket or both, at most once per run."""
    activity = Activity.of(props)
    directory = props.etcd_snapshot_directory
    bucket = props.etcd_snapshot_bucket
    if activity.has_etcd_snapshot or not (directory or bucket):
        return
    refuse_hosted_runner(props)
    if directory:
        make_directory(directory)
    log_progress(props.urn, "taking an etcd snapshot")
    # Use a private directory, because talosctl writes world-readable files.
    with scratch_directory(directory or None) as scratch:
        file = scratch / f"{props.cluster_name}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.db"
        try:
            take_snapshot(talosctl, props.control_planes, file)
        except SnapshotError as error:
            raise OxideError(f"the change cannot start, because {error}") from None
        places = []
        if directory:
            file = file.rename(Path(directory) / file.name)
            places.append(str(file))
        if bucket:
            log_progress(props.urn, f"uploading the etcd snapshot to {bucket['endpoint']}")
            places.append(_upload(file, bucket, scratch))
    activity.has_etcd_snapshot = True
    log_info(props.urn, f"etcd snapshot: {', '.join(places)}")


def refuse_hosted_runner(props: SnapshotInputs) -> None:
    """Raise if the only copy of the snapshot would be on a disk that is deleted after the job."""
    is_local_only = props.etcd_snapshot_directory and not props.etcd_snapshot_bucket
    if is_local_only and os.environ.get("RUNNER_ENVIRONMENT") == "github-hosted":
        raise OxideError(
            "backup.bucket is not set, so the change cannot start: its etcd snapshot would be lost "
            "with this GitHub runner. Set the bucket (docs/backups.md), or run `pulumi up` on your "
            "own computer"
        )


def make_directory(directory: str) -> None:
    """Create `backup.directory` with mode 0700, and make Git ignore the snapshots in it."""
    try:
        Path(directory).mkdir(mode=0o700, parents=True, exist_ok=True)
        _hide_from_git(Path(directory).resolve())
    except OSError as error:
        raise OxideError(
            f"backup.directory {directory}: {error.strerror}; choose a different directory"
        ) from None


def _hide_from_git(directory: Path) -> None:
    """Make Git ignore only the snapshots, because the directory may also hold the user's files."""
    paths = (directory, *directory.parents)
    if not any(os.path.lexists(path / name) for path in paths for name in (".git", ".gitignore")):
        return
    file = directory / ".gitignore"
    if not file.exists():
        file.write_text("# Written by Oxide: etcd snapshots contain all Secrets.\n/.gitignore\n")
    text = file.read_text(errors="replace")
    if missing := [pattern for pattern in _IGNORED if pattern not in text.splitlines()]:
        separator = "" if text.endswith("\n") else "\n"
        with file.open("a") as stream:
            stream.write(separator + "\n".join(missing) + "\n")


def _upload(file: Path, bucket: Bucket, scratch: Path) -> str:
    """Upload a snapshot and return its URL. Encrypt it first if the bucket has an age key."""
    if key := bucket.get("age_public_key"):
        encrypted = scratch / f"{file.name}.age"
        pyrage.encrypt_file(str(file), str(encrypted), [pyrage.x25519.Recipient.from_str(key)])
        file = encrypted
    try:
        return object_storage.keep(file, bucket)
    except OxideError as error:
        raise OxideError(
            "backup.bucket: the change cannot start, because uploading the etcd snapshot "
            f"failed: {error}. Correct the bucket or its credentials, or remove the setting"
        ) from None


def take_snapshot(talosctl: Talosctl, control_planes: Sequence[Endpoint], file: Path) -> None:
    """
    Write an etcd snapshot from any control plane to `file`.

    The file's directory must be private, because talosctl writes world-readable files.
    """
    reasons = []
    for node in control_planes:
        try:
            ask(talosctl, node, "etcd", "snapshot", str(file), timeout=SNAPSHOT_TIMEOUT)
        except TalosError as error:
            reasons.append(str(error))
            continue
        file.chmod(0o600)
        if not (problem := snapshot_problem(str(file))):
            return
        reasons.append(f"the snapshot from {node.name} {problem}")
    reason = "; ".join(reasons) or "no control plane is available"
    raise SnapshotError(f"taking an etcd snapshot failed: {reason}")
