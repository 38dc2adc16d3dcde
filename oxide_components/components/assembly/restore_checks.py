"""
Checks a requested restore before any machine config is generated, and so before any server.

The program runs these checks, because the preview of a broken cluster may never reach `Bootstrap`.
"""

import asyncio
from collections.abc import Awaitable
from typing import Any

import pulumi

from oxide_components.common.mocked import is_offline
from oxide_components.components.guards.moved import existing
from oxide_components.engine.component import with_run_error
from oxide_components.engine.program_data import program_data
from oxide_components.settings.argument_messages import with_arguments
lazy from oxide_components.cluster.backups.stored_snapshot import snapshot_file, verify_snapshot
lazy from oxide_components.cluster.bootstrap.old_cluster import refuse_running_source

from .context import Assembly
from .unread_settings import RESTORE, ignores_restore


def select_snapshot(cluster: Assembly, secrets: pulumi.CustomResource) -> Any:
    """Return the file to restore, if any, and make the machine secrets wait for the checks."""
    config = cluster.config
    if not config.backup.restore_from:
        if ignores_restore(config):
            _hold_secrets(cluster, _refuse_ignored_restore(cluster))
        return None
    program_data("restores")[config.cluster_name] = True
    fetch = with_run_error(snapshot_file, cluster.scope.parent)
    file = config.once_validated(lambda validated: fetch(validated.backup))
    if not is_offline():
        original = cluster.secrets.machine_secrets
        _hold_secrets(cluster, _check_snapshot(cluster, file, secrets, original))
    return file


def _hold_secrets(cluster: Assembly, check: Awaitable[None]) -> None:
    machine_secrets = cluster.secrets.machine_secrets
    checked: pulumi.Output[None] = pulumi.Output.from_input(check)
    cluster.secrets.machine_secrets = checked.apply(lambda _: machine_secrets)


async def _refuse_ignored_restore(cluster: Assembly) -> None:
    # Wait until the program has declared its other clusters, one of which may take the setting.
    await cluster.identity.urn.future()
    if not program_data("restores"):
        raise pulumi.RunError(
            f"The stack's {RESTORE} would restore nothing, because the program does not pass it to "
            f"the cluster {cluster.config.cluster_name}. Set the argument "
            f"{with_arguments(RESTORE, cluster.config.form)} in the program "
            "(docs/restore.md#selecting-the-snapshot). If you do not need a restore, run "
            f"`pulumi config rm --path {RESTORE}`"
        )


async def _check_snapshot(
    cluster: Assembly, selected: Any, secrets: pulumi.CustomResource, original: pulumi.Output[Any]
) -> None:
    name = cluster.config.cluster_name
    are_imported = bool(cluster.config.backup.secrets_file)
    verify = with_run_error(verify_snapshot, cluster.control_plane)
    file = await pulumi.Output.from_input(selected).future()
    machine_secrets = await original.future()
    if file is None:
        return
    if machine_secrets is None:
        if not (are_imported or await secrets.id.is_known()):
            # The update would generate new keys, which decrypt nothing.
            verify(file, name, {})
        return
    verify(file, name, machine_secrets["secrets"])
    if are_imported:
        servers = await existing(cluster.secrets, "server") or ()
        refuse = with_run_error(refuse_running_source, cluster.control_plane)
        await asyncio.to_thread(refuse, servers, name, file, machine_secrets["certs"]["os"]["cert"])
