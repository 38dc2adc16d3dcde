"""Finds what would make a destroy fail halfway, or lose data. It asks only Hetzner."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from hcloud.load_balancers import BoundLoadBalancer
from hcloud.networks import BoundNetwork
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import HetznerObject, Kind
from oxide_components.clients.hetzner.balancer_owner import Owner
from oxide_components.cluster.hetzner.cluster_network import ClusterNetwork
from oxide_components.cluster.hetzner.deletion_refusals import (
    is_protected,
    protection,
    used_by_others,
)
from oxide_components.cluster.hetzner.ownership import belongs
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.hetzner.verify_objects import is_test_balancer
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.cluster.state.records import PassphraseRecord
from oxide_components.cluster.state.stack_objects import (
    StackObjects,
    StackState,
    read_stack_objects,
)
from oxide_components.cluster.storage.kept_volumes import (
    deletes_volumes,
    deletion_advice,
    inherited_volumes,
    kept_volumes,
    passphrase_refusal,
)
from oxide_components.common.facts import naming
from oxide_components.engine.history import HistoryProps
from oxide_components.engine.properties import record
from oxide_components.errors import OxideError

from .missing_objects import missing_objects

_LABELLED: Final[tuple[Kind, ...]] = ("load balancer", "primary IP", "firewall", "placement group")
"""
The kinds of Hetzner objects that the stack creates besides servers and the network. They are
identified by their labels.
"""

_NEW_TOKEN: Final = (
    "If you have changed the token, add --run-program --refresh=false to the destroy, which "
    "otherwise uses the token in the state"
)


@record
class DestroyGuardProps(ClusterNetwork, HistoryProps):
    """The cluster's network, and the labels that identify the stack's own objects."""

    pools: Sequence[str]
    """Names of the pools that the stack manages."""
    stack: str
    """Value of the Hetzner label that identifies this stack on its servers."""
    own_network: bool = False
    """
    Whether Oxide created the network, so that a destroy deletes it. Older Oxide releases did not
    record this property, so a network that is labelled with the cluster's name also counts as
    created by Oxide.
    """
    delete_volumes: bool = False
    """Whether a destroy also deletes the cluster's volumes."""
    is_gone: bool | None = None
    """
    Whether the last refresh found none of the cluster's objects at Hetzner. A destroy that finds no
    objects normally fails, because the token may belong to another project. If this is true, the
    destroy proceeds.
    """

    def is_own(self, server: BoundServer, *, is_marked: bool) -> bool:
        """
        Return whether this stack or the cluster autoscaler created a server, as opposed to another
        stack that adds workers to the same cluster.

        Servers carry a label that identifies their stack. Pass `is_marked=True` if any server in
        the network has this stack's label. With `is_marked=False`, stacks are not distinguished,
        and every server of the cluster counts as this stack's.
        """
        labels = server.labels
        return belongs(labels, self.cluster_name, Handovers.of(self).uid()) and (
            not is_marked
            or labels.get(naming.LABEL_STACK) == self.stack
            or labels.get(naming.LABEL_POOL) in self.pools
            or naming.NODE_GROUP_LABEL in labels
        )


def obstacles(
    project: Project, props: DestroyGuardProps, *, is_forecast: bool = False
) -> list[str]:
    """Return error messages for the Hetzner objects that make a destroy impossible or unsafe."""
    if not _obstacles(project, props, StackObjects()):
        return []
    # List the objects again after reading the state: the destroy deletes the program's other
    # servers in the meantime, and removes them from the state.
    return _obstacles(project, props, read_stack_objects(props.urn, is_forecast=is_forecast))


