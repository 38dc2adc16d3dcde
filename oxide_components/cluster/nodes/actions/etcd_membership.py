"""Remove a control plane from etcd before its server is deleted or rebuilt."""

import time
from collections.abc import Sequence
from dataclasses import dataclass

from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.nodes.inputs import NodeInputs
from oxide_components.cluster.nodes.polling import wait_for
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.process.progress import log_warning, stop_if_interrupted

ETCD_TIMEOUT = 120.0
"""Seconds to retry a member's removal, which etcd rejects while another member is unhealthy."""

JOIN_TIMEOUT = 180.0
"""Seconds after which an etcd member that has never started counts as the previous server's."""


@dataclass(frozen=True)
class Membership:
    """The etcd member of one control plane, reached through the control planes that stay."""

    talosctl: Talosctl
    node: Endpoint
    staying: Sequence[Endpoint]
    urn: str | None

    def member(self) -> etcd.Member | None:
        return etcd.member_of(etcd.members_of_any(self.talosctl, self.staying), self.node)

    def is_healthy(self) -> bool:
        """Return whether the node's etcd member is running and voting."""
        name = self.node.name
        address = self.node.private_address
        via = self.staying[0].address
        me = Endpoint(name=name, private_address=address, public_address=via)
        return not etcd.unhealthy_reasons(self.talosctl, [me])

    def end(self, *, by_itself: bool) -> None:
        """Remove the member. `by_itself` first tries `etcd leave`, which hands over leadership."""
        name = self.node.name

        def reason() -> str | None:
            nonlocal by_itself
            if (member := self.member()) is None:
                return None
            if by_itself:
                by_itself = False
                machine = TalosNode(self.talosctl, name, self.node.private_address, self.staying)
                machine.run_once("etcd", "leave", timeout=60)
            else:
                etcd.remove_member(self.talosctl, self.staying[0], member)
            return f"{name} is still a member" if self.member() else None

        wait_for(f"etcd to remove {name}", self.urn, ETCD_TIMEOUT, reason)


def power_off(project: Project, name: str, membership: Membership | None) -> None:
    """Power off a node's server, so that it cannot rejoin, and remove its etcd member."""
    if membership:
        # Remove the member before the power-off: if it has rejoined, etcd may need its vote.
        membership.end(by_itself=False)
    stop_if_interrupted("powering it off")
    if project.power(name, on=False) and membership:
        # Check again: it may have rejoined as a learner before the power-off.
        membership.end(by_itself=False)


def clear_stale_member(talosctl: Talosctl, props: NodeInputs) -> None:
    """Remove the etcd member of a control plane's previous server, so that the new one can join."""
    name = props.node_name
    urn = props.urn
    me = next(endpoint for endpoint in props.control_planes if endpoint.name == name)
    others = [
        endpoint
        for endpoint in props.control_planes
        if endpoint.name not in (name, *props.skip_nodes)
    ]
    first_seen: dict[str, float] = {}

    def reason() -> str | None:
        if etcd.has_data(talosctl, me):
            return None
        # Ask this node too: in a new cluster, etcd may not run on the other control planes yet.
        member = etcd.member_of(etcd.members_of_any(talosctl, [*others, me]), me)
        # If the node has joined in the meantime, it has data now.
        if member is None or etcd.has_data(talosctl, me):
            return None
        now = time.monotonic()
        if not member.name and now < first_seen.setdefault(member.id, now) + JOIN_TIMEOUT:
            return "its etcd member has not started"
        if reasons := etcd.unhealthy_reasons(talosctl, others):
            return (
                "the etcd member of its previous server must be removed first, which needs "
                f"healthy etcd on the other control planes: {'; '.join(reasons)}"
            )
        log_warning(urn, f"{name}: removing the etcd member of its previous server")
        etcd.remove_member(talosctl, others[0], member)
        return None

    if others:
        fix = "Another member may hang as a learner: `oxide diagnose` shows the fix"
        wait_for(f"{name} to join etcd", urn, props.node_timeout, reason, fix=lambda: fix)
