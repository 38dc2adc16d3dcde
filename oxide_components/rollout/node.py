"""A node of the cluster, as opposed to the server it runs on: Ready, serving if it is a control plane, on its server type and Talos version."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

import pulumi

from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.progress import is_interrupted, log_warning
from oxide_components.engine.properties import dump, is_known, later, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.hetzner import api as hetzner_api
from oxide_components.hetzner.attachment import Lacking, restore_missing
from oxide_components.hetzner.project import Project
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.nodes import departures
from oxide_components.nodes.node_info import NodeInfo
from oxide_components.settings.upgrade_steps import talos_step_problem
from oxide_components.talos.talosctl import Talosctl

from . import server_type
from .announcement import Effect, announce
from .changing_node import ChangingNode, foresee_restart
from .inputs import ChangeInputs, NodeInputs, failure, node_inputs
from .server_type import TypeChange
from .talos_upgrade import System, TalosUpgrade

BOOT_PATIENCE = 60.0
"""Seconds without an answer after which Hetzner is asked whether a new node's server runs at all: one that has left is off."""


@dataclass(frozen=True, kw_only=True)
class WantedSystem:
    """The system that nodes are meant to run."""

    talos_version: str
    """Talos version, such as v1.13.9."""
    schematic_id: str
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
class NodeProps(NodeInputs):
    """One node, and the system that it is meant to run."""

    server_type: str
    made_as: str = ""
    """Server type with which the server was created."""
    server_urn: str = ""
    lacks: Lacking = field(default_factory=Lacking)
    """What the server lacks of what it was to be created with, as far as the state knows."""
    talos_version: str
    schematic_id: str = ""
    is_chosen: bool = True
    """Whether somebody has set the Talos version."""
    held: str = ""
    """Setting for which the node waits with a different version."""
    pending: bool | None = None
    """Whether the node is not yet what it is meant to be."""
    boots_other: bool | None = None
    """Whether an unfinished node may start a different Talos with its next boot. None where a run was cut off, so that nobody knows."""

    @property
    def system(self) -> System:
        return System(self.talos_version, self.schematic_id)


class NodeLifeCycle(LifeCycle[NodeProps]):
    """Brings the node into the cluster, on every new server that carries its name, and gives it its server type and its Talos version."""

    shares_credentials = True
    tells_changes = True

    def check(self, _olds: NodeProps | None, news: NodeProps) -> Iterable[str]:
        problem = server_type.architecture_problem(news, news.made_as, news.server_type)
        return [problem] if problem and not news.is_skipped else []

    def diff(self, olds: NodeProps, news: NodeProps) -> bool:
        """Announce what changes. Refuses a version or a server type that the existing node cannot get."""
        # A refresh compares without a program: nobody wants anything, and `recover` may be about to finish an upgrade.
        if news.kubeconfig and olds.server_id == news.server_id and not news.is_skipped:
            _check_step(olds.talos_version, news)
            if olds.server_type != news.server_type and is_known(news.server_type):
                client = hetzner_api.client(news.run.account, server_type.PREVIEW_PATIENCE)
                server_type.preview(client, news, news.server_type)
        changes = dict(_changes(olds, news))
        if olds.pending and {*changes.values()} <= {Effect.WAITING}:
            changes["resumes: its last change was not finished"] = Effect.REBOOTED
        if not changes:
            return False
        effect = next(one for one in Effect if one in changes.values())
        what = "; ".join(changes)
        if news.is_skipped:
            what, effect = f"skipped (rollout.skipNodes); {what}", Effect.WAITING
        announce(news.urn, what, effect)
        if effect == Effect.REBOOTED:
            foresee_restart(news)
        return effect != Effect.WAITING

    def create(self, props: NodeProps) -> NodeProps:
        return _Turn(props, None).take()

    def update(self, olds: NodeProps, news: NodeProps) -> NodeProps:
        return _Turn(news, olds).take()

    def delete(self, props: NodeProps) -> None:
        departures.refuse_deletion(props.run, props.node_name)

    def read(self, props: NodeProps) -> NodeProps:
        """Record the Talos version that the node shows, and whether a run was cut off at it; silent nodes stay as recorded."""
        # A refresh renews what the state tells of the server.
        props = replace(props, lacks=Lacking())
        if props.is_skipped:
            return props
        # A refresh has to work with a broken cluster, too.
        with suppress(Exception):
            if node := KubernetesApi(props.kubeconfig, timeout=5).node(props.node_name):
                version = node.talos_version or props.talos_version
                pending = node.is_left_out or props.pending
                return replace(props, talos_version=version, pending=pending)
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
        rollout: ChangeInputs,
        system: WantedSystem,
        opts: pulumi.ResourceOptions,
    ) -> "Node":
        """Declare a node of a program."""
        lacks = node.get("lacks", pulumi.Output.from_input(Lacking()))
        properties = NodeProps(
            **vars(node_inputs(node, rollout, takes_snapshots=True)),
            server_type=later(node["server_type"]),
            made_as=later(node["server"].server_type),
            server_urn=later(node["server"].urn),
            lacks=later(lacks.apply(dump)),
            talos_version=system.talos_version,
            schematic_id=system.schematic_id,
            is_chosen=system.talos_is_chosen,
            held=system.held(node),
        )
        return cls(name, properties, opts)


