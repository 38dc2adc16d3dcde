"""A snapshot of etcd, taken before an upgrade: the last way back when everything else fails."""

import os
import time
from collections.abc import Sequence
from pathlib import Path

from oxide_components.engine.private_files import SCRATCH_PREFIX, scratch_directory
from oxide_components.engine.progress import log_info, log_progress
from oxide_components.errors import OxideError
from oxide_components.facts.nodes import Endpoint
from oxide_components.settings.etcd_snapshots import Bucket, snapshot_problem
from oxide_components.talos.talosctl import Talosctl, TalosError, ask

from . import object_storage
from .inputs import ChangeInputs

SNAPSHOT_TIMEOUT = 600.0
"""Seconds that a snapshot may take; etcd holds at most a few gigabytes."""

_IGNORED = ("/*.db", f"/*-{'[0-9a-f]' * 12}", f"/{SCRATCH_PREFIX}*/")
"""Snapshots of upgrades, those that were fetched for a restore, and unfinished ones."""


def take_once(talosctl: Talosctl, props: ChangeInputs) -> None:
    """Keep a snapshot of etcd as `<cluster>-<UTC time>.db`, once in a run: in a file that only its owner can read, in a bucket, or both."""
    cluster, urn = props.cluster_name, props.urn
    directory, bucket = props.etcd_snapshot_directory or "", props.etcd_snapshot_bucket
    if props.run.cluster(cluster).has_snapshot or not (directory or bucket):
        return
    if directory:
        make_directory(directory)
    log_progress(urn, "taking an etcd snapshot")
    # Only its owner can enter: talosctl writes files that everybody can read.
    with scratch_directory(directory or None) as passing:
        file = passing / f"{cluster}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.db"
        if reasons := take(talosctl, props.control_planes, file):
            raise OxideError(f"no snapshot of etcd, and without one no upgrade: {reasons}")
        places = []
        if directory:
            file = file.rename(Path(directory) / file.name)
            places.append(str(file))
        if bucket:
            log_progress(urn, f"uploading the etcd snapshot to {bucket['endpoint']}")
            places.append(_upload(file, bucket, passing))
    props.run.cluster(cluster).has_snapshot = True
    log_info(urn, f"etcd snapshot: {', '.join(places)}")


def make_directory(directory: str) -> None:
    """Create `backup.directory`, which only its owner can enter, and keep its snapshots out of Git."""
    try:
        Path(directory).mkdir(mode=0o700, parents=True, exist_ok=True)
        _hide_from_git(Path(directory).resolve())
    except OSError as error:
        raise OxideError(
            f"backup.directory {directory}: {error.strerror}; choose another one"
        ) from None


def _hide_from_git(directory: Path) -> None:
    """Ignore the snapshots, and no file of the user's, in or below a (future) Git repository."""
    above = (directory, *directory.parents)
    if not any(os.path.lexists(one / name) for one in above for name in (".git", ".gitignore")):
        return
    file = directory / ".gitignore"
    if not file.exists():
        file.write_text("# Written by Oxide: etcd snapshots contain all Secrets.\n/.gitignore\n")
    text = file.read_text(errors="replace")
    if missing := [pattern for pattern in _IGNORED if pattern not in text.splitlines()]:
        with file.open("a") as stream:
            stream.write("\n" * (not text.endswith("\n")) + "\n".join(missing) + "\n")


def _upload(file: Path, bucket: Bucket, scratch: Path) -> str:
    """Keep a snapshot in the bucket, encrypted where that has a key; returns its address."""
    if key := bucket.get("age_public_key"):
        import pyrage

        plain, file = file, scratch / f"{file.name}.age"
        pyrage.encrypt_file(str(plain), str(file), [pyrage.x25519.Recipient.from_str(key)])
    try:
        return object_storage.keep(file, bucket)
    except OxideError as error:
        raise OxideError(
            f"backup.bucket: the snapshot of etcd is not kept, and without it no upgrade: {error}. Correct the bucket or "
            "its credentials, or remove the setting"
        ) from None


def take(talosctl: Talosctl, control_planes: Sequence[Endpoint], file: Path) -> str:
    """Write a snapshot of etcd into a directory that only its owner can enter; why no control plane has given one, empty if one has."""
    reasons = []
    for node in control_planes:
        try:
            ask(talosctl, node, "etcd", "snapshot", str(file), timeout=SNAPSHOT_TIMEOUT)
        except TalosError as error:
            reasons.append(str(error))
            continue
        file.chmod(0o600)
        if not (problem := snapshot_problem(str(file))):
            return ""
        reasons.append(f"what {node.name} has given {problem}")
    return "; ".join(reasons)
