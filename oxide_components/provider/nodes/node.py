"""The `Node` resource: keeps one node healthy, with the desired server type, Talos and config."""

from collections.abc import Iterable, Iterator, Set
from contextlib import suppress
from dataclasses import replace

import pulumi

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.hetzner.client import by_id
from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.cluster.hetzner.attachment import ServerDrift
from oxide_components.cluster.hetzner.stock import refuse_unchecked_replacement
from oxide_components.cluster.nodes.inputs import ChangeInputs, WantedSystem, node_inputs
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.cluster.nodes.node_props import NodeProps
from oxide_components.common.facts.nodes import access_condition, recreation_command
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.engine.compression import pack, unpack
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import cast_input, dump, is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, listed
from oxide_components.settings.policy import never_failing
lazy from oxide_components.clients.talos.node_api import TalosNode
lazy from oxide_components.clients.talos.talosctl import Talosctl
lazy from oxide_components.cluster.hetzner.server_losses import warn_of_losses
lazy from oxide_components.cluster.nodes import (
    config_change,
    disk_key,
    journal,
    older_releases,
    server_type_checks,
)
lazy from oxide_components.cluster.nodes.preview import changes as planned
lazy from oxide_components.cluster.nodes.preview.announcement import (
    MAY_RESTART,
    Effect,
    PlannedChange,
    announce,
    tell_plan,
)
lazy from oxide_components.cluster.nodes.preview.removals import quick_forecast
lazy from oxide_components.cluster.nodes.preview.restarts import announce_repairs, preview_restart
lazy from oxide_components.cluster.nodes.servers import Servers
lazy from oxide_components.cluster.nodes.steps import config_changes, is_spared, needs_type
lazy from oxide_components.cluster.nodes.view import NodeView
lazy from oxide_components.cluster.run_data.deletion_blocks import require_removed
lazy from oxide_components.cluster.run_data.handovers import Handovers
lazy from oxide_components.cluster.scheduling.forecast import NO_CHANGE, Restart
lazy from oxide_components.cluster.scheduling.refusals import LeftBehindError
lazy from oxide_components.engine.command_line import engine_command
lazy from oxide_components.settings.checks.upgrade_steps import talos_step_problem

lazy from .node_labels import label_changes
lazy from .node_update import take_turn

_RESUMES = "resumes its unfinished change"


