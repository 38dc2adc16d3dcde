"""A node of the cluster, as opposed to the server it runs on: Ready, serving if it is a control plane, on its server type and Talos version."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial

import pulumi

from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.progress import log_warning
from oxide_components.engine.properties import is_known, later, record, written
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.hetzner import api as hetzner_api
from oxide_components.hetzner.attachment import Lacking, give_back
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.nodes import departures
from oxide_components.nodes.node_info import NodeInfo
from oxide_components.settings.upgrade_steps import talos_step_problem

from . import server_type, talos_upgrade
from .announcement import Effect, announce
from .cluster_node import ClusterNode
from .inputs import OneNode, Rollout, failure, one_node

BOOT_PATIENCE = 60.0
"""Seconds without an answer after which Hetzner is asked whether a new node's server runs at all: one that has left is off."""


@dataclass(frozen=True, kw_only=True)
class WantedSystem:
    """The system that nodes are meant to run."""

    talos_version: str
    """Talos version, such as v1.13.9."""
    schematic_id: str
    """Image Factory schematic."""
    kubernetes_version: str | None = None
    """Kubernetes version without v. None where it is none of these nodes' business."""
    cilium_version: str = ""
    """Version of Cilium; needed with a Kubernetes version."""
    talos_is_chosen: bool
    """Whether somebody has set the Talos version. One that is only on record moves no node."""
    kubernetes_is_chosen: bool = False
    """The same for Kubernetes."""
    held: Callable[[NodeInfo | None], str]
    """Setting that makes a node, or without one Kubernetes, wait. Empty for none."""


@record
class NodeProps(OneNode):
    """One node, and the system that it is meant to run."""

    server_type: str
    made_as: str = ""
    """Server type with which the server was made."""
    server_urn: str = ""
    lacks: Lacking = field(default_factory=Lacking)
    """What the server lacks of what it was to be made with, as far as the state knows."""
    talos_version: str
    schematic_id: str = ""
    is_chosen: bool = True
    """Whether somebody has set the Talos version."""
    held: str = ""
    """Setting for which the node waits with another version."""
    pending: bool | None = None
    """Whether the node is not yet what it is meant to be."""
    boots_other: bool | None = None
    """Whether an unfinished node may start a different Talos with its next boot. None where a run was cut off, so that nobody knows."""


class NodeLifeCycle(LifeCycle[NodeProps]):
    """Brings the node into the cluster, on every new server that carries its name, and gives it its server type and its Talos version."""

    shares_credentials = True
    tells_changes = True

    def check(self, _olds: NodeProps | None, news: NodeProps) -> Iterable[str]:
        """Refuse a server type that the existing server can never have."""
        if news.is_skipped:
            return []
        problem = server_type.architecture_problem(news, news.made_as, news.server_type)
        return [problem] if problem else []

    def diff(self, olds: NodeProps, news: NodeProps) -> bool:
        """
        A new server under the same name is a new node; another server type is a change of the old one.

        Raises:
            OxideError: Talos cannot take the step, or the node runs another version than the recorded one, and the stack does not
                say which is meant. Or its server can never have the wanted type.
        """
        # A refresh compares without a program: nobody wants anything, and `recover` may be about to finish an upgrade.
        if news.kubeconfig and olds.server_id == news.server_id and not news.is_skipped:
            if problem := _version_problem(olds, news):
                raise OxideError(problem)
            if olds.server_type != news.server_type and is_known(news.server_type):
                client = hetzner_api.client(server_type.PREVIEW_PATIENCE)
                server_type.preview(client, news, news.server_type)
        changes = dict(_changes(olds, news))
        if olds.pending and {*changes.values()} <= {Effect.WAITING}:
            changes["goes on: its last change was not finished"] = Effect.REBOOTED
        if not changes:
            return False
        effect = next(one for one in Effect if one in changes.values())
        what = "; ".join(changes)
        if news.is_skipped:
            what, effect = f"skipped (rollout.skipNodes); {what}", Effect.WAITING
        announce(news.urn, what, effect)
        return effect != Effect.WAITING

    def create(self, props: NodeProps) -> NodeProps:
        """Wait for the node."""
        return _as_wanted(props, None)

    def update(self, olds: NodeProps, news: NodeProps) -> NodeProps:
        """Wait for the node on its new server, or change the type or the Talos version of the one that it has."""
        return _as_wanted(news, olds)

    def delete(self, props: NodeProps) -> None:
        """Do nothing. Raises OxideError while the node has yet to leave the cluster."""
        departures.refuse_deletion(props.node_name)

    def read(self, props: NodeProps) -> NodeProps:
        """Record the Talos version that the node shows, and whether a run was cut off at it; silent nodes stay as recorded."""
        if props.lacks:
            # A refresh renews what the state tells of the server.
            props = replace(props, lacks=Lacking())
        if props.is_skipped:
            return props
        try:
            node = KubernetesApi(props.kubeconfig, timeout=5).node(props.node_name)
            if node is None:
                return props
            return replace(
                props,
                talos_version=node.talos_version or props.talos_version,
                pending=node.is_left_out or props.pending,
            )
        except Exception:
            # A refresh has to work with a broken cluster, too.
            return props


