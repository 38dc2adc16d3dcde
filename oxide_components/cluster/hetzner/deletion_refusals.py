"""
Finds Hetzner resources that cannot be deleted, because they have delete protection or are in use by
servers that remain.

These checks run before anything is deleted. Without them, Pulumi would delete the servers first,
and only then fail on a primary IP, firewall or other resource that Hetzner refuses to delete.
"""

import shlex
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import HetznerObject, Kind, noun
from oxide_components.common.facts import naming

from .project import Project

_FREE: Final[dict[Kind, str]] = {
    "primary IP": (
        "power off {server}, unassign the IP (`hcloud primary-ip unassign {thing}`), and give the "
        "server a different IP address"
    ),
    "placement group": (
        "remove the server from the group (`hcloud server remove-from-placement-group {server}`)"
    ),
    "volume": "detach the volume (`hcloud volume detach {thing}`)",
    "firewall": (
        "without a firewall, all ports of that server would be open. Give the server its own "
        "firewall, then detach the cluster's firewall (`hcloud firewall remove-from-resource "
        "{thing} --type {through}`)"
    ),
}


def is_protected(resource: Any) -> bool:
    """Return whether a resource has delete protection. Firewalls and placement groups never do."""
    return bool((getattr(resource, "protection", None) or {}).get("delete"))


def protection(resources: Iterable[HetznerObject]) -> tuple[str, str]:
    """
    Return two strings for an error message: the names of those `resources` that have delete
    protection, and the `hcloud` command that disables it.

    Both strings are empty if no resource is protected.
    """
    protected = [(kind, resource) for kind, resource in resources if is_protected(resource)]
    names = (
        resource.name if kind == "server" else f"{kind} {resource.name}"
        for kind, resource in protected
    )
    commands = (
        f"hcloud {noun(kind)} disable-protection {shlex.quote(resource.name)} delete"
        # Hetzner requires a server's delete and rebuild protection to change together.
        + (" rebuild" if kind == "server" else "")
        for kind, resource in protected
    )
    return ", ".join(names), " && ".join(commands)


def protection_refusal(
    servers: Iterable[BoundServer], others: Iterable[HetznerObject] = ()
) -> str | None:
    """Return an error message if a server or one of `others` has delete protection, else None."""
    resources: list[HetznerObject] = [("server", server) for server in servers]
    names, command = protection(sorted([*resources, *others], key=lambda pair: str(pair[1].name)))
    if not names:
        return None
    return (
        f"{names} cannot be removed: protected against deletion at Hetzner. Nothing was changed. "
        f"To continue, disable the protection (`{command}`), then run Pulumi again. To cancel the "
        "removal instead, revert your change."
    )


def deletion_refusal(
    project: Project,
    nodes: Collection[str],
    *,
    pools: Collection[str] = (),
    load_balancer: bool = False,
) -> str | None:
    """
    Return an error message if Hetzner resources of the given nodes or autoscaled `pools` cannot be
    deleted, because they are protected or still in use. Otherwise return None.

    The check covers their servers, primary IPs and placement groups, and the API load balancer if
    `load_balancer` is true.
    """

    def is_of_nodes(resource: Any) -> bool:
        return naming.node_name(resource.name, resource.labels) in nodes

    def is_of_pools(server: BoundServer) -> bool:
        labels = server.labels
        return naming.NODE_GROUP_LABEL in labels and labels.get(naming.LABEL_POOL) in pools

    all_servers = project.all("server")
    servers = project.own_among(all_servers, nodes)
    to_delete = {
        server.id: server for server in servers if is_of_nodes(server) or is_of_pools(server)
    }
    staying = {server.id for server in servers} - to_delete.keys()
    others = project.own("load balancer") if load_balancer else []
    others += [ip for ip in project.own("primary IP") if is_of_nodes(ip[1])]
    for kind, group in project.own("placement group"):
        members = {*(group.servers or ())}
        # A placement group is deleted with its last server.
        if members & to_delete.keys() and not members & staying:
            others.append((kind, group))
    if refusal := protection_refusal(to_delete.values(), others):
        return refusal
    remaining = [server for server in all_servers if server.id not in to_delete]
    if used := used_by_others(others, remaining):
        head = f"{', '.join(sorted(nodes))} cannot be removed yet. Nothing was changed:"
        return "\n  ".join([head, *used])
    return None


def used_by_others(resources: Sequence[HetznerObject], staying: Iterable[Any]) -> list[str]:
    """
    Return an error message with a fix for each use of `resources` by one of the `staying` servers.

    Take `staying` from the listing that decided which servers go. A later listing can contain a
    server that the cluster autoscaler has just created, which would count as foreign.
    """
    names = {server.id: str(server.name) for server in staying}
    uses = [
        (kind, resource, user, through)
        for kind, resource in resources
        if kind in _FREE
        for user, through in _users(kind, resource).items()
    ]
    return [
        f"{kind} {resource.name}: still in use by {names[user]}, which is not being deleted; "
        + _FREE[kind].format(
            thing=shlex.quote(resource.name),
            server=names[user],
            through=through or f"server --server {names[user]}",
        )
        for kind, resource, user, through in uses
        if user in names
    ]


def _users(kind: Kind, resource: Any) -> dict[int, str]:
    """
    Return a dict whose keys are the IDs of the servers that use a volume, primary IP, placement
    group or firewall.

    The values are normally empty strings. If a firewall applies to a server through a label
    selector, the value holds the arguments that identify this selector to
    `hcloud firewall remove-from-resource`.
    """
    if kind == "primary IP":
        return {resource.assignee_id: ""} if resource.assignee_id else {}
    if kind == "placement group":
        return dict.fromkeys(resource.servers or (), "")
    if kind == "volume":
        return {resource.server.id: ""} if resource.server else {}
    users = {}
    for target in resource.applied_to or ():
        if target.server:
            users[target.server.id] = ""
        for applied in target.applied_to_resources or ():
            selector = shlex.quote(target.label_selector.selector)
            users[applied.server.id] = f"label_selector --label-selector {selector}"
    return users
