"""
Bootstraps etcd on the first control plane, once in a cluster's life.

`talosctl bootstrap` starts a new etcd cluster, which the other control planes then join. Running it
again on an empty node, such as a replaced first control plane, would start a second cluster beside
the first. Two rules prevent that:

1. Only the creation of the `Bootstrap` resource starts an empty etcd. An update bootstraps only to
   restore a snapshot.
2. `_bootstrap_once` proceeds only if every control plane confirms that it has no etcd data.

`_retry_failed_bootstrap` repeats a bootstrap that Talos before 1.15 has accepted, but given up.
"""

import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import pulumi

from oxide_components.clients.hetzner.api import HetznerError
from oxide_components.cluster.bootstrap.bootstrap_props import BootstrapProps
from oxide_components.cluster.hetzner.attachment import attached
from oxide_components.cluster.nodes.connection import DESTROY, missing_images_advice
from oxide_components.common.facts.nodes import Endpoint, access_condition, has_private_access
from oxide_components.common.process.progress import log_info, log_progress, log_warning, wait_until
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.settings.etcd_snapshots import is_copied
lazy from oxide_components.clients.talos import etcd
lazy from oxide_components.clients.talos.blocked_address import blocked_reason
lazy from oxide_components.clients.talos.bootstrap import StillBootingError, bootstrap_etcd
lazy from oxide_components.clients.talos.node_api import TalosNode, etcd_query, is_refused
lazy from oxide_components.clients.talos.talosctl import Talosctl, TalosError
lazy from oxide_components.cluster.bootstrap import refusals
lazy from oxide_components.cluster.bootstrap.restore_label import label_restore
lazy from oxide_components.cluster.bootstrap.restore_request import (
    ANOTHER_SNAPSHOT,
    has_begun,
    record_beginning,
    used_notice,
    with_request,
)
lazy from oxide_components.cluster.hetzner.project import Project
lazy from oxide_components.cluster.nodes import journal
lazy from oxide_components.cluster.nodes.polling import revive_kubelet, wait_for
lazy from oxide_components.cluster.run_data.handovers import Handovers
lazy from oxide_components.cluster.state.stack_objects import destroys_cluster

BOOT_TIMEOUT = 900.0
"""Seconds to wait for all control planes to respond, including server start and first boot."""

POWER_CHECK_AFTER = 60.0
"""Seconds to wait for a control plane before checking at Hetzner that its server is running."""

ETCD_TIMEOUT = 600.0
"""Seconds to wait for etcd to start after the bootstrap, including the pull of the etcd image."""

RESTORE_TIMEOUT = 600.0
"""Timeout in seconds for uploading a snapshot to a control plane."""

_MAYBE_LOCKED_OUT = (
    ". If they are running, the firewall may be blocking this machine: add its public IPv4 "
    "address to adminCidrs, or run `oxide firewall open` (docs/troubleshooting.md, 'Locked out')"
)
"""A firewall that drops all traffic cannot be distinguished from servers that are down."""

_MAYBE_NOT_BOOTED = (
    ". If a server's console at Hetzner shows that Talos still does not boot, set a different "
    "controlPlaneServerType and run `pulumi up` again. If a patch or the image is the cause, "
    f"{DESTROY}. Create it again with the corrected settings"
)

_CLEAN_UP = "backup.restoreFrom is no longer needed: `pulumi config rm --path backup.restoreFrom`"


