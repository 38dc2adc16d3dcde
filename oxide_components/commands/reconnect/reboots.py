"""
Reboots the workers that have not booted since the restore.

It does not drain them: their kubelets would see no eviction, and their operators no cordon.
"""

from collections.abc import Callable, Iterator, Sequence, Sized
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import batched
from typing import Final

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.client import by_id
from oxide_components.clients.hetzner.clock import hetzner_time
from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.nodes import not_ready_reason
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.bootstrap.restore_label import label_command, write_label
from oxide_components.cluster.nodes.inputs import ChangeInputs
from oxide_components.cluster.scheduling.advice import separation_reason
from oxide_components.cluster.scheduling.forecast import Forecast
from oxide_components.cluster.state.records import RosterRecord
from oxide_components.cluster.storage.local_data import config_reader
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.findings.mismatches.workers import PAGE
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT
from oxide_components.commands.survey.comparison import StackComparison
from oxide_components.commands.survey.deadlines import TimedTalosctl
from oxide_components.commands.survey.outdated_workers import (
    Restore,
    RunningNode,
    has_booted_since,
)
from oxide_components.common.facts.nodes import Endpoint, access_condition
from oxide_components.common.process.progress import (
    WaitTimeoutError,
    log_progress,
    wait_until,
)
from oxide_components.errors import OxideError, listed

from . import traffic

_POLL_INTERVAL: Final = 8.0
"""Each poll sends Hetzner one request for each worker that is not back."""

_UP_STAGES: Final = ("booting", "running")


@dataclass(frozen=True, kw_only=True)
class Rollout:
    max_unavailable: int
    node_timeout: float

    @classmethod
    def of(cls, cluster: RecordedCluster) -> Rollout:
        roster = cluster.own.first(RosterRecord) or RosterRecord({})
        return cls(
            max_unavailable=int(roster.max_unavailable or ChangeInputs.max_unavailable),
            node_timeout=roster.node_timeout or ChangeInputs.node_timeout,
        )

    def takes_turns(self, workers: Sized) -> bool:
        return len(workers) > self.max_unavailable


def check_talos_api(cluster: RecordedCluster) -> None:
    """Behind a closed firewall, every worker would seem to hang."""

    def silent_reason(node: Endpoint) -> str | None:
        with TimedTalosctl(cluster.outputs["talosconfig"], THOROUGH_TIMEOUT) as talosctl:
            return TalosNode(talosctl, node.name, node.private_address, [node]).silent_reason()

    with ThreadPoolExecutor() as threads:
        reasons = list(threads.map(silent_reason, cluster.control_planes))
    if reasons and all(reasons):
        raise OxideError(
            f"no control plane's Talos API answers ({reasons[0]}), so no worker can be rebooted. "
            f"Nothing was changed. Check that {access_condition(cluster.control_planes)}, or run "
            "`oxide firewall open`. Otherwise `oxide diagnose` shows the cause"
        )


def check_clock(comparison: StackComparison) -> None:
    """Before the time of the restore, a worker would still be outdated after its reboot."""
    restore = comparison.restore
    if restore and comparison.outdated_workers and restore.time > hetzner_time():
        command = " && ".join(label_command(server.id) for server in comparison.control_planes)
        raise OxideError(
            f"{restore} is in the future according to Hetzner's clock ({PAGE}). Nothing was "
            f"changed. To correct its time, run `{command}`, then this command again"
        )


def check_local_data(api: KubernetesApi, comparison: StackComparison) -> None:
    """A kubelet ends its pods when it shuts down, so they move as in a drain."""
    cluster = comparison.cluster
    with TimedTalosctl(cluster.outputs["talosconfig"], THOROUGH_TIMEOUT) as talosctl:
        forecast = Forecast(api, config_of=config_reader(talosctl, cluster.control_planes))
        restarts = [forecast.restart(node.name) for node in comparison.outdated_workers.values()]
    if reasons := [*filter(None, map(separation_reason, restarts))]:
        lines = "\n  ".join(reasons)
        raise OxideError(
            f"nothing was changed, because a reboot moves pods as a drain does:\n  {lines}\n  "
            "Then run this command again. To accept the move, reboot that worker with talosctl"
        )


class WorkersDownError(OxideError):
    def __init__(self, findings: Sequence[Finding]) -> None:
        super().__init__(f"{listed([finding.subject for finding in findings])} did not return")
        self.findings = findings