class Node(Resource[NodeProps], life_cycle=NodeLifeCycle):
    """One node that has joined and is Ready."""

    private_address: pulumi.Output[str]
    """Address in the cluster's network, also where the state has none of the server."""

    @classmethod
    def of(
        cls,
        name: str,
        node: NodeInfo,
        rollout: Rollout,
        system: WantedSystem,
        opts: pulumi.ResourceOptions,
    ) -> "Node":
        """Declare a node of a program."""
        lacks = node.get("lacks", pulumi.Output.from_input(Lacking()))
        return cls(
            name,
            NodeProps(
                **vars(one_node(node, rollout, takes_snapshots=True)),
                server_type=later(node["server_type"]),
                made_as=later(node["server"].server_type),
                server_urn=later(node["server"].urn),
                lacks=later(lacks.apply(written)),
                talos_version=system.talos_version,
                schematic_id=system.schematic_id,
                is_chosen=system.talos_is_chosen,
                held=system.held(node),
            ),
            opts,
        )


def _version_problem(olds: NodeProps, news: NodeProps) -> str | None:
    """Why the node cannot go from the version that it runs, which the check does not know, to the wanted one; None if it can."""
    before, after = olds.talos_version, news.talos_version
    if before == after or not is_known(after):
        return None
    if news.is_chosen:
        problem = talos_step_problem(before, after, runs_etcd=news.is_control_plane)
        return problem and f"talosVersion: {news.node_name}: {problem}"
    return (
        f"talosVersion is not set: {news.node_name} runs {before}, and the last run wanted {after}. Set the version that all "
        f"nodes are to have: `pulumi config set talosVersion {before}` goes back, {after} goes on"
    )


def _changes(olds: NodeProps, news: NodeProps) -> Iterator[tuple[str, Effect]]:
    """What is different about the node, and what each change costs it."""
    if olds.server_id != news.server_id:
        yield "a new server joins under this name", Effect.CREATED
        return
    # The state tells what a server lacks until the next refresh, also where it has got everything back.
    if is_known(news.lacks) and news.lacks and news.lacks != olds.lacks:
        yield f"its server gets back what it lacks: {news.lacks}", Effect.SERVING
    if olds.server_type != news.server_type:
        change = f"{olds.server_type} -> {news.server_type}, with its disk kept, from then on at today's price"
        yield change, Effect.REBOOTED
    before, after = olds.talos_version, news.talos_version
    if not is_known(after):
        # A preview may not know what another program's cluster is to run.
        return
    upgrade = f"Talos {before} -> {after}" if before != after else ""
    if not upgrade and olds.schematic_id != news.schematic_id:
        upgrade = f"schematic {news.schematic_id[:8]}..."
    if upgrade and news.held and is_known(news.held):
        yield f"waits ({news.held}): {upgrade}", Effect.WAITING
    elif upgrade:
        yield upgrade, Effect.REBOOTED


