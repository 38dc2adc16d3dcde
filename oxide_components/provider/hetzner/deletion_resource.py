"""
The `Deletion` resource, which deletes a server or placement group in place of the hcloud provider.
The provider's own deletion fails if the object is already gone.

Each server and each placement group has its own `Deletion`, which is created first and is set as
the object's `deleted_with` option. If a run deletes both the object and its `Deletion`, Pulumi only
removes the object from the state, and the `Deletion` deletes it at Hetzner. If a run deletes only
the object, as with `--replace` or `--target`, the hcloud provider deletes it.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import (
    KINDS,
    LOOKUP_TIMEOUT,
    SERVER,
    Kind,
    explained,
    noun,
    unless_gone,
)
from oxide_components.clients.hetzner.client import by_id
from oxide_components.cluster.hetzner.ownership import belongs, is_unlabelled
from oxide_components.cluster.hetzner.prerequisites import Prerequisites
from oxide_components.cluster.hetzner.project import REMOVAL_TIMEOUT, Project, wait_for_deletion
from oxide_components.cluster.hetzner.server_losses import warn_of_losses
from oxide_components.cluster.run_data.caches import HetznerCache
from oxide_components.cluster.run_data.deletion_blocks import require_removed
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import recreation_command
from oxide_components.common.process.progress import log_info, log_warning
from oxide_components.engine.command_line import engine_command
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties, is_known, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError, listed

SUFFIX = "-deletion"
"""
Appended to the Pulumi name of a server or placement group to form the name of its `Deletion`
resource.
"""

_AGAIN = ". Run the same command again"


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


class DeletionLifeCycle(LifeCycle[DeletionProps]):
    """Deletes the server or placement group when the `Deletion` resource is deleted."""

    def __init__(self) -> None:
        self._prerequisites = Prerequisites()

    def check(self, olds: DeletionProps | None, news: DeletionProps) -> Iterable[str]:
        if is_known(news.cluster_name) and is_known(news.name):
            Handovers.of(news).record_declared(news.kind, news.name)
            if is_known(news.uses_group):
                _note_group(news)
        if olds is None and news.kind == "server":
            self._warn_of_missing_prerequisites(news)
        if olds and olds.kind == "server" and _is_replaced_without_refresh(olds):
            with suppress(OxideError):
                if not candidates_for(
                    Project.of(olds.run, olds.cluster_name, LOOKUP_TIMEOUT), olds
                ):
                    log_warning(
                        news.urn,
                        f"{olds.name} has no server at Hetzner, so `--replace` will fail when it "
                        f"tries to delete the server. Run `{recreation_command(olds.name)}` "
                        "instead, which creates a new server",
                    )
        refusal = olds and olds.kind == "server" and takeover_refusal(olds, news)
        return [refusal] if refusal else []

    def _warn_of_missing_prerequisites(self, server: DeletionProps) -> None:
        if not is_known(server.uses_subnet):
            return
        missing = self._prerequisites.newly_missing(
            server.run.account, server.uses_subnet, used_objects(server)
        )
        if missing:
            log_warning(
                server.urn,
                f"Hetzner no longer has {listed(missing)}, which new servers need. Run "
                "`pulumi up --refresh` in the cluster's stack",
            )

    def read(self, props: DeletionProps) -> DeletionProps:
        """Record whether the whole cluster is gone, which `delete` never assumes by itself."""
        if props.kind != "server":
            return props
        cache = HetznerCache.of(props)
        with cache.lock:
            if cache.is_cluster_missing is None:
                cache.is_cluster_missing = False
                # A refresh must succeed even if Hetzner is unreachable.
                with suppress(OxideError):
                    project = Project.for_preview(props.run, props.cluster_name)
                    cache.is_cluster_missing = lacks_cluster(project, props)
        return replace(props, is_gone=cache.is_cluster_missing or None)

    def delete(self, props: DeletionProps) -> None:
        """Delete the server or placement group. It is not an error if it is already gone."""
        if is_declared(props, props.name):
            # The program still declares the object, so keep it. Only the `Deletion` resource was
            # renamed or replaced.
            return
        _note_group(props)
        if props.is_retained:
            log_info(props.urn, f"{props.kind} {props.name} is kept, because of retain_on_delete")
            return
        project = Project.of(props.run, props.cluster_name, REMOVAL_TIMEOUT)
        with _advised(props, _AGAIN):
            resource = find_object(project, props)
            is_cluster_missing = not (resource or props.is_gone) and lacks_cluster(project, props)
        with _advised(props):
            if is_cluster_missing:
                raise OxideError(missing_cluster_refusal(props))
            if resource and props.kind == "server":
                # A pool with `join` that the program has dropped has no `Roster` in this run.
                role = props.labels.get(naming.LABEL_ROLE)
                require_removed(
                    props.run, props.name, needs_roster=role == naming.ROLE_CONTROL_PLANE
                )
        with _advised(props, _AGAIN):
            if resource and not is_in_use(project, props, resource):
                delete_object(props, resource)


class Deletion(Resource[DeletionProps], life_cycle=DeletionLifeCycle, keeps_dependencies=("uses",)):
    """Deletes the server or placement group whose `deleted_with` option refers to this resource."""


@contextmanager
def _advised(props: DeletionProps, fix: str = "") -> Iterator[None]:
    """Add the way back to an error: Pulumi has already removed the object from the state."""
    try:
        yield
    except OxideError as error:
        raise OxideError(
            f"{error}{fix}. To keep {props.name} instead, revert the change that removed it and "
            "run `oxide recover`"
        ) from None


def is_declared(props: DeletionProps, name: str) -> bool:
    """Return whether the program is known to have the object. In a destroy, it never is."""
    declared = Handovers.of(props).declared()
    return declared is not None and (props.kind, name) in declared


def lacks_cluster(project: Project, props: DeletionProps) -> bool:
    """Return whether the project has no object of a server's cluster, as with a foreign token."""
    if props.kind != "server" or project.network(_network_id(props)):
        return False
    resources = (resource for kind in KINDS.values() for resource in project.all(kind))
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


def _note_group(server: DeletionProps) -> None:
    for name, id_ in (server.uses_group or {}).items():
        Handovers.of(server).record_id("placement group", name, id_)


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


def _is_replaced_without_refresh(props: DeletionProps) -> bool:
    command = engine_command()
    server_urn = (props.urn or "").replace(Deletion.type_token, SERVER).removesuffix(SUFFIX)
    return command.replaces(server_urn) and not command.refreshes