def _obstacles(project: Project, props: DestroyGuardProps, stack: StackObjects) -> list[str]:
    """
    Return the obstacles, apart from the objects that the `stack` itself removes.

    There are three kinds. The first is objects with delete protection. The second is servers and
    load balancers that are attached to the cluster's network, but that this stack does not manage.
    The third is objects of the cluster that other servers still use.

    Other stacks can add workers to the cluster, so each server has a label that identifies its
    stack. If no server has this stack's label, the cluster is assumed to be partly destroyed
    already, and all its servers count as this stack's.
    """
    cluster = props.cluster_name
    network_id = int(props.network_id)
    network = project.network(network_id)
    network_goes = network is not None and (
        props.own_network or network.labels.get(naming.LABEL_CLUSTER) == cluster
    )

    def is_inside(resource: BoundServer | BoundLoadBalancer) -> bool:
        if network_goes:
            return any(link.network.id == network_id for link in resource.private_net or ())
        return props.has(resource)

    servers = project.all("server")
    inside = [server for server in servers if is_inside(server)]
    marked = [server for server in inside if server.labels.get(naming.LABEL_STACK) == props.stack]
    known: list[BoundNetwork | BoundServer] = [network] if network and network_goes else []
    uids = (resource.labels.get(naming.LABEL_UID) for resource in known + marked)
    # Read the cluster's UID from labels, because the `ClusterIdentity` resource that normally
    # provides it does not run in a destroy. Store it for `CloudCleanup` too.
    if uid := next(filter(None, uids), None):
        project.uid = uid
        Handovers.of(props).record_uid(uid)
    nodes = [server for server in inside if props.is_own(server, is_marked=bool(marked))]
    foreign: list[HetznerObject] = [("server", server) for server in inside if server not in nodes]
    others = [server for server in servers if not project.owns(server)]
    balancers = project.all("load balancer")
    foreign += [
        ("load balancer", balancer)
        for balancer in balancers
        # Ignore load balancers of Services: `CloudCleanup` deletes them before the subnets.
        if is_inside(balancer)
        and not project.owns(balancer)
        and props.owner_of(balancer, others) is Owner.FOREIGN
    ]
    foreign = [resource for resource in foreign if not stack.will_leave(*resource)]
    neighbors = _destroyed_neighbors(props, stack)
    foreign = [
        resource
        for resource in foreign
        if not any(_is_cleaned_up(resource, neighbor, servers) for neighbor in neighbors)
    ]
    reasons = props.in_the_way(foreign)
    # Include servers in no network: they are being created, or their creation failed.
    nodes += [
        server
        for server in servers
        if not server.private_net and props.is_own(server, is_marked=True)
    ]
    if network is None:
        reasons += _stranded_servers(nodes)
    resources: list[HetznerObject] = [("server", server) for server in nodes]
    if network_goes:
        resources.append(("network", network))
    resources += [
        (kind, resource)
        for kind, resource in project.own(*_LABELLED)
        if resource.labels.get(naming.LABEL_POOL) in (None, *props.pools)
    ]
    names, command = protection(resources)
    if names:
        reasons.append(
            f"{names}: protected against deletion. To allow the deletion, disable the protection "
            f"(`{command}`)"
        )
    if props.delete_volumes:
        # Protected volumes are kept, so they block nothing.
        resources += [
            ("volume", volume) for volume in project.volumes(network_id) if not is_protected(volume)
        ]
    to_delete = {server.id for server in (*inside, *nodes)}
    staying = [
        server
        for server in servers
        if not (server.id in to_delete or stack.will_leave("server", server))
    ]
    reasons += _ambiguous_balancers(props, balancers, staying)
    return reasons + used_by_others(resources, staying)


def _ambiguous_balancers(
    props: ClusterNetwork, balancers: Sequence[BoundLoadBalancer], staying: Sequence[BoundServer]
) -> list[str]:
    """
    Return an error message for each load balancer that may be another tool's.

    `CloudCleanup` cannot decide this: by then, the cluster's own have lost their targets too.
    """
    return [
        f"load balancer {balancer.name} has no server as its target, so it may belong to another "
        f"cluster in the network. If it does, detach it (`hcloud load-balancer detach-from-network "
        f"{balancer.id} --network {props.network_id}`). Otherwise delete it (`hcloud load-balancer "
        f"delete {balancer.id}`)"
        for balancer in balancers
        if props.owner_of(balancer, staying) is Owner.UNSURE
        # `CloudCleanup` only detaches a protected one.
        and not is_protected(balancer)
        and not is_test_balancer(balancer, props.cluster_name, props.network_id)
    ]


def _destroyed_neighbors(props: DestroyGuardProps, stack: StackObjects) -> list[ClusterNetwork]:
    """Return the other clusters in the network that the run also destroys."""
    return [
        replace(props, cluster_name=cleanup.cluster_name, subnets=cleanup.subnets)
        for cleanup in stack.cleanups
        if cleanup.network_id == props.network_id and cleanup.cluster_name != props.cluster_name
        # The exported state has a secret only as ciphertext.
        if cleanup.subnets
    ]


def _is_cleaned_up(
    resource: HetznerObject, cluster: ClusterNetwork, servers: Sequence[BoundServer]
) -> bool:
    """Return whether a cluster's `CloudCleanup` takes the object out of the network."""
    kind, hetzner_object = resource
    if kind == "load balancer":
        others = [one for one in servers if not belongs(one.labels, cluster.cluster_name, None)]
        return cluster.owner_of(hetzner_object, others) is not Owner.FOREIGN
    labels = hetzner_object.labels
    return belongs(labels, cluster.cluster_name, None) and naming.NODE_GROUP_LABEL in labels


