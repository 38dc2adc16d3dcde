"""
The primary IPs of a server that gets a different IPv4 address.

The new IP is created before the old one is deleted, because Hetzner often hands out the address
that was released last. Until the swap ends, the IPs have the cluster's labels and the names
`NODE-ipv4-new` and `NODE-ipv4-old-ID`, by which later commands find them.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from hcloud import APIException
from hcloud.primary_ips import BoundPrimaryIP
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import explained, unless_gone
from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.common.facts.naming import LABEL_CLUSTER, node_name
from oxide_components.errors import OxideError

from .deletion_refusals import is_protected
from .ownership import with_uid_label
from .project import Project

_NAME: Final = re.compile(r"(?P<node>.+)-ipv4-(?:(?P<new>new)|old(?:-\d+)+)")


@dataclass(frozen=True)
class Swapped:
    """A primary IP of an unfinished swap."""

    node: str
    address: BoundPrimaryIP
    is_new: bool


def unfinished_swaps(project: Project) -> list[Swapped]:
    named = ((address, _NAME.fullmatch(address.name)) for _, address in project.own("primary IP"))
    return [Swapped(name["node"], address, bool(name["new"])) for address, name in named if name]


@dataclass(frozen=True)
class AddressSwap:
    """The steps of one node's swap, in their order. Each of them can be repeated."""

    project: Project
    node: str
    is_control_plane: bool

    def addresses(self) -> list[Swapped]:
        return [swap for swap in unfinished_swaps(self.project) if swap.node == self.node]

    def new(self) -> BoundPrimaryIP | None:
        return next((swap.address for swap in self.addresses() if swap.is_new), None)

    def is_own(self, address: BoundPrimaryIP) -> bool:
        """Return whether the IP came with the node, as opposed to one that a user has assigned."""
        if self.project.owns(address) and _NAME.fullmatch(address.name):
            return True
        if not self.is_control_plane:
            return bool(address.auto_delete and not (address.labels or is_protected(address)))
        is_labelled = self.project.owns(address) and node_name("", address.labels) == self.node
        return is_labelled or address.name == self._name

    def reserve(self, server: BoundServer, labels: Mapping[str, str]) -> BoundPrimaryIP:
        """Return the new IP, and create it unless an earlier run has."""
        if reserved := self.new():
            return reserved
        with explained(f"a new primary IP for {self.node}"):
            try:
                return self.project.client.primary_ips.create(
                    type="ipv4",
                    name=f"{self._name}-new",
                    location=server.location,
                    auto_delete=not self.is_control_plane,
                    labels=with_uid_label(
                        {**labels, LABEL_CLUSTER: self.project.cluster}, self.project.uid
                    ),
                ).primary_ip
            except APIException as error:
                if error.code == "resource_limit_exceeded":
                    raise OxideError(
                        f"{self.node} was not changed, because the Hetzner project has reached its "
                        "limit of primary IPs. The new IP must exist before the old one is deleted, "
                        "or Hetzner may hand out the same address again. Request a higher limit in "
                        "the Hetzner Console, or delete a primary IP that you do not need"
                    ) from None
                # The client repeats a request whose response was lost.
                if reserved := self.new():
                    return reserved
                raise

    def cancel(self, server: BoundServer) -> None:
        """Delete the new IP if the server still has its old one."""
        if (new := self.new()) and not new.assignee_id and server.public_net.primary_ipv4:
            remove_primary_ip(new)

    def exchange(self, server: BoundServer) -> None:
        """Assign the new IP to a server that is off. If Hetzner refuses, it keeps its old IP."""
        if (new := self.new()) is None:
            raise OxideError(f"the primary IP {self._name}-new no longer exists")
        if new.assignee_id == server.id:
            return
        with explained(f"the IP address of {self.node} cannot be changed"):
            old = server.public_net.primary_ipv4 or self._unassigned_old()
            before = {"name": old.name, "labels": old.labels} if old else {}
            try:
                if old and old.assignee_id:
                    self._unassign(old, new.labels)
                new.assign(server.id, "server").wait_until_finished()
            except ERRORS as error:
                # The client repeats a request whose response was lost, and Hetzner refuses that.
                if self._assignee_id(new) == server.id:
                    return
                if old:
                    self._restore(old, server, before)
                if getattr(error, "code", None) == "server_is_load_balancer_target":
                    raise OxideError(
                        f"the IP address of {self.node} cannot be changed while a load balancer "
                        "uses it as a target. Remove that target (`hcloud load-balancer "
                        "remove-target`), or let the load balancer use private IP addresses"
                    ) from None
                raise

    def _unassigned_old(self) -> BoundPrimaryIP | None:
        """Return the IP that an interrupted run has taken from the server."""
        olds = [swap.address for swap in self.addresses() if not swap.is_new]
        free = [address for address in olds if not address.assignee_id]
        return max(free, key=lambda address: address.id, default=None)

    def _unassign(self, old: BoundPrimaryIP, labels: dict[str, str]) -> None:
        if self.is_own(old):
            old.update(name=f"{self._name}-old-{old.id}", labels=labels | old.labels)
        old.unassign().wait_until_finished()

    def _restore(self, old: BoundPrimaryIP, server: BoundServer, before: dict[str, Any]) -> None:
        # The first refusal is the error to report.
        with suppress(*ERRORS):
            if not self._assignee_id(old):
                old.assign(server.id, "server").wait_until_finished()
            old.update(**before)

    def _assignee_id(self, address: BoundPrimaryIP) -> int | None:
        assignee_id: int | None = self.project.client.primary_ips.get_by_id(address.id).assignee_id
        return assignee_id

    def release(self, *, keep: bool) -> list[str]:
        """Delete the old IPs, and return the addresses of those that are left to the user."""
        kept = []
        ours = new.labels if (new := self.new()) else {}
        for old in (swap.address for swap in self.addresses() if not swap.is_new):
            if keep or old.assignee_id or is_protected(old):
                with explained(f"primary IP {old.name}"):
                    old.update(labels={k: v for k, v in old.labels.items() if k not in ours})
                kept.append(old.ip)
            else:
                remove_primary_ip(old)
        return kept

    def end(self) -> None:
        """Give the new IP its final name. A worker's IP is part of its server, without labels."""
        if new := self.new():
            with explained(f"primary IP {new.name}"):
                if self.is_control_plane:
                    new.update(name=self._name)
                else:
                    new.update(name=f"{self._name}-{new.id}", labels={})

    @property
    def _name(self) -> str:
        return f"{self.node}-ipv4"


def remove_primary_ip(address: BoundPrimaryIP) -> None:
    with explained(f"primary IP {address.name} cannot be deleted"), unless_gone():
        address.delete()
