"""
Bootstrap etcd on the first control plane, without ever starting a second etcd cluster.

Only a new cluster is bootstrapped with an empty etcd. Any later bootstrap restores a snapshot.
"""

import re
import time
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial

import pulumi

from oxide_components.clients.hetzner.api import HetznerError
from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.blocked_address import blocked_reason
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError, ask
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.process.progress import log_info, log_progress, log_warning, wait_until
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner.attachment import attached
from oxide_components.provider.hetzner.project import Project
from oxide_components.provider.nodes import journal
from oxide_components.provider.nodes.reaching import DESTROY
from oxide_components.provider.nodes.waiting import revive_kubelet, wait_for
from oxide_components.settings.etcd_snapshots import is_copied

from . import refusals
from .refusals import BootstrapProps

BOOT_TIMEOUT = 900.0
"""Seconds to wait for all control planes to respond, including server start and first boot."""

POWER_CHECK_AFTER = 60.0
"""Seconds to wait for a control plane before checking at Hetzner that its server is running."""

ETCD_TIMEOUT = 600.0
"""Seconds to wait for etcd to start after the bootstrap, including the pull of the etcd image."""

RESTORE_TIMEOUT = 600.0
"""Timeout in seconds for uploading a snapshot to a control plane."""

_ALREADY = re.compile(r"AlreadyExists|already bootstrapped|etcd data directory is not empty")

_MAYBE_LOCKED_OUT = (
    ". If they are running, the firewall may be blocking this machine: add its public IPv4 "
    "address to adminCidrs (docs/troubleshooting.md, 'Locked out')"
)
"""A firewall that drops all traffic cannot be distinguished from servers that are down."""

_MAYBE_NOT_BOOTED = (
    ". If a server's console at Hetzner shows that Talos has not booted, set a different "
    "controlPlaneServerType and run `pulumi up` again. If a patch or the image is the cause, "
    f"{DESTROY}. Create it again with the corrected settings"
)

_NO_LONGER = "backup.restoreFrom is no longer needed: `pulumi config rm --path backup.restoreFrom`"

_NOT_YET = re.compile(r"FailedPrecondition|Unavailable")
"""Errors from a node that is still booting: its clock is not synced, or containerd is not up."""


class BootstrapLifeCycle(LifeCycle[BootstrapProps]):
    """
    Bootstraps etcd only if every control plane confirms that it has no etcd data.

    A replaced first control plane therefore never starts a second cluster, even while the existing
    cluster is restarting.
    """

    reads_inputs = True

    def filled(self, olds: BootstrapProps | None, news: BootstrapProps) -> BootstrapProps:
        """Keep `contact` unless its server is off or deleted; then choose the first running one."""
        if olds is None or not olds.control_planes:
            return news
        running = {name for name, one in (olds.seen() or {}).items() if one.status != "off"}
        names = [node.name for node in news.control_planes if is_known(node.name)]
        usable = [name for name in names if name in running]
        if not usable or (olds.contact or names[0]) in usable:
            return replace(news, contact=olds.contact)
        return replace(news, contact=usable[0])

    def check(self, olds: BootstrapProps | None, news: BootstrapProps) -> Iterable[str]:
        """Reject recreating control planes if etcd would lose its data or its quorum."""
        refusal = refusals.refused(olds, news)
        return [refusal] if refusal else []

    def diff(self, olds: BootstrapProps, news: BootstrapProps) -> bool:
        """Report a restore, a new `contact` or an unattached server. Only a restore bootstraps."""
        # Pulumi also calls `diff` just before it replaces a control plane's server.
        if refusal := refusals.replacement_refusal(olds, news):
            raise OxideError(refusal)
        if news.restore_from:
            log_info(
                news.urn,
                f"backup.restoreFrom: etcd will be restored from {news.restore_from}, unless a "
                "control plane already has etcd data",
            )
        is_outside = is_known(news.outside) and bool(news.outside) and news.outside != olds.outside
        return bool(news.restore_from) or is_outside or olds.contact != news.contact

    def create(self, props: BootstrapProps) -> BootstrapProps:
        _bootstrap(props, is_new=True)
        return props

    def update(self, _olds: BootstrapProps, news: BootstrapProps) -> BootstrapProps:
        if not news.restore_from:
            _attach(news)
        elif holder := _bootstrap(news):
            log_warning(
                news.urn,
                f"nothing was restored by this run, because {holder} already has etcd data; "
                f"{_NO_LONGER}",
            )
        else:
            log_info(news.urn, f"etcd was restored from {news.restore_from}; {_NO_LONGER}")
        return news

    def read(self, props: BootstrapProps) -> BootstrapProps:
        """Reject another project's token, and warn if etcd has lost its quorum."""
        if (seen := props.seen()) is None:
            return props
        # Fail the refresh, which would otherwise remove all Hetzner resources from the state.
        if refusal := refusals.another_project(props, seen):
            raise OxideError(refusal)
        nodes = props.control_planes
        left = [node for node in nodes if node.name in seen]
        gone = [node.name for node in nodes if node not in left]
        if reason := refusals.lost_quorum(gone, len(nodes), left, props.talosconfig):
            # This explains why the refresh of Kubernetes objects fails.
            log_warning(props.urn, reason)
        return props