def _stranded_servers(nodes: Sequence[BoundServer]) -> list[str]:
    """Return an error message for autoscaled servers, which a destroy finds by their network."""
    names = [
        node.name
        for node in nodes
        if naming.NODE_GROUP_LABEL in node.labels and node.status == BoundServer.STATUS_RUNNING
    ]
    if not names:
        return []
    return [
        "Hetzner no longer has the cluster's network, so the autoscaled servers would be kept and "
        f"billed. Delete them (`hcloud server delete {' '.join(names)}`)"
    ]


def is_whole_cluster_missing(project: Project, props: DestroyGuardProps) -> bool:
    """
    Return whether the Hetzner project contains none of the cluster's objects.

    In that case, the API token may belong to the wrong project. A destroy with such a token would
    remove all resources from the Pulumi state without deleting anything at Hetzner.
    """
    return project.network(int(props.network_id)) is None and not project.own("server", *_LABELLED)


def _lost_passphrase(project: Project, props: DestroyGuardProps, state: StackState) -> list[str]:
    """Report now what `Passphrase` would refuse only after the program's resources are gone."""
    passphrase = state.sibling(props.urn, PassphraseRecord)
    if passphrase is None or passphrase.urn not in state.scope.urns:
        return []
    volumes = project.volumes(int(props.network_id))
    kept = kept_volumes(volumes, delete_volumes=props.delete_volumes)
    inherited = inherited_volumes(project, volumes)
    refusal = passphrase_refusal([*kept, *inherited], props.cluster_name, state)
    if refusal and kept:
        refusal += deletion_advice(kept, state, props.urn, props.run)
    return [refusal] if refusal else []


def destroy_refusal(
    props: DestroyGuardProps,
    state: StackState,
    *,
    is_forecast: bool = False,
    will_refresh: bool = False,
) -> str | None:
    """Return an error message if anything would block the destroy, or Hetzner is unreachable."""
    project = Project.of(props.run, props.cluster_name)
    delete_volumes = deletes_volumes(state, props.urn, default=props.delete_volumes)
    props = replace(props, delete_volumes=delete_volumes)
    try:
        reasons = obstacles(project, props, is_forecast=is_forecast)
        reasons += _lost_passphrase(project, props, state)
        if not will_refresh:
            reasons += missing_objects(project.client, state, [props.urn or ""])
        # Also before a refresh, which would remove the resources from the state.
        is_cluster_missing = not props.is_gone and is_whole_cluster_missing(project, props)
    except OxideError as error:
        return (
            f"Nothing was deleted, because a request failed: {error}. Check the connection and "
            f"the token ({props.run.account.token_setting}), then run the same command again. "
            f"{_NEW_TOKEN}"
        )
    if is_cluster_missing:
        return (
            f"Hetzner lists no resources of the cluster {props.cluster_name}, so the token may "
            "belong to a different project. Nothing was deleted. Check "
            f"{props.run.account.token_setting}. {_NEW_TOKEN}. If the whole cluster was deleted by "
            f"hand, run `pulumi refresh --exclude '{naming.KUBERNETES_OBJECTS}'`, then the same "
            "command with --refresh=false"
        )
    if not reasons:
        return None
    # Put the reasons first, because terminals may cut off the end.
    end = (
        "Nothing was deleted, because the destroy would have failed halfway or lost data. Fix the "
        "problems above, then run the same command again"
    )
    return "\n  ".join([*reasons, end])


@dataclass
class OwnObjects:
    """The program's Kubernetes objects that a destroy handles before it reaches a guard."""

    were_absent: bool = False
    """Whether the destroy began without any. False if unknown, as in an update."""


def with_state_advice(refusal: str, state: StackState, props: DestroyGuardProps) -> str:
    """Add the way back for a program's Kubernetes objects, which Pulumi may have dropped."""
    guard_urn = props.urn or ""
    types = {resource.type for resource in state.unguarded_by(guard_urn)}
    has_no_provider = bool(state.resources) and naming.KUBERNETES_PROVIDER not in types
    if has_no_provider or props.run.shared(OwnObjects, guard_urn).were_absent:
        return refusal
    return (
        f"{refusal}\n  Only if Pulumi lists your Kubernetes objects as deleted, although the "
        "cluster still has them, follow docs/troubleshooting.md#adopting-existing-objects"
    )
