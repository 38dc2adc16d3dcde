"""Finds the server or placement group of a `Deletion` resource at Hetzner, and deletes it."""

from collections.abc import Mapping, Sequence
from typing import Any

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import (
    KINDS,
    Kind,
    explained,
    noun,
    unless_gone,
)
from oxide_components.clients.hetzner.client import by_id
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts import naming
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.engine.properties import Properties, is_known, record
from oxide_components.errors import listed

from .ownership import belongs, is_unlabelled
from .project import Project, wait_for_deletion
from .server_losses import warn_of_losses


@record
class DeletionProps(Properties):
    """
    Describes the server or placement group to delete.

    It has no Hetzner ID, because the `Deletion` is created before the object itself.
    """

    cluster_name: str
    kind: Kind = "server"
    name: str
    """The Hetzner name with which the server or placement group is created."""
    labels: Mapping[str, str]
    """The Hetzner labels with which the server or placement group is created."""
    uses_subnet: str = ""
    uses_group: Mapping[str, str] | None = None
    """
    For a server: a mapping with one entry, from the name of its placement group to that group's ID.
    """
    uses_others: Sequence[Any] = ()
    """
    For a server: the IDs of its firewalls and its primary IP. Passing them makes this resource
    depend on them, so that Pulumi deletes them only after the server is gone.
    """
    is_composed: bool | None = None
    """
    Whether the server's `WorkerPool` was declared with the argument `control_plane` instead of
    `join`. It is stored so that a switch between the two arguments can be rejected.
    """
    is_retained: bool = False
    """Whether the server or placement group has the option `retain_on_delete`."""
    is_gone: bool | None = None
    """Output: whether the last refresh found none of the cluster's objects at Hetzner."""

    @property
    def id(self) -> str:
        return self.name


def is_declared(props: DeletionProps, name: str) -> bool:
    """Return whether the program is known to have the object. In a destroy, it never is."""
    declared = Handovers.of(props).declared()
    return declared is not None and (props.kind, name) in declared


def lacks_cluster(project: Project, props: DeletionProps) -> bool:
    """Return whether the project has no object of a server's cluster, as with a foreign token."""
    if props.kind != "server" or project.network(_network_id(props)):
        return False
    resources = (*project.all(kind) for kind in KINDS.values())
    return not any(
        belongs(resource.labels, props.cluster_name, _uid(props)) for resource in resources
    )


def missing_cluster_refusal(props: DeletionProps) -> str:
    return (
        f"server {props.name} was not deleted: Hetzner lists no resources of the cluster "
        f"{props.cluster_name}, so the token may belong to a different project. Check "
        f"{props.run.account.token_setting}, and run the same command again. If the whole cluster "
        f"was deleted by hand, first run `pulumi refresh --exclude '{naming.KUBERNETES_OBJECTS}'`"
    )


def is_in_use(project: Project, props: DeletionProps, resource: Any) -> bool:
    """Return whether a placement group still has servers, such as retained ones. If so, warn."""
    if props.kind == "server" or not resource.servers:
        return False
    servers = (server for server in project.all("server") if server.status != "deleting")
    if names := [server.name for server in servers if server.id in resource.servers]:
        log_warning(
            props.urn,
            f"placement group {resource.name} is kept, because it still contains {listed(names)}",
        )
    return bool(names)


def takeover_refusal(olds: DeletionProps, news: DeletionProps) -> str | None:
    """
    Return an error message if the change from `olds` to `news` would reuse an existing server for a
    different node, else None.

    That happens if a `WorkerPool` gets a new pool name, or switches between the arguments
    `control_plane` and `join`. Pulumi would keep the server, but Oxide would consider its node
    removed and wipe its disk.
    """
    fix = (
        "Revert the change. To move the workloads, add a WorkerPool with a different component "
        "name and pool name, then remove the old WorkerPool"
    )
    if olds.is_composed != news.is_composed:
        return f"the WorkerPool of {olds.name} cannot switch between control_plane and join. {fix}"
    if olds.cluster_name == news.cluster_name and is_known(news.name) and olds.name != news.name:
        return (
            f"{olds.name} cannot be renamed to {news.name}: a pool's name cannot be changed. "
            f"{fix}. To rename only the Pulumi component, use an alias, and set the argument "
            "`name` to the old pool name"
        )
    return None


