"""Read from the state what `oxide replace` needs: the settings of the last `pulumi up`."""

from collections.abc import Sequence
from dataclasses import replace

from hcloud.servers import BoundServer

from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.nodes.connection import (
    DESTROY,
    RESTORE,
    fetched_kubeconfig,
    issued_kubeconfig,
)
from oxide_components.cluster.nodes.inputs import inputs_of_server
from oxide_components.cluster.nodes.node_props import NodeConfigProps, NodeProps
from oxide_components.cluster.nodes.replacement import Target
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.cluster.state.accounts import Accounts
from oxide_components.cluster.state.clusters import form_of, require_cluster, uid_of
from oxide_components.cluster.state.recorded_access import is_private
from oxide_components.cluster.state.records import (
    BootstrapRecord,
    NodeConfigRecord,
    NodeRecord,
    PrimaryIpRecord,
    RosterRecord,
    ServerRecord,
)
from oxide_components.cluster.state.servers import last_known_server_ids
from oxide_components.cluster.state.state import State
from oxide_components.commands.state.stack import PulumiCli, accounts_of, exported
from oxide_components.common.facts.certificates import has_expired
from oxide_components.common.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.common.facts.nodes import access_condition, with_access
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError, listed
from oxide_components.settings.argument_messages import with_arguments


def targets_of(
    pulumi: PulumiCli, names: Sequence[str], *, new_address: bool = False
) -> list[Target]:
    """
    Return those of the named nodes that have a server, control planes first.

    The settings come from `NodeConfig` and `Roster`, which a run records before it changes a node.
    A failed or killed run may never have reached the node's own `Node` resource.
    """
    state = exported(pulumi, "--show-secrets")
    require_cluster(state)
    finder = _TargetFinder(state, accounts_of(pulumi, state))
    targets = filter(None, (finder.target(name, new_address=new_address) for name in names))
    return sorted(targets, key=lambda target: not target.props.is_control_plane)


class _TargetFinder:
    def __init__(self, state: State, accounts: Accounts) -> None:
        self._state = state
        self._accounts = accounts
        self._configs = {config.node_name: config for config in state.of(NodeConfigRecord)}
        self._nodes = {node.node_name: node for node in state.of(NodeRecord)}
        self._clusters: dict[str, tuple[RosterProps, dict[str, BoundServer]]] = {}

    def target(self, name: str, *, new_address: bool) -> Target | None:
        config, roster = self._settings(name)
        edits_state = new_address and config.wanted.role == ROLE_CONTROL_PLANE
        if edits_state and self._state.pending:
            # `pulumi stack import` would drop them.
            raise OxideError("An update is running or was killed. Wait, or run `oxide recover`")
        if roster.urn not in self._clusters:
            self._clusters[roster.urn] = self._cluster(roster)
        cluster, servers = self._clusters[roster.urn]
        if (server := servers.get(name)) is None or server.status == "deleting":
            return None
        server_ids = [recorded.id for recorded in self._state.of(ServerRecord)]
        if str(server.id) not in server_ids:
            raise OxideError(f"The server of {name} is not in the state. Run `oxide recover`")
        if edits_state and not cluster.kubeconfig:
            # An interrupted change has left the only control plane off, or at another address.
            issued = issued_kubeconfig(
                config.wanted.config, cluster.control_planes, cluster.cluster_name
            )
            cluster = replace(cluster, kubeconfig=issued)
        if not cluster.kubeconfig:
            fix = RESTORE if self._is_bootstrapped(cluster.cluster_name) else DESTROY
            text = (
                f"{name} cannot be replaced, because no control plane answers. Nothing was changed. "
                f"Check that {access_condition(cluster.control_planes)}. If Hetzner's console shows that no "
                f"control plane boots, {fix}"
            )
            raise OxideError(with_arguments(text, form_of(self._state, roster)))
        skipped = [other for other in cluster.skip_nodes if other != name]
        props = inputs_of_server(replace(cluster, skip_nodes=skipped), config.wanted, server)
        if (recorded := self._recorded(name, server)) and recorded.private_address:
            # The server can be attached to several networks.
            props = replace(props, private_address=recorded.private_address)
        return Target(
            props=props,
            wanted=config.wanted,
            location=server.location.name,
            recorded=recorded,
            form=form_of(self._state, roster),
            is_bootstrapped=self._is_bootstrapped(cluster.cluster_name),
            retains_address=any(
                address.is_retained and address.hetzner_name == f"{name}-ipv4"
                for address in self._state.of(PrimaryIpRecord)
            ),
        )

    def _settings(self, name: str) -> tuple[NodeConfigProps, RosterRecord]:
        if name not in self._configs:
            names = listed(sorted(self._configs), 12) or "none"
            raise OxideError(
                f"{name} is not a node of this stack (its nodes: {names}). If {name} is an "
                "autoscaled node, drain it and delete its server instead"
            )
        config = self._configs[name]
        rosters = [
            roster
            for roster in self._state.of(RosterRecord)
            if roster.cluster_name == config.cluster_name
        ]
        if not (rosters and config.image_id):
            raise OxideError(
                f"The state lacks the settings that are needed to reinstall {name}. Run `pulumi "
                "up` first, with an existing snapshot if talos.image is set"
            )
        # Each separately declared pool has its own.
        own = max(rosters, key=lambda roster: name in roster.props(RosterProps).names)
        return config.props(NodeConfigProps), own

    def _cluster(self, roster: RosterRecord) -> tuple[RosterProps, dict[str, BoundServer]]:
        cluster = roster.props(RosterProps)
        run = Run(account=self._accounts.of(roster))
        name = cluster.cluster_name
        if has_expired(cluster.talosconfig):
            raise OxideError("The state has no valid talosconfig. Run `pulumi up` first")
        handovers = run.shared(Handovers, name)
        # A replacement waits for no node that lacks a Node object: it may be replaced next.
        handovers.record_staying(())
        if uid := uid_of(self._state, name):
            handovers.record_uid(uid)
        known_ids = last_known_server_ids(self._state)
        nodes = (node for node in self._nodes.values() if node.cluster_name == name)
        ids = {node.node_name: known_ids[node.node_name] for node in nodes}
        servers = Project.of(run, name).by_node(ids)
        # After a failed run, the outputs also list the control planes that have yet to leave.
        before = roster.results(RosterProps).control_planes
        running = [
            endpoint
            for endpoint in before
            if endpoint.name in servers and servers[endpoint.name].status != "off"
        ]
        endpoints = {endpoint.name: endpoint for endpoint in (*running, *cluster.control_planes)}
        in_order = (endpoints[node] for node in sorted(endpoints))
        reachable = with_access(in_order, is_private=is_private(self._state, name))
        cluster = replace(cluster, run=run, control_planes=reachable)
        with cluster.locked() as talosctl:
            kubeconfig = fetched_kubeconfig(talosctl, cluster, servers)
        return replace(cluster, kubeconfig=kubeconfig), servers

    def _recorded(self, name: str, server: BoundServer) -> NodeProps | None:
        if node := self._nodes.get(name):
            recorded = node.results(NodeProps)
            if recorded.server_id == str(server.id):
                return replace(recorded, held=node.held)
        return None

    def _is_bootstrapped(self, cluster: str) -> bool:
        """
        Return whether the state records a bootstrap.

        Also True if the stack only has workers of a cluster that another stack has created.
        """
        has_control_planes = any(
            (config.cluster_name, config.role) == (cluster, ROLE_CONTROL_PLANE)
            for config in self._configs.values()
        )
        names = (bootstrap.cluster_name for bootstrap in self._state.of(BootstrapRecord))
        return cluster in names or not has_control_planes