class NodeLifeCycle(LifeCycle[NodeProps]):
    """Updates a node when its settings change or its server is replaced."""

    shares_credentials = True
    logs_own_diff = True
    secret_outputs = ("machine_configuration",)

    def check(self, olds: NodeProps | None, news: NodeProps) -> Iterable[str]:
        problem = server_type_checks.architecture_problem(news, news.made_as, news.server_type)
        if problem and not news.is_skipped:
            yield problem
        if olds is None:
            _warn_if_unrecorded(news)
        if olds is None or olds.server_id != news.server_id:
            _announce_first_update(news)
        if olds is None and (config := news.wanted.config) and is_known(config):
            yield from config_change.ineffective_on_new_node(news, config)

    def diff(self, olds: NodeProps, news: NodeProps) -> bool:
        """Report the node's changes in the preview. Raise if a change cannot be applied."""
        if not (is_known(news.server_id) or news.kubeconfig):
            # With `--replace`, Pulumi calls `diff` without the program's inputs before it deletes
            # the server. The other checks run in a later call, which has the inputs.
            refuse_unchecked_replacement(olds.node_name)
            _refuse_erasure(olds)
            _warn_of_deletion(olds)
            return True
        needs_record = bool(news.wanted.config) and not olds.machine_configuration
        olds = _with_journal(_with_older_record(olds))
        changes = list(_changes(olds, news))
        # A refresh passes no program inputs, so `kubeconfig` is empty. Skip these checks then: they
        # could fail the refresh in `oxide recover`, which may be about to finish an upgrade.
        if news.kubeconfig and olds.server_id == news.server_id and not news.is_skipped:
            _warn_if_gone(news)
            _refuse(olds, news, has_changes=bool(changes or olds.pending))
        plans_drain = any(change.effect.takes_out for change in changes)
        if olds.pending:
            changes += _resumption({change.effect for change in changes})
        touches_node = any(change.effect != Effect.WAITING for change in changes)
        changes += [PlannedChange(Effect.SERVING, text) for text in label_changes(olds, news)]
        shown = [change for change in changes if change.description is not None]
        if not shown:
            return bool(changes or needs_record) and not news.is_skipped
        effect = _strongest_effect(changes)
        description = "; ".join(str(change.description) for change in shown)
        if news.is_skipped:
            _announce(news, f"skipped (rollout.skipNodes); {description}", Effect.WAITING)
            return False
        if _strongest_effect(shown) == Effect.WAITING:
            _announce(news, description, Effect.WAITING)
            return effect != Effect.WAITING or needs_record
        _announce(news, description, effect)
        if touches_node and effect != Effect.CREATED:
            tell_plan(news.urn, _preview_effects(olds, news, effect, plans_drain=plans_drain))
            _refuse_locked_data(olds, news)
        return True

    def create(self, props: NodeProps) -> NodeProps:
        return take_turn(props, None)

    def update(self, olds: NodeProps, news: NodeProps) -> NodeProps:
        return take_turn(news, _with_journal(_with_older_record(olds)))

    def delete(self, props: NodeProps) -> None:
        require_removed(props.run, props.node_name, needs_roster=True)
        Handovers.of(props).record_id("server", props.node_name, props.server_id)
        if not props.has_deletion and _is_gone(props):
            log_warning(
                props.urn,
                f"the server of {props.node_name} is gone but is still in the state, so deleting "
                "it will fail. Run `pulumi refresh --target '**hcloud:index/**'`, then repeat "
                "your command",
            )

    def read(self, props: NodeProps) -> NodeProps:
        """Refresh the state from the node. Values that cannot be read stay unchanged."""
        # Clear the recorded drift (missing labels, firewalls, network or name), because the refresh
        # reads the server again.
        props = replace(props, lacks=ServerDrift())
        if props.is_skipped:
            return props
        observed = _observe(props)
        if observed.is_registered is not None:
            node = observed.node
            if (
                node is None
                or node.needs_restoring
                or older_releases.annotated_entry(node, props.server_id)
            ):
                props = replace(props, pending=True)
            if node and node.talos_version:
                props = replace(props, talos_version=node.talos_version)
        recorded = props.reached
        keys: list[str] = []
        with suppress(OxideError):
            keys = config_changes(observed, recorded)
        if observed.config and (keys or not recorded.config):
            props = replace(props, machine_configuration=pack(observed.config))
        # A killed run may have made these changes. Only the Node object shows whether it finished,
        # and only an update checks whether it has installed the image.
        has_changed = keys or observed.server_type not in (None, props.server_type)
        if (has_changed and observed.is_registered is None) or "machine.install.image" in keys:
            props = replace(props, pending=True)
        return replace(props, server_type=observed.server_type or props.server_type)


class Node(
    Resource[NodeProps],
    life_cycle=NodeLifeCycle,
    secret_outputs=NodeLifeCycle.secret_outputs,
    keeps_dependencies=("server_id",),
):
    """Brings one node to its desired server type, Talos and config, and awaits its health."""

    @classmethod
    def of(
        cls,
        node: NodeInfo,
        rollout: ChangeInputs,
        system: WantedSystem,
        opts: pulumi.ResourceOptions,
    ) -> Node:
        drift = node.get("lacks", pulumi.Output.from_input(ServerDrift()))
        properties = NodeProps(
            **vars(node_inputs(node, rollout)),
            server_type=cast_input(node["server_type"]),
            fallback_types=node.get("fallback_types", ()),
            made_as=cast_input(node["server"].server_type),
            made_from=cast_input(node["server"].image),
            server_urn=cast_input(node["server"].urn),
            has_deletion=True,
            lacks=cast_input(drift.apply(dump)),
            hetzner_labels=cast_input(node.get("hetzner_labels")),
            talos_version=system.talos_version,
            schematic_id=system.schematic_id,
            schematic_source=system.schematic_source,
            is_chosen=system.talos_is_chosen,
            held=system.held(node),
        )
        return cls(node["resource_name"], properties, opts)


