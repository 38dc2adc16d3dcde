"""Finds out whether an encrypted node boots and unlocks its disk as another server type."""

import re

from hcloud.servers import BoundServer

from oxide_components.cluster.machine_config.volume_changes import encrypted_volumes
from oxide_components.errors import OxideError

from .cluster import Cluster
from .report import TypeChange
from .settings import NAME
from .stock import Stock
from .workspace import CommandError

_WORKER = f"{NAME}-worker-1"
_SOLD_OUT = re.compile(r"resource_unavailable|placement_error|unsupported location")


def change_types(cluster: Cluster, stock: Stock) -> None:
    if configured_types := stock.offer.options.later_types:
        for new_type in configured_types:
            change_type(cluster, new_type)
        return
    for family, same_family in (("the same family", True), ("another family", False)):
        with cluster.recorder.step(f"find a type of {family}"):
            worker = _worker(cluster)
            candidates = stock.offer.later_types(worker, same_family=same_family)
            delivered_type = stock.first_delivered(candidates, worker.location.name)
        if delivered_type:
            change_type(cluster, delivered_type)
        else:
            answer = "open: Hetzner delivers no such type within the accepted price"
            change = TypeChange(worker.server_type.name, family, answer)
            cluster.recorder.report.type_changes.append(change)


def change_type(cluster: Cluster, new_type: str) -> None:
    recorder = cluster.recorder
    with recorder.step(f"try the worker as {new_type}"):
        change = TypeChange(_worker(cluster).server_type.name, new_type)
        recorder.report.type_changes.append(change)
        if change.old_type == new_type:
            change.answer = "open: the worker already has this type"
            return
        change.is_encrypted = bool(encrypted_volumes(cluster.run("bin/oxide", "config", _WORKER)))
        _try_change(cluster, change)
    if change.has_booted:
        cluster.verify(f"change to {new_type}")
        return
    with recorder.step(f"return to {change.old_type} as Oxide advises"):
        _roll_back(cluster, change)
        _check(cluster, change.old_type)
        change.is_rolled_back = True
    cluster.verify(f"return from {new_type}")


def _try_change(cluster: Cluster, change: TypeChange) -> None:
    # A node keeps its type while that is a fallback type.
    cluster.run("pulumi", "config", "rm", "fallbackServerTypes")
    kept_type = cluster.cloud.servers.get_by_name(f"{NAME}-cp-1").server_type.name
    try:
        cluster.up({"controlPlaneServerType": kept_type, "workerServerType": change.new_type})
    except CommandError as error:
        has_new_type = _worker(cluster).server_type.name == change.new_type
        if has_new_type and f"timed out waiting for {_WORKER} to boot" in str(error):
            change.has_booted = False
            change.answer = "NO"
        elif not has_new_type and _SOLD_OUT.search(str(error)):
            change.answer = "open: Hetzner refused the change"
        else:
            raise
        cluster.recorder.record_failure(f"change {change.old_type} -> {change.new_type}", error)
    else:
        _check(cluster, change.new_type)
        change.has_booted = True
        change.answer = "yes"


def _roll_back(cluster: Cluster, change: TypeChange) -> None:
    """Revert the setting. While the update fails, run each repair that its error names, once."""
    worker = _worker(cluster)
    repairs = {
        f"hcloud server poweroff {worker.id}": lambda: worker.power_off().wait_until_finished(),
        f"oxide replace {_WORKER}": lambda: cluster.run("bin/oxide", "replace", _WORKER, "--yes"),
    }
    change.rollback_commands.append(f"pulumi config set workerServerType {change.old_type}")
    cluster.workspace.configure({"workerServerType": change.old_type})
    while True:
        change.rollback_commands.append("pulumi up")
        try:
            cluster.up({}, refresh=False)
        except CommandError as error:
            command = next((command for command in repairs if f"{command}`" in str(error)), None)
            if command is None:
                raise
            cluster.recorder.record_failure(f"revert to {change.old_type}", error, diagnose=False)
            change.rollback_commands.append(command)
            repairs.pop(command)()
        else:
            return


def _check(cluster: Cluster, server_type: str) -> None:
    if (actual := _worker(cluster).server_type.name) != server_type:
        raise OxideError(f"{_WORKER} has the type {actual}, not {server_type}")
    cluster.check(2)
    cluster.await_pods()


def _worker(cluster: Cluster) -> BoundServer:
    return cluster.cloud.servers.get_by_name(_WORKER)