class BootstrapLifeCycle(LifeCycle[BootstrapProps]):
    reads_inputs = True

    def create(self, props: BootstrapProps) -> BootstrapProps:
        _bootstrap_once(props, is_new=True)
        return props

    def update(self, _olds: BootstrapProps, news: BootstrapProps) -> BootstrapProps:
        if news.used_snapshot:
            _require_data(news, news.used_snapshot)
        elif not news.restore_from:
            _attach_servers(news)
        else:
            _bootstrap_once(news, is_new=False)
            log_info(
                news.urn,
                f"etcd was restored from {news.restore_from}; {_CLEAN_UP}. Before you refresh the "
                "stack, run `oxide reconnect --after-restore` (docs/restore.md#after-a-restore)",
            )
        return news

    def with_defaults(self, olds: BootstrapProps | None, news: BootstrapProps) -> BootstrapProps:
        """Keep `contact` unless its server is off or deleted; then choose the first running one."""
        news = with_request(olds, news)
        if olds is None or not olds.control_planes:
            return news
        servers = olds.list_servers() or {}
        names = [node.name for node in news.control_planes if is_known(node.name)]
        running = [name for name in names if name in servers and servers[name].status != "off"]
        if not running or (olds.contact or names[0]) in running:
            return replace(news, contact=olds.contact)
        return replace(news, contact=running[0])

    def check(self, olds: BootstrapProps | None, news: BootstrapProps) -> Iterable[str]:
        """Reject recreating control planes if etcd would lose its data or its quorum."""
        if olds and olds.control_planes and (listing := olds.server_listing()):
            Handovers.of(olds).record_server_listing(listing)
        if news.used_snapshot:
            log_warning(news.urn, f"{used_notice(news.used_snapshot)}. Otherwise {_CLEAN_UP}")
        refusal = refusals.creation_refusal(olds, news)
        return [refusal] if refusal else []

    def diff(self, olds: BootstrapProps, news: BootstrapProps) -> bool:
        """Report a restore, a new `contact` or an unattached server. Only a restore bootstraps."""
        # Pulumi also calls `diff` for a targeted destroy, and just before it replaces a server.
        if destroys_cluster(olds.urn, olds.cluster_name):
            return False
        if refusal := refusals.replacement_refusal(olds, news):
            raise OxideError(refusal)
        # In a refresh, `news` has the inputs of the last update.
        if news.restore_from and news.run.is_update:
            log_info(
                news.urn,
                f"backup.restoreFrom: etcd will be restored from {news.restore_from}. The update "
                "stops if a control plane still has etcd data",
            )
            return True
        if news.used_snapshot and news.run.is_update:
            return True
        if is_known(news.outside) and news.outside and news.outside != olds.outside:
            return True
        return olds.contact != news.contact

    def read(self, props: BootstrapProps) -> BootstrapProps:
        """Reject another project's token, and warn if etcd has lost its quorum."""
        if (servers := props.list_servers()) is None:
            return props
        # Fail the refresh, which would otherwise remove all Hetzner resources from the state.
        if refusal := refusals.wrong_project_refusal(props, servers):
            raise OxideError(refusal)
        nodes = props.control_planes
        remaining = [node for node in nodes if node.name in servers]
        deleted = [node.name for node in nodes if node.name not in servers]
        if reason := refusals.lost_quorum_reason(deleted, len(nodes), remaining, props.talosconfig):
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


def _require_data(props: BootstrapProps, used_snapshot: str) -> None:
    """Fail if etcd is lost again, which no other resource could explain."""
    with props.locked() as talosctl:
        _attach_servers(props)
        if _find_data_holder(talosctl, props, is_new=False) is None:
            raise OxideError(
                f"no control plane has etcd data, and {used_notice(used_snapshot)}. To select a "
                "newer snapshot, see docs/restore.md#selecting-the-snapshot"
            )


def _bootstrap_once(props: BootstrapProps, *, is_new: bool) -> None:
    """Bootstrap etcd, unless a control plane already has etcd data."""
    first = props.control_planes[0]
    with props.locked() as talosctl:
        _attach_servers(props)
        data_holder = _find_data_holder(talosctl, props, is_new=is_new)
        if is_new:
            _end_first_boot(props)
        if data_holder and props.restore_from and not has_begun(props):
            raise OxideError(
                f"backup.restoreFrom: nothing was restored from {props.restore_from}, because "
                f"{data_holder} still has etcd data. To keep the cluster's current data, run "
                "`pulumi config rm --path backup.restoreFrom`. To replace it with the snapshot, "
                "wipe etcd on all control planes first "
                "(docs/restore.md#the-control-planes-run-etcd-is-lost)"
            )
        if data_holder is None:
            if props.restore_from:
                log_progress(props.urn, f"restoring etcd from {props.restore_from}")
                if not is_new:
                    label_restore(props)
                record_beginning(props)
            wait_until(
                f"the bootstrap of {first.name}",
                props.urn,
                ETCD_TIMEOUT,
                lambda: _talosctl_bootstrap(talosctl, first, props.restore_from),
                silence=(StillBootingError,),
            )
        _wait_for_startup(talosctl, props, data_holder)