def _strongest_effect(changes: Iterable[PlannedChange]) -> Effect:
    return min((change.effect for change in changes), key=list(Effect).index)


def _resumption(effects: Set[Effect]) -> list[PlannedChange]:
    """Describe an unfinished change, given the effects of the node's other changes."""
    if effects <= {Effect.WAITING}:
        return [PlannedChange(Effect.REBOOTED, _RESUMES)]
    if effects & {Effect.CREATED, Effect.REBOOTED}:
        return []
    return [PlannedChange(Effect.UNCERTAIN, f"{_RESUMES}, so {MAY_RESTART}")]


def _announce(news: NodeProps, description: str, effect: Effect) -> None:
    """A refresh compares with the last update's settings, which may have changed since."""
    if news.is_from_program:
        announce(news.urn, description, effect)


def _preview_effects(
    olds: NodeProps, props: NodeProps, effect: Effect, *, plans_drain: bool
) -> Restart | None:
    if not (props.kubeconfig and is_known(props.cluster_name)):
        return None
    handovers = Handovers.of(props)
    # While this node waits for the others, the update repairs them.
    peers = set(handovers.known_wanted())
    if (listing := handovers.server_listing()) is not None:
        peers &= listing.nodes
    elif Servers(props).are_known():
        peers &= Servers(props).by_node().keys()
    # The servers that this update has created are still starting.
    peers -= handovers.without_server() or set()
    announce_repairs(props, {props.node_name, *peers})
    health = handovers.previewed_health(props.node_name)
    if not effect.takes_out or (health and health.looks_down):
        return None

    def stays(pod: Pod) -> bool:
        # Only the update knows whether an unfinished change still needs a drain.
        if not plans_drain:
            return True
        return effect == Effect.DRAINED and is_spared(olds.view, props.wanted, pod)

    return preview_restart(props, olds.reached.config, stays)


def _refuse_locked_data(olds: NodeProps, news: NodeProps) -> None:
    """Reject a risky type change. The node's turn checks again."""
    if not (needs_type(olds.view, news.wanted) and disk_key.depends_on_uuid(olds.reached.config)):
        return
    values = news.cluster_name, news.kubeconfig, news.server_type
    if not (news.is_from_program and all(map(is_known, values))):
        return
    if Handovers.of(news).previewed_health(news.node_name) is None:
        return
    # Ask the node: the state also has an encryption that takes effect only on a new disk.
    observed = replace(_observe(news), recorded=olds.view)
    if not needs_type(observed, news.wanted):
        return
    try:
        api = KubernetesApi(news.kubeconfig, QUICK_API_TIMEOUT)
        disk_key.refuse_type_change(api, observed, news.wanted)
    except LeftBehindError:
        raise
    except OxideError:
        return


def _announce_first_update(props: NodeProps) -> None:
    """Report a node whose server an earlier, unfinished run has created."""
    if props.is_skipped or not (is_known(props.server_id) and is_known(props.cluster_name)):
        return
    without_server = Handovers.of(props).without_server()
    if without_server is None or props.node_name not in without_server:
        log_info(props.urn, f"finishes the creation of {props.node_name}, so {MAY_RESTART}")


@never_failing()
def _warn_if_gone(props: NodeProps) -> None:
    """Warn if the run's list of servers lacks the node's server. This sends no request."""
    listing = Handovers.of(props).server_listing() if is_known(props.cluster_name) else None
    if listing is not None and listing.ids and props.server_id not in listing.ids:
        log_warning(
            props.urn,
            f"the server of {props.node_name} is gone: `{recreation_command(props.node_name)}` "
            "creates a new one",
        )


