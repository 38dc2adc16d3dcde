"""Add back nodes that were partly or fully removed, after the user has reverted a scale-down."""

from collections.abc import Sequence
from dataclasses import replace

from oxide_components.engine.progress import comes_true, log_info
from oxide_components.errors import OxideError
from oxide_components.facts.nodes import Endpoint
from oxide_components.hetzner.project import Project
from oxide_components.kubernetes.places import placement
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.talosctl import Talosctl

from . import journal
from .actions import removal
from .actions.cluster_node import ClusterNode, DrainInputs
from .actions.etcd_membership import Membership
from .actions.rebuild import rebuild
from .health import Health
from .mark import Mark, digest, set_mark
from .reaching import answering, working_api
from .waiting import wait_for

RETURN_TIMEOUT = 900.0
"""Seconds to wait for a rebuilt node to boot and become healthy."""


def readmit(names: Sequence[str], cluster: DrainInputs) -> None:
    """
    Return the named nodes to service after the user has reverted the scale-down that removed them.

    A node's server is rebuilt with the current machine config if its label records the removal,
    and it is also off or has left etcd. Only powering it on is not enough: it would boot with the
    config and Kubernetes version from the time when the server was created.
    """
    with cluster.locked() as talosctl:
        reachable, silence = answering(talosctl, cluster.control_planes)
        project = Project.of(cluster.run, cluster.cluster_name)
        servers = project.by_node()
        # Finding no server at all proves nothing: the token may belong to another project.
        there = [one for one in cluster.control_planes if one.name in servers or not servers]
        others = [one for one in there if one.name not in names]
        off = {name for name, one in servers.items() if one.status == one.STATUS_OFF}
        are_off = not others and all(one.name in off for one in there)
        if not (reachable or are_off):
            raise OxideError(
                f"{', '.join(names)} cannot be added back, no control plane answers: {silence}"
            )
        if not etcd.may_have_data(talosctl, list(dict.fromkeys([*reachable, *others]))):
            # The cluster was never bootstrapped, so the removal only powered the servers off.
            for name in names:
                project.power(name, on=True)
            return
        api = working_api(talosctl, reachable, cluster.cluster_name, names)
        for name in names:
            node = ClusterNode(api, cluster, name)
            if node.server_id() is not None:
                _readmit(node, talosctl, reachable)


def _readmit(node: ClusterNode, talosctl: Talosctl, reachable: Sequence[Endpoint]) -> None:
    name, cluster = node.name, node.cluster
    me = next((one for one in cluster.control_planes if one.name == name), None)
    address = me.private_address if me else _worker_address(node)
    machine = TalosNode(talosctl, name, address, reachable)
    has_left_etcd = me and Membership(talosctl, me, reachable, node.urn).member() is None
    is_recorded = journal.unfinished(node.project.by_node().get(name)) == journal.Action.REMOVAL
    is_removed = is_recorded and (has_left_etcd or _powers_off(node, machine))
    # Never rebuild a node that has local volumes. A removal never wipes such a node, so it must be
    # down for another reason.
    if is_removed and not placement(node.api, [name]).erased:
        _renew(node, talosctl, machine)
    else:
        is_started = node.project.power(name, on=True)
        if is_started or has_left_etcd or not node.api.node(name) or machine.silent_reason():
            # Mark the node's update as unfinished, so that its `Node` resource waits for it later
            # in this run, and fails if it stays down.
            _give_turn(node)
        if is_recorded:
            journal.record(node.project.by_node().get(name), None)
    node.put_back()
    if me:
        node.set_balancer_target(on=True)


def _powers_off(node: ClusterNode, machine: TalosNode) -> bool:
    """Return whether the server is off. An unreachable node may have crashed with its data."""

    def is_off() -> bool:
        server = node.project.by_node().get(node.name)
        return server is not None and server.status == server.STATUS_OFF

    # During a reset, Talos stops its API before it wipes the disk and powers off.
    comes_true(lambda: is_off() or not machine.silent_reason(), removal.RESET_TIMEOUT, interval=5)
    return is_off()


def _give_turn(node: ClusterNode) -> None:
    all_wanted = node.cluster.run.cluster(node.cluster.cluster_name).wanted
    if wanted := all_wanted.get(node.name):
        all_wanted[node.name] = replace(wanted, is_unfinished=True)


def _renew(node: ClusterNode, talosctl: Talosctl, machine: TalosNode) -> None:
    name, cluster = node.name, node.cluster
    wanted = cluster.run.cluster(cluster.cluster_name).wanted.get(name)
    if wanted is None or not wanted.config:
        raise OxideError(f"{name} has to be rebuilt; run `pulumi up` without --target")
    text = f"{name} was already removed from the cluster; rebuilding its server to add it back"
    log_info(node.urn, text)
    rebuild(node, talosctl, image_id=wanted.image_id, config=wanted.config)
    # Mark the node's update as unfinished, so that its `Node` resource checks it later in this run:
    # the image may contain an older Talos version.
    _give_turn(node)
    server = node.project.by_node().get(name)
    if server and not wanted.accepts(server.server_type.name):
        # Do not wait for the node. Its outdated server type may prevent it from joining, and the
        # type is changed only later, by the update of its `Node` resource.
        return
    health = Health(talosctl, node.api, cluster.control_planes)
    wait_for(
        name,
        node.urn,
        RETURN_TIMEOUT,
        lambda: health.unhealthy_reason(name, machine.boot_id()),
        cause=lambda: health.cause(machine),
    )
    # The state still records the node's old config. If this run fails before the `Node` resource is
    # updated, the annotation forces that update even after a revert of the settings.
    set_mark(node.api, name, Mark(server=str(node.server_id()), wanted=digest(wanted)))


def _worker_address(node: ClusterNode) -> str:
    """
    Return a worker's private IP address, or "" if it is not in the cluster's network.

    A server can be attached to several networks. The cluster's network is recognized as the one
    that the control planes are in.
    """
    addresses = {one.private_address for one in node.cluster.control_planes}
    servers = node.project.by_node()
    links = [link for server in servers.values() for link in server.private_net]
    networks = [link.network.id for link in links if link.ip in addresses]
    own = servers[node.name].private_net
    return next((str(link.ip) for link in own if link.network.id in networks), "")
