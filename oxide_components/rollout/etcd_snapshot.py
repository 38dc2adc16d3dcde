"""A snapshot of etcd, taken before an upgrade: the last way back when everything else fails."""

import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from oxide_components.engine.progress import log_info, log_progress
from oxide_components.errors import OxideError
from oxide_components.facts.nodes import Endpoint
from oxide_components.settings.etcd_snapshots import Bucket, snapshot_problem
from oxide_components.talos.talosctl import Talosctl, TalosError, ask

from . import object_storage
from .inputs import ChangeInputs

SNAPSHOT_TIMEOUT = 600.0
"""Seconds that a snapshot may take; etcd holds at most a few gigabytes."""


def take_once(talosctl: Talosctl, props: ChangeInputs) -> None:
    """Keep a snapshot of etcd as `<cluster>-<UTC time>.db`, once in a run: in a file that only its owner can read, in a bucket, or both."""
    cluster, urn = props.cluster_name, props.urn
    directory, bucket = props.etcd_snapshot_directory or "", props.etcd_snapshot_bucket
    if props.run.cluster(cluster).has_snapshot or not (directory or bucket):
        return
    make_directory(directory)
    log_progress(urn, "takes a snapshot of etcd")
    # Only its owner can enter: talosctl writes files that everybody can read.
    with tempfile.TemporaryDirectory(prefix=".oxide-", dir=directory or None) as passing:
        file = Path(passing) / f"{cluster}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.db"
        if reasons := take(talosctl, props.control_planes, file):
            raise OxideError(f"no snapshot of etcd, and without one no upgrade: {reasons}")
        places = []
        if directory:
            file = file.rename(Path(directory) / file.name)
            places.append(str(file))
        if bucket:
            log_progress(urn, f"uploads the snapshot of etcd to {bucket['endpoint']}")
            places.append(_upload(file, bucket, Path(passing)))
    props.run.cluster(cluster).has_snapshot = True
    log_info(urn, f"etcd snapshot: {', '.join(places)}")


def make_directory(directory: str) -> None:
    """Create `backup.directory`, which only its owner can enter."""
    try:
        Path(directory).mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise OxideError(
            f"backup.directory {directory}: {error.strerror}; choose another one"
        ) from None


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
