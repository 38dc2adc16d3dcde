"""
What Hetzner would refuse to delete, and what others would lose by a deletion.

It is looked for before the first deletion, because Pulumi's order leaves the rest for later: the servers would be gone by then.
"""

import shlex
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

from oxide_components.facts import naming

from .api import Kind, Thing, noun
from .project import Project

_FREE: Final[dict[Kind, str]] = {
    "primary IP": "switch that server off and give it a different address (`hcloud primary-ip unassign {thing}`)",
    "placement group": "take it out (`hcloud server remove-from-placement-group {server}`)",
    "volume": "take it out (`hcloud volume detach {thing}`)",
    "firewall": "without it all its ports are open. Give it a firewall of its own, then take it out "
    "(`hcloud firewall remove-from-resource {thing} --type {through}`)",
}


def is_protected(thing: Any) -> bool:
    """Whether somebody has protected an object against deletion. Firewalls and placement groups know no protection."""
    return bool((getattr(thing, "protection", None) or {}).get("delete"))


def protection(things: Iterable[Thing]) -> tuple[str, str]:
    """The names of those that are protected, and the command that lifts the protection; empty texts if none is."""
    found = [(kind, one) for kind, one in things if is_protected(one)]
    names = (one.name if kind == "server" else f"{kind} {one.name}" for kind, one in found)
    commands = (
        f"hcloud {noun(kind)} disable-protection {shlex.quote(one.name)} delete"
        # Hetzner takes both kinds of a server's protection together only.
        + (" rebuild" if kind == "server" else "")
        for kind, one in found
    )
    return ", ".join(names), " && ".join(commands)


def protection_refusal(servers: Iterable[Any], others: Iterable[Thing] = ()) -> str | None:
    """Why the nodes on these servers cannot leave: a server is protected, or one of the `others` that go with them."""
    things: list[Thing] = [("server", one) for one in servers]
    names, command = protection(sorted([*things, *others], key=lambda thing: str(thing[1].name)))
    if not names:
        return None
    return (
        f"{names} cannot leave: protected against deletion at Hetzner. Nothing was touched. If the protection may go, "
        f"lift it (`{command}`), then run Pulumi again. If it has to stay, set the old value back."
    )


def deletion_refusal(
    project: Project,
    nodes: Collection[str],
    *,
    pools: Collection[str] = (),
    load_balancer: bool = False,
) -> str | None:
    """Why the servers of these nodes and autoscaled pools cannot be deleted, or what goes with them, or the API's load balancer."""

    def is_of_nodes(thing: Any) -> bool:
        return naming.node_name(thing.name, thing.labels) in nodes

    def is_of_pools(server: Any) -> bool:
        labels = server.labels
        return naming.NODE_GROUP_LABEL in labels and labels.get(naming.LABEL_POOL) in pools

    servers = project.servers(nodes)
    going = {one.id: one for one in servers if is_of_nodes(one) or is_of_pools(one)}
    staying = {one.id for one in servers} - going.keys()
    others = project.own("load balancer") if load_balancer else []
    others += [thing for thing in project.own("primary IP") if is_of_nodes(thing[1])]
    for kind, group in project.own("placement group"):
        members = {*(group.servers or ())}
        # A group goes with the last of its nodes.
        if members & going.keys() and not members & staying:
            others.append((kind, group))
    if refusal := protection_refusal(going.values(), others):
        return refusal
    if used := used_by_others(project, others, going):
        head = f"{', '.join(sorted(nodes))} cannot leave yet. Nothing was touched:"
        return "\n  ".join([head, *used])
    return None


def used_by_others(project: Project, things: Sequence[Thing], going: Collection[int]) -> list[str]:
    """What to do about servers that use what is deleted, and whose ids are not among the `going`."""
    uses = [
        (kind, one, user, through)
        for kind, one in things
        if kind in _FREE
        for user, through in _users(kind, one).items()
        if user not in going
    ]
    names = {one.id: str(one.name) for one in project.all("server")} if uses else {}
    return [
        f"{kind} {one.name}: {names[user]} uses it and stays; "
        + _FREE[kind].format(
            thing=shlex.quote(one.name),
            server=names[user],
            through=through or f"server --server {names[user]}",
        )
        for kind, one, user, through in uses
        if user in names
    ]


def _users(kind: Kind, thing: Any) -> dict[int, str]:
    """Ids of the servers that use it; with the selector, if a firewall reaches them through one."""
    if kind == "primary IP":
        return {thing.assignee_id: ""} if thing.assignee_id else {}
    if kind == "placement group":
        return dict.fromkeys(thing.servers or (), "")
    if kind == "volume":
        return {thing.server.id: ""} if thing.server else {}
    found = {}
    for target in thing.applied_to or ():
        if target.server:
            found[target.server.id] = ""
        for one in target.applied_to_resources or ():
            selector = shlex.quote(target.label_selector.selector)
            found[one.server.id] = f"label_selector --label-selector {selector}"
    return found