def _talosctl_bootstrap(talosctl: Talosctl, node: Endpoint, snapshot: str | None) -> None:
    flags = [f"--recover-from={snapshot}"] if snapshot else []
    if snapshot and is_copied(snapshot):
        flags.append("--recover-skip-hash-check")
    bootstrap_etcd(talosctl, node, *flags, timeout=RESTORE_TIMEOUT if snapshot else 60)


def _find_data_holder(talosctl: Talosctl, props: BootstrapProps, *, is_new: bool) -> str | None:
    """
    Return a control plane that has etcd data, or None once all confirm that they have none.

    An unreachable control plane may have data, so the wait for it times out with an error.
    """
    answers: dict[str, bool] = {}
    checked_servers: set[str] = set()
    errors: dict[str, TalosError] = {}
    may_be_wiped = props.restore_from or props.used_snapshot
    has_data = etcd.has_data_unless_resetting if may_be_wiped else etcd.has_data
    power_check_time = time.monotonic() + POWER_CHECK_AFTER

    def unreachable_reason() -> str | None:
        reason = None
        for node in props.control_planes:
            try:
                if node.name not in answers:
                    answers[node.name] = has_data(talosctl, node)
                if answers[node.name]:
                    return None
            except TalosError as error:
                reason = reason or f"{node.name}: {error}"
                errors[node.name] = error
                if node.name not in checked_servers and time.monotonic() >= power_check_time:
                    checked_servers.add(node.name)
                    _power_on_server(props, node.name, is_new=is_new)
        return reason

    def hint() -> str:
        is_reachable = answers or any(map(is_refused, errors.values()))
        lockout = "" if is_reachable else _lockout_advice(props.control_planes)
        silent = [node.name for node in props.control_planes if node.name not in answers]
        return _boot_advice(props, silent, lockout) if is_new else lockout

    wait_until(
        "the control planes", props.urn, BOOT_TIMEOUT, unreachable_reason, interval=1, hint=hint
    )
    return next((name for name in answers if answers[name]), None)


def _lockout_advice(nodes: Sequence[Endpoint]) -> str:
    if has_private_access(nodes):
        return f". If they are running, check that {access_condition(nodes)}"
    return _MAYBE_LOCKED_OUT if nodes[0].is_public else ""


def _boot_advice(props: BootstrapProps, silent: Sequence[str], lockout: str) -> str:
    resets = []
    with suppress(HetznerError):
        servers = Project.of(props.run, props.cluster_name).by_node()
        for name in sorted(servers.keys() & silent):
            wanted = Handovers.of(props).wanted(name)
            if wanted and not wanted.accepts(servers[name].server_type.name):
                return f"{lockout}. {name} still has its old server type. Run `pulumi up` again to change it"
            if servers[name].status != "off":
                resets.append(f"hcloud server reset {servers[name].id}")
    reset = f". A first boot can hang: run `{' && '.join(resets)}`, and then `pulumi up`"
    return f"{reset if resets else ''}{lockout}{_MAYBE_NOT_BOOTED}"


def _wait_for_startup(talosctl: Talosctl, props: BootstrapProps, data_holder: str | None) -> None:
    """Wait for etcd and the first kubelet, and after a restore for all etcd members."""
    nodes = props.control_planes
    first = nodes[0]
    machine = TalosNode(talosctl, first.name, first.private_address, [first])

    def no_etcd_reason() -> str | None:
        # After a bootstrap, check only the first control plane. The others wait to join it.
        reason = _no_member_reason(talosctl, nodes if data_holder else [first])
        if reason and props.restore_from and not data_holder:
            _stop_if_rejected(machine, props.restore_from)
        return reason

    wait_for(
        "etcd",
        props.urn,
        ETCD_TIMEOUT,
        reason=no_etcd_reason,
        revive=lambda: None if data_holder else _retry_failed_bootstrap(talosctl, machine, props),
        cause=lambda: _stop_if_blocked(machine, first),
        fix=lambda: _etcd_advice(machine),
    )
    # Wait for the kubelet, which starts the API server that the rest of the run needs.
    wait_for(
        first.name,
        props.urn,
        BOOT_TIMEOUT,
        reason=lambda: _no_kubelet_reason(machine),
        revive=lambda: revive_kubelet(machine, props.urn),
        fix=lambda: "" if props.restore_from else missing_images_advice(machine),
    )
    if props.restore_from:
        # Wait for all members here: if a restore reuses the existing servers, no other resource
        # waits for them.
        wait_until(
            "the control planes to join etcd",
            props.urn,
            ETCD_TIMEOUT,
            lambda: "; ".join(etcd.unhealthy_reasons(talosctl, nodes)) or None,
        )


