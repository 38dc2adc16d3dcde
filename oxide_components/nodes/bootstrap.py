"""The guarded bootstrap: founds etcd on the first control plane, empty once in a cluster's life, later from a snapshot only."""

import re
import time
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial

import pulumi

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import log_info, log_progress, log_warning, wait_until
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.facts.nodes import Endpoint
from oxide_components.hetzner.api import HetznerError
from oxide_components.hetzner.attachment import attached
from oxide_components.hetzner.project import Project
from oxide_components.settings.etcd_snapshots import is_copied
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.talosctl import Talosctl, TalosError, ask

from . import bootstrap_refusals as refusals
from .bootstrap_refusals import BootstrapProps
from .waiting import revive_kubelet, wait_for

BOOT_TIMEOUT = 900.0
"""Seconds until every planned control plane must answer: Hetzner's slow days and Talos' first boot together."""

POWER_PATIENCE = 60.0
"""Seconds of silence after which Hetzner is asked whether a control plane runs at all."""

ETCD_TIMEOUT = 600.0
"""Seconds that etcd may take to start once it is bootstrapped: it pulls its image first."""

RESTORE_TIMEOUT = 600.0
"""Seconds that the upload of a snapshot may take."""

_ALREADY = re.compile(r"AlreadyExists|already bootstrapped|etcd data directory is not empty")

_MAYBE_LOCKED_OUT = (
    ". If they run, the firewall may not let this machine in: set adminCidrs to ranges with its public IPv4 address "
    "(docs/troubleshooting.md, 'Locked out')"
)
"""Servers that are down and a firewall that drops everything look the same from here."""

_MAYBE_NOT_BOOTED = (
    ". If a server's console at Hetzner shows that Talos has not booted, set a different "
    "controlPlaneServerType and run `pulumi up` again"
)

_NO_LONGER = "backup.restoreFrom has served: `pulumi config rm --path backup.restoreFrom`"

_NOT_YET = re.compile(r"FailedPrecondition|Unavailable")
"""Answers of a node that still boots: its clock is not in sync, or its container runtime is not up."""


class BootstrapLifeCycle(LifeCycle[BootstrapProps]):
    """
    Looks for etcd's data on every planned control plane before the one call that founds a cluster.

    Data anywhere is success without a call; a control plane that does not answer is a refusal. So a replaced first
    control plane can never found a second cluster beside the existing one, not even while that one restarts.
    """

    reads_inputs = True

    def filled(self, olds: BootstrapProps | None, news: BootstrapProps) -> BootstrapProps:
        """Select a new contact if Hetzner shows that the server of the old one is off or gone."""
        if olds is None or not olds.control_planes:
            return news
        running = {name for name, one in (olds.seen() or {}).items() if one.status != "off"}
        names = [node.name for node in news.control_planes if is_known(node.name)]
        usable = [name for name in names if name in running]
        if not usable or (olds.contact or names[0]) in usable:
            return replace(news, contact=olds.contact)
        return replace(news, contact=usable[0])

    def check(self, olds: BootstrapProps | None, news: BootstrapProps) -> Iterable[str]:
        """Refuse, in the preview already, to make control planes anew that etcd cannot do without."""
        refusal = refusals.refused(olds, news)
        return [refusal] if refusal else []

    def diff(self, olds: BootstrapProps, news: BootstrapProps) -> bool:
        """
        A snapshot to start from makes every run look for etcd's data; nothing else founds a cluster again.

        A new control plane outside of the network is attached here, because the load balancer takes no other. The engine also asks right
        before it replaces a server: that is refused if etcd would lose its data or its quorum.
        """
        if refusal := refusals.replacement_refusal(olds, news):
            raise OxideError(refusal)
        if news.restore_from:
            log_info(
                news.urn,
                f"backup.restoreFrom: if no control plane holds data of etcd, it starts from {news.restore_from}; otherwise nothing happens",
            )
        is_outside = is_known(news.outside) and bool(news.outside) and news.outside != olds.outside
        return bool(news.restore_from) or is_outside or olds.contact != news.contact

    def create(self, props: BootstrapProps) -> BootstrapProps:
        """Bootstrap the cluster unless it is."""
        _bootstrap(props, is_new=True)
        return props

    def update(self, _olds: BootstrapProps, news: BootstrapProps) -> BootstrapProps:
        """Bootstrap the cluster from the snapshot where its data is gone. Without one, control planes are attached."""
        if not news.restore_from:
            _attach(news)
        elif holder := _bootstrap(news):
            log_warning(
                news.urn,
                f"nothing was restored by this run, because {holder} holds data of etcd; {_NO_LONGER}",
            )
        else:
            log_info(news.urn, f"etcd was restored from {news.restore_from}; {_NO_LONGER}")
        return news

    def read(self, props: BootstrapProps) -> BootstrapProps:
        """
        Say why the Kubernetes API is silent where its servers are gone: a refresh of its objects fails without the reason.

        The token of another project is refused: the preview of the refresh ends here, before the state loses all.
        """
        if (seen := props.seen()) is None:
            return props
        if refusal := refusals.another_project(props, seen):
            raise OxideError(refusal)
        nodes = props.control_planes
        left = [node for node in nodes if node.name in seen]
        gone = [node.name for node in nodes if node not in left]
        if reason := refusals.lost_quorum(gone, len(nodes), left, props.talosconfig):
            log_warning(props.urn, reason)
        return props