def used_objects(server: DeletionProps) -> list[tuple[Kind, int]]:
    """Return a server's firewalls and placement group, unless they are yet to be created."""
    ids: list[tuple[Kind, Any]] = []
    if is_known(server.uses_group):
        ids += [("placement group", id_) for id_ in (server.uses_group or {}).values()]
    if is_known(server.uses_others) and server.uses_others and is_known(server.uses_others[0]):
        ids += [("firewall", id_) for id_ in server.uses_others[0]]
    return [(kind, int(id_)) for kind, id_ in ids if id_ and is_known(id_)]


def find_object(project: Project, props: DeletionProps) -> Any:
    """
    Return the server or placement group that `props` describes, or None if it is not found.

    Look it up by ID if the ID is known, and otherwise by its name and labels. A `Deletion` does not
    store the ID. Resources that depend on the object do, and they hand it over before this
    function is called.
    """
    recorded = Handovers.of(props).recorded_id(props.kind, props.name)
    client = project.client.servers if props.kind == "server" else project.client.placement_groups
    with explained(f"{props.kind} {props.name}"):
        if recorded and (resource := by_id(client, int(recorded))):
            return resource
    # Search by name and labels: if the creation failed or was interrupted, no ID was recorded.
    candidates = candidates_for(project, props)
    if not (candidates or recorded) and props.kind == "placement group":
        return _renamed_group(project, props)
    own = [candidate for candidate in candidates if _is_own(candidate, props)]
    if len(own) > 1:
        own = [candidate for candidate in own if candidate.name == props.name]
    if not candidates and recorded:
        log_info(props.urn, f"{props.kind} {props.name} was not found at Hetzner")
    for candidate in candidates:
        if candidate not in own:
            log_warning(
                props.urn,
                f"{props.kind} {candidate.name} is kept, because Oxide cannot verify that this stack "
                "created it. If it is not needed, run "
                f"`hcloud {noun(props.kind)} delete {candidate.id}`",
            )
    return own[0] if own else None


def _renamed_group(project: Project, props: DeletionProps) -> Any:
    """
    Find the placement group that `props` describes, in case a user has renamed it.

    This is the last resort when no group has the expected name and the group's ID is unknown. The
    ID is unknown if an earlier run has deleted the group's servers. A group matches if it has the
    expected labels, is empty and belongs to no other Pulumi resource. Return None unless exactly
    one group matches.
    """
    ids = Handovers.of(props).known_ids(props.kind)
    groups = [
        group
        for group in project.all(props.kind)
        if group.labels.items() >= props.labels.items()
        and not (group.servers or str(group.id) in ids or is_declared(props, group.name))
    ]
    return groups[0] if len(groups) == 1 and _uid(props) else None


def candidates_for(project: Project, props: DeletionProps) -> list[Any]:
    """
    Return the servers or placement groups that could be the object that `props` describes.

    A candidate is named `props.name` and does not belong to another cluster. A server that a user
    has renamed also matches, because its original name is derived from its labels.
    """
    return [
        resource
        for resource in project.all(props.kind)
        if naming.node_name(resource.name, resource.labels) == props.name
        # Hetzner still lists a server for some seconds after its deletion.
        and getattr(resource, "status", None) != "deleting"
        and (is_unlabelled(resource) or belongs(resource.labels, props.cluster_name, _uid(props)))
    ]


def _is_own(resource: Any, props: DeletionProps) -> bool:
    """
    Return whether this stack created a Hetzner object.

    A matching name is not enough: the creation may have failed because someone else's object has
    that name.
    """
    if resource.labels.items() >= props.labels.items():
        return True
    if props.kind != "server":
        # A placement group from an older release has no uid label.
        return not is_unlabelled(resource) and not resource.servers
    stack = props.labels[naming.LABEL_STACK]
    return resource.labels.get(naming.LABEL_STACK, stack) == stack and _is_attached(resource, props)


def _is_attached(server: BoundServer, props: DeletionProps) -> bool:
    return any(link.network.id == _network_id(props) for link in server.private_net or ())


def _network_id(props: DeletionProps) -> int:
    return int(props.uses_subnet.partition("-")[0])


def _uid(props: DeletionProps) -> str | None:
    return props.labels.get(naming.LABEL_UID)


def delete_object(props: DeletionProps, resource: Any) -> None:
    with explained(f"{props.kind} {props.name} cannot be deleted"), unless_gone():
        if props.kind == "server":
            warn_of_losses(props, [resource], props.urn, is_final=True)
            wait_for_deletion(resource.delete())
        else:
            resource.delete()