class Bootstrap(
    Resource[BootstrapProps],
    life_cycle=BootstrapLifeCycle,
    keeps_dependencies=("control_planes", "server_of"),
):
    """A resource that bootstraps a cluster's etcd, or restores etcd from a snapshot."""

    contact: pulumi.Output[str | None]
    """The control plane from which the kubeconfig is fetched. None means the first one."""


def _bootstrap(props: BootstrapProps, *, is_new: bool = False) -> str | None:
    """Bootstrap etcd, or return the name of a control plane that already has etcd data."""
    nodes, urn, snapshot = props.control_planes, props.urn, props.restore_from
    first = nodes[0]
    with props.locked() as talosctl:
        _attach(props)
        holder = _holder_of_data(talosctl, props, is_new=is_new)
        if is_new:
            _end_first_boot(props)
        if holder is None:
            if snapshot:
                log_progress(urn, f"restoring etcd from {snapshot}")
            wait_until(
                f"the bootstrap of {first.name}",
                urn,
                ETCD_TIMEOUT,
                lambda: _bootstrap_refusal(talosctl, first, snapshot),
            )
        # If a restore was skipped, mention the node that has etcd data in the progress message. If
        # its etcd has no quorum, this wait times out, and that data is what blocks the restore.
        where = f"etcd with its data on {holder}" if snapshot and holder else "etcd"
        machine = TalosNode(talosctl, first.name, first.private_address, [first])
        wait_for(
            where,
            urn,
            ETCD_TIMEOUT,
            # After a bootstrap, check only the first control plane. The others wait to join it.
            lambda: _no_member_reason(talosctl, nodes if holder else [first]),
            lambda: None if holder else _bootstrap_again(talosctl, machine, props),
            lambda: _stop_if_blocked(machine, first),
        )
        # Wait for the kubelet, which starts the API server that the rest of the run needs.
        wait_for(
            first.name,
            urn,
            BOOT_TIMEOUT,
            lambda: _no_kubelet_reason(machine),
            lambda: revive_kubelet(machine, urn),
        )
        if snapshot and holder is None:
            # Wait for all members here: if a restore reuses the existing servers, no other resource
            # waits for them.
            wait_until(
                "the control planes to join etcd",
                urn,
                ETCD_TIMEOUT,
                lambda: "; ".join(etcd.unhealthy_reasons(talosctl, nodes)) or None,
            )
    return holder


def _attach(props: BootstrapProps) -> None:
    """Attach servers whose creation failed partway: the API load balancer accepts no others."""
    try:
        servers = {
            str(one.id): one for one in Project.of(props.run, props.cluster_name).all("server")
        }
    except HetznerError:
        # Continue: usually all servers are attached already.
        return
    for node in props.control_planes:
        if (server := servers.get(node.server_id)) is not None:
            say = partial(log_warning, props.urn)
            attached(server, props.subnet_id, node.private_address, say)