@never_failing()
def _warn_if_unrecorded(props: NodeProps) -> None:
    """Warn if Pulumi plans to create a server that already exists. This sends no request."""
    if is_known(props.server_id) or not all(map(is_known, (props.cluster_name, props.node_name))):
        return
    listing = Handovers.of(props).server_listing()
    if (
        listing is not None
        and props.node_name in listing.nodes
        and not engine_command().replacements
    ):
        log_warning(
            props.urn,
            f"{props.node_name} has a server that is not in the state, so creating one will fail. "
            "Run `oxide recover`, which adds the server to the state",
        )


def _is_replaced(props: NodeProps) -> bool:
    """Pulumi also calls `diff` without inputs for all dependents of a target, which it keeps."""
    command = engine_command()
    is_plain = not (command.targets or command.excludes or command.replacements)
    return command.replaces(props.server_urn) or (is_plain and command.operation == "update")


def _refuse_erasure(props: NodeProps) -> None:
    """Raise unless it is certain that the deletion of the node's server erases no local data."""
    name = props.node_name
    if not _is_replaced(props) or _is_gone(props):
        return
    command = f"`oxide replace {name} --new-server`"
    talosconfig = Handovers.of(props).talosconfig()
    if not talosconfig:
        raise OxideError(
            f"{name} keeps its server: a targeted update cannot check it for local volumes. Use "
            f"--replace without a target, or run {command}"
        )
    cluster = replace(props, talosconfig=talosconfig)
    try:
        _, removal = quick_forecast(cluster, [name], NO_CHANGE, unpack(props.machine_configuration))
    except OxideError as error:
        raise OxideError(
            f"{name} keeps its server: Oxide cannot check it for local volumes ({error}). Check "
            f"that {access_condition(props.control_planes)}. If the cluster is down, run {command}"
        ) from None
    if volumes := removal.local_data.volumes:
        raise OxideError(
            f"{name} keeps its server: the data of {listed([*volumes])} is on its "
            f"local disk. To erase it, run `oxide replace {name} --new-server --erase-local-volumes`"
        )


@never_failing()
def _warn_of_deletion(props: NodeProps) -> None:
    client = hetzner_api.lookup_client(props.run.account)
    if server := by_id(client.servers, props.server_id or None):
        warn_of_losses(props, [server], props.urn)


def _is_gone(props: NodeProps) -> bool:
    """Return whether the node's server was deleted. False if Hetzner is unreachable."""
    with suppress(OxideError), hetzner_api.explained(props.node_name):
        client = hetzner_api.client(props.run.account, hetzner_api.LOOKUP_TIMEOUT)
        return by_id(client.servers, props.server_id or None) is None
    return False


def _with_older_record(olds: NodeProps) -> NodeProps:
    """
    Fill in an applied config that is missing.

    Oxide 0.3 and older recorded the applied machine config in the `NodeConfig` resource.
    """
    older = Handovers.of(olds).older_record(olds.node_name)
    if olds.machine_configuration or older is None:
        return olds
    is_pending = olds.pending or older.is_pending
    return replace(olds, machine_configuration=older.packed_config, pending=is_pending)


def _with_journal(olds: NodeProps) -> NodeProps:
    """
    Mark the outputs as pending if the server has a journal entry.

    An entry shows that a repair, `oxide replace` or a killed run may have changed the node.
    """
    servers = Servers(olds)
    # While the servers are unknown, `Roster` is updated, and fails unless it can list them.
    if not (olds.run.is_update and servers.are_known()):
        return olds
    has_entry = journal.entry_of(servers.by_id().get(olds.server_id))
    return replace(olds, pending=True) if has_entry else olds