def _check_step(before: str, news: NodeProps) -> None:
    """Refuse a version that the node cannot reach from the one that it runs, which `check` does not know."""
    after = news.talos_version
    if before == after or not is_known(after):
        return
    if not news.is_chosen:
        raise OxideError(
            f"talosVersion is not set: {news.node_name} runs {before}, and the last run wanted {after}. Set the version that all "
            f"nodes are to have: `pulumi config set talosVersion {before}` goes back, {after} continues"
        )
    if problem := talos_step_problem(before, after, runs_etcd=news.is_control_plane):
        raise OxideError(f"talosVersion: {news.node_name}: {problem}")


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


class _Turn:
    """One node on its way from what is recorded to what is wanted, with at most one drain and one restart."""

    def __init__(self, wanted: NodeProps, recorded: NodeProps | None) -> None:
        self.wanted, self.recorded = wanted, recorded
        self.is_new = recorded is None or recorded.server_id != wanted.server_id
        self.had = recorded if recorded and not self.is_new else wanted
        """The type and the system that the server has had. A new one counts as created as it is wanted."""
        self.talos: TalosUpgrade | None = None

    def take(self) -> NodeProps:
        """Bring the node there, and return what is recorded then."""
        wanted = self.wanted
        if wanted.is_skipped:
            return self._unfinished()
        try:
            if wanted.lacks:
                say = partial(log_warning, wanted.urn)
                address = restore_missing(
                    Project.of(wanted.run, wanted.cluster_name),
                    wanted.server_id,
                    wanted.lacks,
                    wanted.private_address,
                    say,
                )
                self.wanted = replace(wanted, private_address=address)
            if self._concerns_node():
                with wanted.locked() as talosctl:
                    self._change(talosctl)
        except OxideError as error:
            reason = failure(error)
            if self.is_new and not is_interrupted():
                reason += (
                    ". A server that was made with a wrong config does not see the corrected one; replace it: "
                    f"pulumi up --replace '{wanted.server_urn}'"
                )
            raise UnfinishedError(reason, self._unfinished()) from None
        return replace(self.wanted, pending=False)

    def _change(self, talosctl: Talosctl) -> None:
        """Give the node its Talos and its server type, and wait until it is healthy."""
        wanted, had = self.wanted, self.had
        is_unfinished = not self.is_new and bool(had.pending)
        node = ChangingNode(talosctl, wanted, is_new=self.is_new, is_unfinished=is_unfinished)
        # While a setting holds its upgrade back, the node is to keep the system that it has.
        is_paused = bool(wanted.held) and not self.is_new
        self.talos = talos = TalosUpgrade(
            node,
            had.system if is_paused else wanted.system,
            needs_schematic=had.schematic_id != wanted.schematic_id,
            boots_other=is_unfinished and had.boots_other is not False,
        )
        new_type = self._start(node)
        if is_paused:
            # The upgrade is still to come, unless the node has got it in a run in which only its type was refused.
            running = talos.revert_unbooted()
            self.wanted = replace(wanted, talos_version=running, schematic_id=had.schematic_id)
        else:
            if self.recorded and self.recorded.talos_version == wanted.talos_version:
                # The version may have been set back after a failed upgrade, whose installation would still boot next.
                talos.revert_unbooted()
            talos.run(self._running(node), new_type.restart if new_type else node.restart)
        if new_type and not node.went_down:
            with node.out_of_service():
                new_type.restart()
        node.finish()

    def _running(self, node: ChangingNode) -> str:
        """Its Talos version. After an upgrade by hand or an unfinished one, the preview has checked the step from the wrong one."""
        running = node.version()
        if not (node.is_new or node.is_unfinished):
            self.had = replace(self.had, talos_version=running)
        # The way back from an unfinished upgrade is always open.
        if not node.is_new and self.wanted.talos_version != self.had.talos_version:
            _check_step(running, self.wanted)
        return running

    def _start(self, node: ChangingNode) -> TypeChange | None:
        """Have the server run, with nothing in the way of its etcd. Returns the change of its type, where that needs a restart."""
        wanted, new_type = self.wanted, None
        if wanted.is_control_plane and node.is_new:
            node.clear_stale_member()
        is_as_created = self.recorded is None and wanted.made_as == wanted.server_type
        # If such a server answers, it runs with the wanted type; that spares the question to Hetzner.
        if not (is_as_created and node.answers_within(BOOT_PATIENCE)):
            new_type = server_type.prepare(node, wanted.server_type)
        if wanted.is_control_plane and node.is_unfinished:
            # A dead node says so here, once its power has been looked at.
            node.wait_answer()
            node.clear_stale_member()
        if node.is_new:
            # Until the new server reports, the Node object shows how its predecessor was.
            node.wait_up()
        return new_type

    def _concerns_node(self) -> bool:
        """False where its server has only got a firewall, labels or a name back, of which the node has noticed nothing."""
        wanted, had = self.wanted, self.had
        if self.is_new or had.pending or not wanted.lacks or wanted.lacks.subnet_id:
            return True
        return (had.server_type, had.system) != (wanted.server_type, wanted.system)

    def _unfinished(self) -> NodeProps:
        """What is recorded until the node has got there: the type and the system that it has had."""
        return replace(
            self.wanted,
            server_type=self.had.server_type,
            talos_version=self.had.talos_version,
            schematic_id=self.had.schematic_id,
            boots_other=(self.talos or self.had).boots_other,
            pending=True,
        )