class Bootstrap(
    Resource[BootstrapProps],
    life_cycle=BootstrapLifeCycle,
    asked_by=("control_planes", "server_of"),
):
    """The one bootstrap of a cluster."""

    contact: pulumi.Output[str | None]
    """Name of the control plane that renews the kubeconfig. Missing if that is the first."""


def _bootstrap(props: BootstrapProps, *, is_new: bool = False) -> str | None:
    """Found etcd unless a control plane holds data; return its name."""
    nodes, urn, snapshot = props.control_planes, props.urn, props.restore_from
    first = nodes[0]
    with props.locked() as talosctl:
        _attach(props)
        holder = _holder_of_data(talosctl, props, is_new=is_new)
        if holder is None:
            if snapshot:
                log_progress(urn, f"restoring etcd from {snapshot}")
            wait_until(
                f"the bootstrap of {first.name}",
                urn,
                ETCD_TIMEOUT,
                lambda: _bootstrap_refusal(talosctl, first, snapshot),
            )
        # Data that has lost its quorum stands in the way of a snapshot.
        where = f"etcd with its data on {holder}" if snapshot and holder else "etcd"
        machine = TalosNode(talosctl, first.name, first.private_address, [first])
        wait_for(
            where,
            urn,
            ETCD_TIMEOUT,
            # Those without data wait for the first one.
            lambda: _no_member_reason(talosctl, nodes if holder else [first]),
            lambda: None if holder else _bootstrap_again(talosctl, machine, props),
        )
        # It starts the API server for which all the rest of the run waits.
        wait_for(
            first.name,
            urn,
            BOOT_TIMEOUT,
            lambda: _no_kubelet_reason(machine),
            lambda: revive_kubelet(machine, urn),
        )
        if snapshot and holder is None:
            # No other resource waits for control planes that have kept their servers.
            wait_until(
                "the control planes to join etcd",
                urn,
                ETCD_TIMEOUT,
                lambda: "; ".join(etcd.unhealthy_reasons(talosctl, nodes)) or None,
            )
    return holder


def _attach(props: BootstrapProps) -> None:
    """Bring control planes into their network that are outside: their creation has failed half-way, and nobody else resumes it."""
    try:
        servers = {
            str(one.id): one for one in Project.of(props.run, props.cluster_name).all("server")
        }
    except HetznerError:
        # All of them may be in it, and then nothing is to be asked.
        return
    for node in props.control_planes:
        if (server := servers.get(node.server_id)) is not None:
            say = partial(log_warning, props.urn)
            attached(server, props.subnet_id, node.private_address, say)


def _holder_of_data(talosctl: Talosctl, props: BootstrapProps, *, is_new: bool) -> str | None:
    """A control plane whose disk holds an etcd member; only where there is none, every one has to tell."""
    holds: dict[str, bool] = {}
    looked_at: set[str] = set()
    has_data = etcd.keeps_data if props.restore_from else etcd.holds_data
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
                if node.name not in looked_at and time.monotonic() - begin >= POWER_PATIENCE:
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
    """
    Start the server of a silent control plane, or report that it has none.

    If the cluster `is_new`, the server also gets the type that the settings have by now. Repairs
    cannot do that, because they need a kubeconfig from a control plane.
    """
    project = Project.of(props.run, props.cluster_name)
    # Servers without public addresses start last, so that a killed run may have left one off.
    if project.power(name, on=True):
        log_warning(props.urn, f"{name} was off and is started")
    elif not project.with_server({name}):
        log_warning(props.urn, f"{name} has no server: `pulumi up --refresh` creates a new one")
    wanted = props.run.cluster(props.cluster_name).wanted.get(name)
    if is_new and wanted and (server := project.by_node().get(name)):
        has, needs = server.server_type.name, wanted.server_type
        if has not in (needs, *wanted.fallback_types):
            log_warning(props.urn, f"{name} does not answer; changing its type {has} to {needs}")
            project.change_type(server, needs)


def _bootstrap_refusal(talosctl: Talosctl, node: Endpoint, snapshot: str | None) -> str | None:
    """Bootstrap; None when it is done, the reason when the node asks to wait."""
    recover = [f"--recover-from={snapshot}"] if snapshot else []
    if snapshot and is_copied(snapshot):
        recover.append("--recover-skip-hash-check")
    try:
        ask(talosctl, node, "bootstrap", *recover, timeout=RESTORE_TIMEOUT if snapshot else 60)
    except TalosError as error:
        said = str(error) + error.output
        # A lost answer to an earlier call looks like this.
        if _ALREADY.search(said):
            return None
        if _NOT_YET.search(said):
            return str(error)
        raise
    return None


def _bootstrap_again(talosctl: Talosctl, machine: TalosNode, props: BootstrapProps) -> None:
    """
    Repeat the bootstrap of a cluster without any data where Talos has given etcd up.

    It is the same control plane that gets it, and Talos refuses it beside data: there is never a second etcd.
    """
    nodes, snapshot = props.control_planes, props.restore_from
    service = machine.service("etcd")
    # A snapshot that etcd cannot read is no better the second time.
    if not service.is_given_up or "snapshot" in service.event:
        return
    if not any(etcd.holds_data(talosctl, node) for node in nodes):
        log_warning(props.urn, f"{machine.name}: etcd is bootstrapped again: {service.event}")
        _bootstrap_refusal(talosctl, nodes[0], snapshot)


def _no_kubelet_reason(machine: TalosNode) -> str | None:
    try:
        kubelet = machine.service("kubelet")
    except TalosError:
        # The gate of the API says what is wrong.
        return None
    return None if kubelet.is_running else f"its kubelet does not run ({kubelet})"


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