def _observe(props: NodeProps) -> NodeView:
    """Query a node for a refresh. Ignore errors, so that it succeeds on a broken cluster."""
    view = NodeView(name=props.node_name, is_control_plane=props.is_control_plane)
    with suppress(Exception):
        view = view.with_node(KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT).node(view.name))
    with suppress(Exception):
        client = hetzner_api.client(props.run.account, server_type_checks.PREVIEW_TIMEOUT)
        view = view.with_server(client.servers.get_by_id(int(props.server_id)))
    # A request to a node that is not Ready would time out through each control plane.
    endpoints = props.control_planes if view.is_ready else []
    # Always ask a control plane: its config may be the reason why the Kubernetes API is down.
    if endpoints := endpoints or [
        endpoint for endpoint in props.control_planes if endpoint.name == props.node_name
    ]:
        with suppress(Exception), Talosctl(props.talosconfig) as talosctl:
            machine = TalosNode(talosctl, props.node_name, props.private_address, endpoints)
            view = replace(view, config=machine.config(QUICK_API_TIMEOUT))
    return view


def _refuse(olds: NodeProps, news: NodeProps, *, has_changes: bool) -> None:
    """Reject an impossible change. `check` cannot, because Pulumi passes it no outputs."""
    _check_step(olds.talos_version, news)
    if needs_type(olds.view, news.wanted) and is_known(news.server_type):
        client = hetzner_api.client(news.run.account, server_type_checks.PREVIEW_TIMEOUT)
        server_type_checks.preview(client, news, news.server_type)
        # Skip the warnings after a failed update. The user is then probably going back to the old
        # server type, which is the fix.
        if olds.server_type and not olds.pending:
            server_type_checks.warn_of_firmware(news, olds.server_type, news.server_type)
            planned.warn_of_type_change(news, unpack(olds.machine_configuration))
    before = unpack(olds.machine_configuration)
    after = news.wanted.config
    if has_changes and before and after:
        # If the new config is unknown, check the recorded one, which has the same secrets.
        config_change.preview_secrets(news, olds, after if is_known(after) else before)
        if is_known(after) and before != after:
            config_change.refuse_fixed_changes(news, before, after)
            if news.held and is_known(news.held):
                config_change.refuse_unreadable(news, after, olds.talos_version, news.held)


def _check_step(before: str, news: NodeProps) -> None:
    after = news.talos_version
    if before == after or not is_known(after):
        return
    if not news.is_chosen:
        raise OxideError(
            f"talosVersion is not set, but an upgrade to {after} is unfinished: {news.node_name} "
            f"runs {before}. To return all nodes to {before}, run `pulumi config set talosVersion "
            f"{before}`. To continue the upgrade, set it to {after}"
        )
    if problem := talos_step_problem(before, after, runs_etcd=news.is_control_plane):
        raise OxideError(f"talosVersion: {news.node_name}: {problem}")


def _changes(olds: NodeProps, news: NodeProps) -> Iterator[PlannedChange]:
    if olds.server_id != news.server_id:
        yield PlannedChange(Effect.CREATED, "a new server replaces the old one")
        return
    # Report only drift that differs from the last run's. Drift that an update has already repaired
    # stays in the state until the next refresh, which passes the old drift and no kubeconfig.
    if news.kubeconfig and is_known(news.lacks) and news.lacks and news.lacks != olds.lacks:
        yield PlannedChange(
            Effect.SERVING, f"restores missing settings of its server: {news.lacks}"
        )
    recorded = replace(olds.view, journal=None)
    wanted = news.wanted
    if wanted.is_held and (upgrade := planned.upgrade_text(recorded, wanted)):
        yield PlannedChange(Effect.WAITING, f"waits ({news.held}): {upgrade}")
    if not is_known(wanted.talos_version):
        wanted = replace(wanted, is_held=True)
    if news.is_from_program and not (news.is_skipped or olds.pending):
        recorded = planned.with_running_schematic(news, olds, recorded, wanted)
    if olds.schematic_id != news.schematic_id and not wanted.is_held:
        # The state must record the setting even if the node needs no installation.
        yield PlannedChange(Effect.SERVING)
    is_config_known = is_known(wanted.config)
    wanted = wanted if is_config_known else replace(wanted, config="")
    yield from planned.planned_changes(news, recorded, wanted)
    if not is_config_known:
        text = "its config depends on values that are not known until the update"
        yield PlannedChange(Effect.UNCERTAIN, f"{text}, and {MAY_RESTART}")
