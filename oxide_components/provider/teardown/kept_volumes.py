"""
Finds the volumes that outlive a cluster, and keeps their passphrase until the user has saved it.

Hetzner does not know whether a volume is encrypted, and a destroy asks the cluster nothing. Every
volume of a cluster that has a passphrase may therefore need it.
"""

import shlex
from collections.abc import Iterable
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.errors import listed
from oxide_components.provider.hetzner.deletion_refusals import is_protected
from oxide_components.provider.hetzner.project import Project

from .stack_objects import CLOUD_CLEANUP, StackState
from .verify_objects import is_test_volume

LABEL_SAVED: Final = "oxide/passphrase-saved"
"""The Hetzner label that `oxide secrets --volumes` sets on each volume of the cluster."""


def kept_volumes(volumes: Iterable[BoundVolume], *, delete_volumes: bool) -> list[BoundVolume]:
    """Return those of a cluster's volumes that its destroy keeps."""
    return [
        volume
        for volume in volumes
        if is_protected(volume) or not (delete_volumes or is_test_volume(volume))
    ]


def inherited_volumes(project: Project, own: Iterable[BoundVolume]) -> list[BoundVolume]:
    """Return the attached PVC volumes that still have the labels of an earlier cluster."""
    own_ids = {volume.id for volume in own}
    others = [volume for volume in project.all("volume", "pv-name") if volume.id not in own_ids]
    servers = {server.id for server in project.servers()} if others else set()
    return [volume for volume in others if volume.server and volume.server.id in servers]


def deletes_volumes(state: StackState, urn: str | None, *, default: bool) -> bool:
    """
    Return whether the run deletes the volumes of the cluster that has the resource `urn`.

    `CloudCleanup` decides that. With `--target`, it alone can get a new `deleteVolumes`, or stay.
    """
    cleanup = state.sibling(urn, CLOUD_CLEANUP)
    if cleanup is None:
        return default
    return state.scope.deletes(cleanup) and cleanup["inputs"]["delete_volumes"] is True


def passphrase_refusal(kept: Iterable[BoundVolume], cluster: str, state: StackState) -> str | None:
    """Return an error message unless the passphrase was saved for each of these volumes."""
    names = [volume.name for volume in kept if LABEL_SAVED not in volume.labels]
    if not names:
        return None
    command = ["oxide", "secrets", "--volumes"]
    if state.stack:
        command += ["--stack", state.stack]
    if sum(resource["type"] == CLOUD_CLEANUP for resource in state.resources) > 1:
        command += ["--cluster", cluster]
    return (
        "the passphrase of encrypted volumes would be deleted, although these volumes are kept and "
        f"may need it: {listed(names, 5, ' and ')}. Save it with `{shlex.join(command)}` "
        "(docs/destroy.md#keeping-encrypted-volumes)"
    )