def _as_wanted(props: NodeProps, olds: NodeProps | None) -> NodeProps:
    """Have a node, new or old, on the wanted type and version; what is recorded then."""
    if props.is_skipped:
        return _unfinished(props, olds)
    is_new = olds is None or olds.server_id != props.server_id
    is_unfinished = olds is not None and bool(olds.pending) and not is_new
    unfinished = _unfinished(props, olds)
    here = None
    try:
        if props.lacks:
            say = partial(log_warning, props.urn)
            address = give_back(props.server_id, props.lacks, props.private_address, say)
            props = replace(props, private_address=address)
        if not _is_in_place(props, olds):
            with props.locked() as talosctl:
                here = ClusterNode(talosctl, props, is_new=is_new, is_unfinished=is_unfinished)
                here.boots_other = is_unfinished and unfinished.boots_other is not False
                props = _bring(here, props, olds)
    except OxideError as error:
        reason = failure(error)
        if is_new:
            reason += (
                ". A server that was made with a wrong config does not see the corrected one; replace it: "
                f"pulumi up --replace '{props.server_urn}'"
            )
        unfinished = replace(unfinished, private_address=props.private_address)
        if here:
            unfinished = replace(unfinished, boots_other=here.boots_other)
        raise UnfinishedError(reason, unfinished) from None
    return replace(props, pending=False)


def _unfinished(props: NodeProps, olds: NodeProps | None) -> NodeProps:
    """What is recorded until the node has got there: on the same server, the type and the system that it has had."""
    if olds and olds.server_id == props.server_id:
        kept = replace(props, server_type=olds.server_type, boots_other=olds.boots_other)
        props = _as_before(kept, olds)
    return replace(props, pending=True)


def _is_in_place(props: NodeProps, olds: NodeProps | None) -> bool:
    """Whether nothing is left to do, as far as that is known without a look at the node itself."""
    is_same = olds is not None and olds.server_id == props.server_id and not olds.pending
    # Of a firewall, labels and a name, the node has noticed nothing.
    only_lacked = bool(props.lacks) and not props.lacks.subnet_id
    return is_same and only_lacked and _unfinished(props, olds) == replace(props, pending=True)


def _bring(here: ClusterNode, props: NodeProps, olds: NodeProps | None) -> NodeProps:
    """Make a node what it is meant to be, with one drain and one restart, and wait until it is healthy; what it is then."""
    if props.is_control_plane and here.is_new:
        here.clear_stale_member()
    # A plain reboot, unless the server type changes, too.
    restart = here.restart
    # A new server that answers runs, with the type that it was made with; that spares the question.
    if olds or props.made_as != props.server_type or not here.answers_within(BOOT_PATIENCE):
        restart = server_type.restart_with(here, props.server_id, props.server_type) or restart
    if props.is_control_plane and here.is_unfinished:
        # A dead node says so here, once its power has been looked at.
        here.wait_answer()
        here.clear_stale_member()
    if here.is_new:
        # Until the new server reports, the Node object shows how its predecessor was.
        here.wait_up()
    props = _change(here, props, olds, restart)
    here.finish()
    return props


def _change(
    here: ClusterNode, props: NodeProps, olds: NodeProps | None, restart: Callable[[], None]
) -> NodeProps:
    """
    Give a running node its server type and its Talos version; what it is then.

    Args:
        restart: Restarts it, with its new type where it gets one.
    """
    gets_other_type, is_held = restart != here.restart, bool(props.held) and not here.is_new
    if olds and is_held:
        # Recorded as before, so that the upgrade is still to come.
        props = _as_before(props, olds)
    if olds and olds.talos_version == props.talos_version and talos_upgrade.may_boot_other(here):
        running = talos_upgrade.stay(here, props.talos_version, props.schematic_id)
        # Another version may run already, where only its type was refused.
        props = replace(props, talos_version=running) if is_held else props
    # A new node keeps the schematic of the image that it was made from, until the setting changes.
    is_other = olds is not None and not here.is_new and olds.schematic_id != props.schematic_id
    wanted = props.talos_version, props.schematic_id
    has_restarted = not is_held and talos_upgrade.ensure(
        here, *wanted, has_to_match=is_other, restart=restart
    )
    if gets_other_type and not has_restarted:
        with here.out_of_service():
            restart()
    return props


def _as_before(props: NodeProps, olds: NodeProps) -> NodeProps:
    """The same with the system that the node has had."""
    return replace(props, talos_version=olds.talos_version, schematic_id=olds.schematic_id)
