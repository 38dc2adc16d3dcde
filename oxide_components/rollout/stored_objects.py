"""
Look for Kubernetes objects in etcd while no API server works.

Control planes with a broken API server may need the etcd member of an unreachable node before they
can be restarted. That node is rebuilt only if etcd shows that this is safe.
"""

import mmap

from oxide_components.engine.private_files import scratch_directory
from oxide_components.engine.progress import log_progress
from oxide_components.talos import etcd
from oxide_components.talos.talosctl import Talosctl

from . import etcd_snapshot
from .inputs import ChangeInputs


def may_have_node(talosctl: Talosctl, cluster: ChangeInputs, name: str) -> bool:
    """Return False if etcd has no Node object with this name."""
    return _may_have_key(talosctl, cluster, f"/minions/{name}")


def may_have_volumes(talosctl: Talosctl, cluster: ChangeInputs) -> bool:
    """Return False if etcd has no PersistentVolume."""
    return _may_have_key(talosctl, cluster, "/persistentvolumes/")


def _may_have_key(talosctl: Talosctl, cluster: ChangeInputs, part: str) -> bool:
    """
    Search an etcd snapshot for a part of a key. Return True if no snapshot can be taken.

    Keys are stored as plain text, even if values are encrypted. A deleted object can still match,
    because etcd keeps old revisions.
    """
    healthy = [one for one in cluster.control_planes if not etcd.unhealthy_reasons(talosctl, [one])]
    if not healthy:
        return True
    log_progress(cluster.urn, "reading an etcd snapshot, because the Kubernetes API is down")
    with scratch_directory() as directory:
        file = directory / "etcd.db"
        if etcd_snapshot.take(talosctl, healthy, file):
            return True
        with (
            file.open("rb") as stream,
            mmap.mmap(stream.fileno(), 0, access=mmap.ACCESS_READ) as data,
        ):
            return data.find(part.encode()) >= 0