def _stop_if_rejected(machine: TalosNode, snapshot: str) -> None:
    """End the wait for etcd if Talos cannot read the snapshot: it does not try again."""
    with suppress(TalosError):
        if (service := machine.service("etcd")).has_rejected_snapshot:
            raise OxideError(
                f"backup.restoreFrom: {machine.name} rejects the snapshot {snapshot}: "
                f"{service.event}. To go on, {ANOTHER_SNAPSHOT}"
            )


def _etcd_advice(machine: TalosNode) -> str:
    service = None
    with suppress(TalosError):
        service = machine.service("etcd")
    query = f"talosctl -n {machine.address} {etcd_query(service)}"
    return (
        f'For details, run `eval "$(oxide access)"` and `{query}`. '
        "Fix the cause, and run `pulumi up` again"
    )


def _retry_failed_bootstrap(talosctl: Talosctl, machine: TalosNode, props: BootstrapProps) -> None:
    """Repeat the bootstrap if Talos has given up starting etcd and no control plane has data."""
    service = machine.service("etcd")
    if not service.is_given_up or service.has_rejected_snapshot:
        return
    if not any(etcd.has_data(talosctl, node) for node in props.control_planes):
        log_warning(props.urn, f"{machine.name}: bootstrapping etcd again: {service.event}")
        # This starts no second cluster: it is the same node, and Talos rejects it if it has data.
        _talosctl_bootstrap(talosctl, props.control_planes[0], props.restore_from)


def _attach_servers(props: BootstrapProps) -> None:
    """Attach servers whose creation failed partway: the API load balancer accepts no others."""
    try:
        servers = Project.of(props.run, props.cluster_name).all("server")
    except HetznerError:
        # Continue: usually all servers are attached already.
        return
    by_id = {str(server.id): server for server in servers}
    for node in props.control_planes:
        if (server := by_id.get(node.server_id)) is not None:
            attached(server, props.subnet_id, node.private_address, partial(log_warning, props.urn))


def _power_on_server(props: BootstrapProps, name: str, *, is_new: bool) -> None:
    """Power on an unreachable control plane's server, or warn that the server does not exist."""
    project = Project.of(props.run, props.cluster_name)
    # Servers without public IPs are created powered off, so a killed run can leave one off.
    if project.power(name, on=True):
        log_warning(props.urn, f"{name} was powered off; starting it")
    elif not project.with_server({name}):
        log_warning(props.urn, f"{name} has no server. Run `oxide recover` to create one")
    if is_new and (server := project.by_node().get(name)):
        # Allow the next run to change the type of this server, although no API can report on it.
        entry = journal.entry_of(server) or journal.Entry()
        journal.write(server, replace(entry, action=journal.Do.BOOTSTRAP))


def _end_first_boot(props: BootstrapProps) -> None:
    """End the journal entries of `_power_on_server`, before the servers can hold etcd's data."""
    for server in Project.of(props.run, props.cluster_name).servers():
        if (entry := journal.entry_of(server)) and entry.action == journal.Do.BOOTSTRAP:
            journal.write(server, replace(entry, action=journal.Do.START) if entry.goal else None)


def _stop_if_blocked(machine: TalosNode, node: Endpoint) -> str:
    """End the wait for etcd if its image cannot be pulled. Otherwise the cause is unknown."""
    if reason := blocked_reason(machine, node.public_address if node.is_public else ""):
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
