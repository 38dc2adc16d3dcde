"""Free the Hetzner quota that removed nodes hold, if a new server may need it."""

from collections.abc import Collection
from contextlib import suppress
from typing import Any

from oxide_components.cluster.hetzner.project import REMOVAL_TIMEOUT, Project, remove_server
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.common.facts.naming import LABEL_UID, ROLE_CONTROL_PLANE, node_name
from oxide_components.common.process.progress import log_info, stop_if_interrupted
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.hetzner.address_swap import remove_primary_ip
lazy from oxide_components.cluster.hetzner.deletion_refusals import is_protected


def make_room(news: RosterProps, left: Collection[str], staying: Collection[str]) -> None:
    """
    Delete the servers and primary IPs of removed nodes now, if a `staying` node has no server.

    Pulumi would delete them only at the end of the run, after creating the missing server. That
    creation fails if the Hetzner project is at one of its limits.
    """
    project = news.project(REMOVAL_TIMEOUT)
    if not {*staying} - project.with_server(staying):
        return
    for server in _spare_servers(project, left):
        stop_if_interrupted(f"deleting {server.name}")
        remove_server(server)
    for address in _spare_addresses(project, news, left):
        stop_if_interrupted(f"deleting {address.name}")
        remove_primary_ip(address)
        log_info(
            news.urn,
            f"deleted the primary IP {address.name} to free quota. If this update fails and you "
            "add its node again, run `pulumi up --refresh`",
        )


def needs_room(olds: RosterProps, news: RosterProps) -> bool:
    """Return whether nodes that an earlier run removed hold quota that a new server may need."""
    left = {node.name for node in olds.leaving or ()} - news.names
    if left and news.run.is_update:
        with suppress(OxideError):
            project = olds.project()
            spare = _spare_servers(project, left) or _spare_addresses(project, news, left)
            return bool(spare and news.names - project.with_server(news.names))
    return False


def _spare_servers(project: Project, left: Collection[str]) -> list[Any]:
    servers = project.by_node().items() if left else ()
    return [
        server for name, server in servers if name in left and server.status == server.STATUS_OFF
    ]


def _spare_addresses(project: Project, news: RosterProps, left: Collection[str]) -> list[Any]:
    """
    Return the unassigned primary IPs that Oxide created for control planes that are not desired.

    A run that failed before it created the `Roster` has left no record of its nodes. Their IPs are
    recognized by the cluster's unique ID.
    """
    if not any(node.role == ROLE_CONTROL_PLANE for node in news.planned):
        # The IPs belong to another stack or component.
        return []
    return [
        address
        for _, address in project.own("primary IP")
        if (node := node_name("", address.labels)) not in news.names
        and (node in left or (project.uid and address.labels.get(LABEL_UID) == project.uid))
        and address.name == f"{node}-ipv4"
        and not (address.assignee_id or is_protected(address))
    ]
