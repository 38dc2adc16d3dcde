"""
Finds the volumes that outlive a cluster, and keeps their passphrase until the user has saved it.

Hetzner does not know whether a volume is encrypted, and a destroy asks the cluster nothing. Every
volume of a cluster that has a passphrase may therefore need it.
"""

import shlex
from collections.abc import Iterable, Sequence
from typing import Final

from hcloud.volumes import BoundVolume

from oxide_components.cluster.hetzner.deletion_refusals import is_protected, protection
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.hetzner.verify_objects import is_test_volume
from oxide_components.cluster.state.records import CleanupRecord, GuardRecord
from oxide_components.cluster.state.stack_objects import StackState
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_NETWORK
from oxide_components.engine.command_line import engine_command
from oxide_components.engine.run import Run
from oxide_components.errors import is_argument, listed

from .volume_setting import SETTING, settings_delete_volumes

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
    cleanup = state.sibling(urn, CleanupRecord)
    if cleanup is None:
        return default
    return state.scope.deletes(cleanup) and cleanup.deletes_volumes


def passphrase_refusal(kept: Iterable[BoundVolume], cluster: str, state: StackState) -> str | None:
    """Return an error message unless the passphrase was saved for each of these volumes."""
    names = [volume.name for volume in kept if LABEL_SAVED not in volume.labels]
    if not names:
        return None
    command = ["oxide", "secrets", "--volumes"]
    if state.stack:
        command += ["--stack", state.stack]
    if len(state.of(CleanupRecord)) > 1:
        command += ["--cluster", cluster]
    return (
        "the passphrase of encrypted volumes would be deleted, although these volumes are kept and "
        f"may need it: {listed(names, 5, ' and ')}. Save it with `{shlex.join(command)}` "
        "(docs/destroy.md#keeping-encrypted-volumes)"
    )


def deletion_advice(
    kept: Sequence[BoundVolume], state: StackState, urn: str | None, run: Run
) -> str:
    """Return how to delete the volumes that a destroy keeps, instead of saving the passphrase."""
    cleanup = state.sibling(urn, CleanupRecord)
    if cleanup is None or not state.scope.deletes(cleanup):
        return ""
    steps = []
    if command := protection([("volume", volume) for volume in kept])[1]:
        steps.append(f"run `{command}`")
    if not cleanup.deletes_volumes:
        update = f"`{_update_command(cleanup, state)}`"
        if settings_delete_volumes(cleanup.urn, run.form):
            steps.append(f"run {update}, because no update has applied {SETTING}: true yet")
        elif is_argument(SETTING, run.form):
            steps.append(f"set {SETTING} to true in your program and run {update}")
        else:
            steps.append(f"run `{_enabling_command(state)}` and {update}")
    return (
        f". To delete the volumes and their data instead, {', then '.join(steps)}" if steps else ""
    )


def withdrawn_deletion_refusal(cleanup: CleanupRecord, state: StackState, run: Run) -> str | None:
    """Return an error message if the run deletes volumes that the stack's settings now keep."""
    if not deletes_volumes(state, cleanup.urn, default=False):
        return None
    if settings_delete_volumes(cleanup.urn, run.form) is not False:
        return None
    if not (names := _names_to_delete(cleanup, run)):
        return None
    keep = _update_command(cleanup, state)
    is_whole = state.sibling(cleanup.urn, GuardRecord) is not None
    # That update fails unless both the state and the program have the whole cluster.
    if not is_whole or engine_command().operation != "destroy":
        keep = " && ".join(f"hcloud volume enable-protection {name} delete" for name in names)
    return (
        f"Nothing was deleted, because {SETTING} is no longer true in the stack's settings, but "
        "the last update has recorded true. These volumes would be deleted: "
        f"{listed(names, 5, ' and ')}\n"
        f"  To keep them, run `{keep}`\n"
        f"  To delete them and their data, run `{_enabling_command(state)}`\n"
        "  Then run the same command again (docs/destroy.md#changing-deletevolumes)"
    )


def _names_to_delete(cleanup: CleanupRecord, run: Run) -> list[str]:
    selector = f"{LABEL_CLUSTER}={cleanup.cluster_name},{LABEL_NETWORK}"
    # The exported state has a secret only as ciphertext.
    if cleanup.network_id:
        selector += f"={cleanup.network_id}"
    volumes = Project.of(run, cleanup.cluster_name).all("volume", selector)
    return [
        volume.name for volume in volumes if not (is_protected(volume) or is_test_volume(volume))
    ]


def _update_command(cleanup: CleanupRecord, state: StackState) -> str:
    """Return the command that applies only `deleteVolumes`. It needs no running cluster."""
    target = f"**::{cleanup.name}"
    return state.command("up", "--target", target, *engine_command().config_options)


def _enabling_command(state: StackState) -> str:
    return state.command("config", "set", SETTING, "true", *engine_command().config_options)