class Reboots:
    def __init__(self, api: KubernetesApi, talosctl: Talosctl, announced: StackComparison) -> None:
        self._api = api
        self._talosctl = talosctl
        self._announced = announced
        self._cluster = announced.cluster
        self._restore = announced.restore or Restore.unrecorded()
        self._rollout = Rollout.of(announced.cluster)

    def run(self) -> Iterator[list[str]]:
        """Yield the names of each group of workers once it is back."""
        outdated = list(self._announced.outdated_workers.values())
        if outdated and not self._restore.is_recorded:
            self._record_restore()
        self.await_earlier_run()
        if self._rollout.takes_turns(outdated):
            machines = [worker.talos(self._talosctl, self._cluster) for worker in outdated]
            traffic.renew_watches(self._api, machines)
        if outdated and len(outdated) < len(self._older_workers()):
            traffic.await_pods(self._api)
        for group in batched(outdated, self._rollout.max_unavailable, strict=False):
            unready_before = traffic.unready_pods(self._api)
            self._await(group, self._down_reason)
            for worker in group:
                self._reboot_if_outdated(worker)
            self._await(group, self._absence_reason)
            yield [worker.name for worker in group]
            traffic.await_pods(self._api, unready_before)

    def await_earlier_run(self) -> None:
        """Wait for the workers that an interrupted or failed run may have rebooted."""
        self._await(self._older_workers(), self._down_reason)

    def _older_workers(self) -> list[RunningNode]:
        workers = (node for node in self._announced.running_nodes if node.is_worker)
        return [worker for worker in workers if not worker.is_newer_than(self._restore)]

    def _record_restore(self) -> None:
        """Let the next run tell which workers this one has rebooted."""
        write_label(self._announced.with_current_hetzner().control_planes, self._restore.time)

    def _reboot_if_outdated(self, worker: RunningNode) -> None:
        machine = worker.talos(self._talosctl, self._cluster)
        try:
            if machine.stage() in _UP_STAGES and not has_booted_since(machine, self._restore):
                log_progress(None, f"rebooting {worker.name}")
                machine.reboot()
        except TalosError as error:
            if self._is_running(worker):
                finding = _failure(worker, "was not rebooted", str(error))
                raise WorkersDownError([finding]) from None

    def _down_reason(self, worker: RunningNode) -> str | None:
        """Return None if the worker is back from its reboot, or has not begun it."""
        machine = worker.talos(self._talosctl, self._cluster)
        if (stage := machine.stage()) not in _UP_STAGES:
            return f"is {stage}"
        return self._report_reason(worker) if has_booted_since(machine, self._restore) else None

    def _absence_reason(self, worker: RunningNode) -> str | None:
        if not has_booted_since(worker.talos(self._talosctl, self._cluster), self._restore):
            return "has not restarted yet"
        return self._report_reason(worker)

    def _report_reason(self, worker: RunningNode) -> str | None:
        """A restored Node is Ready even before its kubelet reports."""
        node = self._api.node(worker.name)
        if node and node.boot_id != worker.talos(self._talosctl, self._cluster).boot_id():
            return "has not reported since its boot"
        return not_ready_reason(node)

    def _await(
        self, workers: Sequence[RunningNode], reason_of: Callable[[RunningNode], str | None]
    ) -> None:
        """Poll `reason_of` for each worker until it returns None, or the server is off or gone."""
        reasons = {worker.name: "has not been checked" for worker in workers}

        def reason() -> str | None:
            for worker in [worker for worker in workers if worker.name in reasons]:
                try:
                    text = reason_of(worker)
                except TalosError as error:
                    text = f"does not answer: {error}"
                if text and self._is_running(worker):
                    reasons[worker.name] = text
                else:
                    del reasons[worker.name]
            return listed([f"{name} {text}" for name, text in reasons.items()], 3) or None

        timeout = self._rollout.node_timeout
        silence = (ApiUnavailableError,)
        try:
            wait_until("the workers", None, timeout, reason, _POLL_INTERVAL, silence=silence)
        except WaitTimeoutError:
            down = [worker for worker in workers if worker.name in reasons]
            problem = f"is not back after {timeout:.0f} s"
            findings = [_failure(worker, problem, reasons[worker.name]) for worker in down]
            raise WorkersDownError(findings) from None

    def _is_running(self, worker: RunningNode) -> bool:
        client = hetzner_api.lookup_client(self._cluster.account)
        try:
            with hetzner_api.explained(f"server {worker.name}"):
                server = by_id(client.servers, worker.server.id)
        except hetzner_api.HetznerError:
            return True
        return server is not None and server.status != "off"


def _failure(worker: RunningNode, problem: str, reason: str) -> Finding:
    return Finding(
        worker.name,
        f"{problem}, so no further worker reboots ({reason})",
        f"if it hangs, run `hcloud server reset {worker.server.id}`. {skip_advice(worker)}. Then "
        "run this command again",
    )


def skip_advice(worker: RunningNode) -> str:
    return (
        f"To continue without it, run `hcloud server shutdown {worker.server.id}`, or "
        f"`hcloud server poweroff {worker.server.id}` if that has no effect"
    )
