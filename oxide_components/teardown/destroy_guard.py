"""What a `pulumi destroy` deletes first: it looks for all that would stop the destroy later, before anything is gone."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from hcloud.load_balancers import BoundLoadBalancer
from hcloud.servers import BoundServer

from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.progress import log_info
from oxide_components.engine.properties import record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.facts import naming
from oxide_components.hetzner.api import Kind, Thing
from oxide_components.hetzner.deletions import is_protected, protection, used_by_others
from oxide_components.hetzner.ownership import belongs
from oxide_components.hetzner.project import Project

from .cloud_cleanup import ClusterNetwork

_LABELLED: Final[tuple[Kind, ...]] = ("load balancer", "primary IP", "firewall", "placement group")
"""What else the stack has made, and its label tells."""


@record
class DestroyGuardProps(ClusterNetwork):
    """Where to look, and what is the stack's own."""

    pools: Sequence[str]
    """Names of the cluster's own pools. A separate pool cannot reuse one of these names."""
    stack: str
    """Label of the stack's servers."""
    own_network: bool = False
    """Whether the network goes with the cluster. Where an earlier release has recorded nothing, its label tells."""
    delete_volumes: bool = False
    """Whether volumes go, too."""
    is_gone: bool | None = None
    """Whether a refresh has found nothing of the cluster."""

    def is_own(self, server: BoundServer, *, is_marked: bool) -> bool:
        """Whether the stack or its autoscaler has created a server in the network. `is_marked`: servers there have the stack's label."""
        labels = server.labels
        return belongs(labels, self.cluster_name, self.run.cluster(self.cluster_name).uid) and (
            not is_marked
            or labels.get(naming.LABEL_STACK) == self.stack
            or labels.get(naming.LABEL_POOL) in self.pools
            or naming.NODE_GROUP_LABEL in labels
        )


def obstacles(project: Project, props: DestroyGuardProps) -> list[str]:
    """
    Everything at Hetzner that would stop a destroy after the nodes are gone, or take something from others, each with its fix.

    A label tells the stack's nodes from those of other stacks. Where no server has it, the cluster is half gone, and all pass.
    """
    cluster, network_id = props.cluster_name, int(props.network_id)
    network = project.network(network_id)
    network_goes = network is not None and (
        props.own_network or network.labels.get(naming.LABEL_CLUSTER) == cluster
    )

    def is_inside(thing: BoundServer | BoundLoadBalancer) -> bool:
        if network_goes:
            return any(link.network.id == network_id for link in thing.private_net or ())
        return props.has(thing)

    servers = project.all("server")
    inside = [one for one in servers if is_inside(one)]
    marked = [one for one in inside if one.labels.get(naming.LABEL_STACK) == props.stack]
    known = [network, *marked] if network_goes else marked
    uids = (one.labels.get(naming.LABEL_UID) for one in known)
    # A destroy does not check the identity. The cleanup after this guard needs the uid too.
    project.uid = props.run.cluster(cluster).uid = next(filter(None, uids), project.uid)
    nodes = [one for one in inside if props.is_own(one, is_marked=bool(marked))]
    foreign: list[Thing] = [("server", one) for one in inside if one not in nodes]
    others = {one.id for one in servers if not project.owns(one)}
    foreign += [
        ("load balancer", one)
        for one in project.all("load balancer")
        # Those of Services go before the subnets.
        if is_inside(one) and not project.owns(one) and not props.is_of_service(one, others)
    ]
    found = props.in_the_way(foreign)
    # Those that are being made, or whose creation failed half-way, are in no network.
    nodes += [one for one in servers if not one.private_net and props.is_own(one, is_marked=True)]
    things: list[Thing] = [("server", one) for one in nodes]
    if network_goes:
        things.append(("network", network))
    things += [
        (kind, one)
        for kind, one in project.own(*_LABELLED)
        if one.labels.get(naming.LABEL_POOL) in (None, *props.pools)
    ]
    names, command = protection(things)
    if names:
        found.append(
            f"{names}: protected against deletion. If the protection may go, lift it (`{command}`)"
        )
    if props.delete_volumes:
        # Protected ones are kept.
        things += [("volume", one) for one in project.volumes(network_id) if not is_protected(one)]
    return found + used_by_others(project, things, {one.id for one in (*inside, *nodes)})


def _is_unseen(project: Project, props: DestroyGuardProps) -> bool:
    """Whether every deletion would find nothing, which counts as success and empties the state."""
    return project.network(int(props.network_id)) is None and not project.own("server", *_LABELLED)


class DestroyGuardLifeCycle(LifeCycle[DestroyGuardProps]):
    """Asks Hetzner alone, and once, so that it lets a dead cluster go, a half-made one, and what an earlier destroy has left."""

    def diff(self, olds: DestroyGuardProps, news: DestroyGuardProps) -> bool:
        """Another place to look at is recorded."""
        return replace(olds, is_gone=None) != news

    def read(self, props: DestroyGuardProps) -> DestroyGuardProps:
        """Tell what a destroy would be refused for: its own preview asks the plugin for nothing."""
        # A refresh must succeed even if the cluster is down.
        with suppress(OxideError):
            project = Project.for_preview(props.run, props.cluster_name)
            for line in obstacles(project, props):
                log_info(props.urn, f"a destroy would be refused: {line}")
            return replace(props, is_gone=_is_unseen(project, props) or None)
        return props

    def delete(self, props: DestroyGuardProps) -> None:
        """Refuse if something stands in the way, or if Hetzner does not answer, without which nothing can be deleted either."""
        project = Project.of(props.run, props.cluster_name)
        try:
            found = obstacles(project, props)
            is_unseen = not props.is_gone and _is_unseen(project, props)
        except OxideError as error:
            raise OxideError(
                f"Hetzner does not answer, and nothing was deleted: {error}. Run `pulumi destroy` again"
            ) from None
        if is_unseen:
            raise OxideError(
                f"Hetzner shows nothing of the cluster {props.cluster_name}, so the token may "
                "belong to a different project. Nothing was deleted. Check "
                f"{props.run.account.token_setting}. If the whole cluster was deleted by hand, run "
                f"`pulumi refresh --exclude '{naming.KUBERNETES_OBJECTS}'`, then `pulumi destroy` again"
            )
        if found:
            # Terminals show the beginning alone.
            end = "Then run `pulumi destroy` again: nothing was deleted, because this would stop the destroy half-way"
            raise OxideError("\n  ".join([*found, end]))


class DestroyGuard(Resource[DestroyGuardProps], life_cycle=DestroyGuardLifeCycle):
    """Its deletion refuses a destroy that would end half-way. It has to depend on what the program declares last."""
