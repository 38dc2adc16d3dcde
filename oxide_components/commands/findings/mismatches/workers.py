"""Reports the workers that have not booted since a restore."""

from collections.abc import Iterable, Iterator
from typing import Final

from oxide_components.commands.findings.finding import Finding, Severity
from oxide_components.commands.survey.outdated_workers import Restore, RunningNode

PAGE: Final = "docs/restore.md#why-the-workers-reboot"


def worker_findings(
    workers: Iterable[RunningNode], restore: Restore | None, *, can_reconnect: bool
) -> Iterator[Finding]:
    if restore is None:
        return
    for worker in workers:
        step = "run `oxide reconnect --after-restore`, which reboots it"
        if not can_reconnect:
            step = (
                f"run `talosctl -n {worker.address} reboot`, for one worker at a time, and finally "
                "`pulumi up --refresh`"
            )
        step += f" ({PAGE})"
        if worker.error:
            problem = f"may not have booted since {restore}, and does not answer: {worker.error}"
            yield Finding(worker.name, problem, f"check again ({PAGE})", Severity.UNKNOWN)
        elif restore.is_recorded:
            problem = f"has not booted since {restore}, so its kubelet and pods miss changes"
            yield Finding(worker.name, problem, step)
        else:
            problem = "may not have booted since the restore, whose time is not recorded"
            yield Finding(worker.name, problem, step, Severity.UNKNOWN)