def _holder_of_data(talosctl: Talosctl, props: BootstrapProps, *, is_new: bool) -> str | None:
    """Return a control plane that has etcd data, or None once all confirm that they have none."""
    holds: dict[str, bool] = {}
    looked_at: set[str] = set()
    has_data = etcd.has_data_unless_resetting if props.restore_from else etcd.has_data
    begin = time.monotonic()

    def silent_reason() -> str | None:
        reason = None
        for node in props.control_planes:
            try:
                if node.name not in holds:
                    holds[node.name] = has_data(talosctl, node)
                if holds[node.name]:
                    return None
            except TalosError as error:
                reason = reason or f"{node.name}: {error}"
                if node.name not in looked_at and time.monotonic() - begin >= POWER_CHECK_AFTER:
                    looked_at.add(node.name)
                    _look_at_server(props, node.name, is_new=is_new)
        return reason

    def hint() -> str:
        may_be_locked_out = props.control_planes[0].is_public and not holds
        return _MAYBE_LOCKED_OUT * may_be_locked_out + _MAYBE_NOT_BOOTED * is_new

    wait_until(
        "the control planes",
        props.urn,
        BOOT_TIMEOUT,
        silent_reason,
        interval=1,
        hint=hint,
    )
    return next((name for name, is_holder in holds.items() if is_holder), None)


def _look_at_server(props: BootstrapProps, name: str, *, is_new: bool) -> None:
    """Power on an unreachable control plane's server, or warn that the server does not exist."""
    project = Project.of(props.run, props.cluster_name)
    # Servers without public IPs are created powered off, so a killed run can leave one off.
    if project.power(name, on=True):
        log_warning(props.urn, f"{name} was powered off; starting it")
    elif not project.with_server({name}):
        log_warning(props.urn, f"{name} has no server. Run `pulumi up --refresh` to create one")
    if is_new and (server := project.by_node().get(name)):
        # Allow the next run to change the type of this server, although no API can report on it.
        entry = journal.entry_of(server) or journal.Entry()
        journal.write(server, replace(entry, action=journal.Do.BOOTSTRAP))


def _end_first_boot(props: BootstrapProps) -> None:
    """End the entries of `_look_at_server`, before the servers can hold etcd's data."""
    for server in Project.of(props.run, props.cluster_name).servers():
        if (entry := journal.entry_of(server)) and entry.action == journal.Do.BOOTSTRAP:
            journal.write(server, replace(entry, action=journal.Do.START) if entry.goal else None)


def _bootstrap_refusal(talosctl: Talosctl, node: Endpoint, snapshot: str | None) -> str | None:
    """Call `talosctl bootstrap`. Return None on success, or the error if it should be retried."""
    recover = [f"--recover-from={snapshot}"] if snapshot else []
    if snapshot and is_copied(snapshot):
        recover.append("--recover-skip-hash-check")
    try:
        ask(talosctl, node, "bootstrap", *recover, timeout=RESTORE_TIMEOUT if snapshot else 60)
    except TalosError as error:
        said = str(error) + error.output
        # An earlier call succeeded, but its response was lost.
        if _ALREADY.search(said):
            return None
        if _NOT_YET.search(said):
            return str(error)
        raise
    return None


def _bootstrap_again(talosctl: Talosctl, machine: TalosNode, props: BootstrapProps) -> None:
    """Repeat the bootstrap if Talos has given up starting etcd and no control plane has data."""
    nodes, snapshot = props.control_planes, props.restore_from
    service = machine.service("etcd")
    # Do not retry with a snapshot that etcd could not read.
    if not service.is_given_up or "snapshot" in service.event:
        return
    if not any(etcd.has_data(talosctl, node) for node in nodes):
        log_warning(props.urn, f"{machine.name}: bootstrapping etcd again: {service.event}")
        # This starts no second cluster: it is the same node, and Talos rejects it if it has data.
        _bootstrap_refusal(talosctl, nodes[0], snapshot)


def _stop_if_blocked(machine: TalosNode, node: Endpoint) -> str:
    """End the wait for etcd if its image cannot be pulled. Otherwise the cause is unknown."""
    if reason := blocked_reason(machine, node.public_address * node.is_public):
        raise OxideError(reason)
    return ""


def _no_kubelet_reason(machine: TalosNode) -> str | None:
    try:
        kubelet = machine.service("kubelet")
    except TalosError:
        # Continue. `ApiGate` reports the problem if it persists.
        return None
    return None if kubelet.is_running else f"its kubelet is not running ({kubelet})"


def _no_member_reason(talosctl: Talosctl, nodes: Sequence[Endpoint]) -> str | None:
    reason = None
    for node in nodes:
        try:
            etcd.answer(talosctl, node, "members")
        except TalosError as error:
            reason = reason or str(error)
        else:
            return None
    return reason
