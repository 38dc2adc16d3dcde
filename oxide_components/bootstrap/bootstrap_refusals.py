"""
Checks that stop a run if recreating control planes would lose etcd's data or quorum.

The checks run in the preview, and again just before Pulumi deletes a server.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property

from hcloud.servers import BoundServer

from oxide_components.engine.progress import log_warning, wait_until
from oxide_components.engine.properties import flattened, is_known, record
from oxide_components.errors import OxideError
from oxide_components.facts.naming import LABEL_CLUSTER
from oxide_components.facts.nodes import Endpoint
from oxide_components.hetzner.ownership import by_node
from oxide_components.hetzner.project import Project, public_address
from oxide_components.talos import etcd
from oxide_components.talos.cluster_access import ClusterAccess
from oxide_components.talos.talosctl import Talosctl, TalosError, ask

from .old_cluster import running_refusal

ANSWER_TIMEOUT = 5.0
"""
Timeout in seconds for a request to Hetzner, and for a Talos API request to a control plane whose
server Hetzner does not list. A timeout is never taken as proof that a server was deleted.
"""

QUORUM_TIMEOUT = 30.0
"""Seconds to wait for the other etcd members to be healthy before replacing a control plane. This
allows for a leader election.
"""

_ALL_LOST = (
    "All control plane servers would be new, and etcd's data was on the old ones. Set "
    "backup.restoreFrom to an etcd snapshot, and `pulumi up` restores the cluster "
    "(docs/backups.md, 'All control planes are lost'). If there is no snapshot in any bucket or "
    "on any machine, the cluster's objects are lost and you have to create a new cluster."
)
_SILENT = (
    "The stack's state has no control plane servers, and Hetzner cannot be reached to check "
    "whether they still exist. Nothing was changed: run `pulumi up` again when Hetzner answers."
)

Seen = Mapping[str, BoundServer]
"""The cluster's Hetzner servers, by node name."""


@dataclass(frozen=True, kw_only=True)
class BootstrapNode(Endpoint):
    """A desired control plane, with its addresses and its server."""

    server_id: str = ""
    """ID of the node's server. Deleting that server deletes its copy of etcd's data."""

    def is_among(self, seen: Seen) -> bool:
        """Return whether Hetzner lists a server with this node's name and this server ID."""
        return self.name in seen and str(seen[self.name].id) == self.server_id


@dataclass(frozen=True, kw_only=True)
class Way:
    """The private and public IP addresses of a control plane."""

    private_address: str
    public_address: str


@record
class BootstrapProps(ClusterAccess):
    """The control planes to bootstrap, and the snapshot to restore, if any."""

    control_planes: Sequence[BootstrapNode] = ()
    server_of: Mapping[str, str] = flattened()
    """
    Server ID of each control plane, by node name. Each entry is sent to Pulumi as a separate
    property. When Pulumi is about to replace a server, only that entry is unknown, which tells
    `diff` which server it is.
    """
    way_to: Mapping[str, Way] = flattened()
    """
    IP addresses of each control plane, by node name. When Pulumi is about to replace a server,
    `diff` receives all of `control_planes` as unknown, and reads the addresses from here instead.
    """
    subnet_id: str = ""
    """ID of the Hetzner subnet that the control planes are in."""
    outside: Sequence[str] = ()
    """
    Names of the control planes whose servers are not attached to the subnet, for example because
    the creation of the server failed partway.
    """
    restore_from: str | None = None
    """The etcd snapshot to restore if no control plane has data."""
    moved_from: Sequence[str] | None = None
    """
    When migrating from another cluster: the addresses of that cluster's control planes. They are
    used to check that the old cluster is no longer running before its etcd snapshot is restored.
    """
    contact: str | None = None
    """
    Name of the control plane from which the kubeconfig is fetched. None means the first control
    plane.
    """

    def seen(self) -> Seen | None:
        """Return the cluster's servers by node name, or None if Hetzner is unreachable."""
        return self._seen

    @cached_property
    def _seen(self) -> Seen | None:
        recorded = {node.name: node.server_id for node in self.control_planes}
        with suppress(OxideError):
            project = Project.of(self.run, self.cluster_name, ANSWER_TIMEOUT)
            servers = project.all("server")
            seen = by_node(servers, {self.cluster_name: project.uid}, recorded)
            run = self.run.cluster(self.cluster_name)
            run.server_ids, run.with_server = {str(one.id) for one in servers}, set(seen)
            return seen
        return None

    def has_leftovers(self) -> bool:
        """
        Return whether the Hetzner project still has the cluster's primary IPs or placement groups.

        If it does, the token belongs to the right project even though the servers are gone. Also
        return True if Hetzner is unreachable.
        """
        public = {node.public_address for node in self.control_planes if node.is_public}
        with suppress(OxideError):
            project = Project.of(self.run, self.cluster_name, ANSWER_TIMEOUT)
            # Prefer primary IPs, because an IP address identifies this cluster exactly. If the
            # cluster has none, look for placement groups with its label.
            if public:
                return any(one.ip in public for one in project.all("primary IP"))
            return bool(project.all("placement group", f"{LABEL_CLUSTER}={self.cluster_name}"))
        return True


def refused(olds: BootstrapProps | None, news: BootstrapProps) -> str | None:
    """Return an error message if creating or recreating the control planes is unsafe, else None."""
    if olds is None and news.restore_from and news.moved_from:
        own = [value for one in news.control_planes for value in vars(one).values()]
        return running_refusal(news.run, news.cluster_name, news.moved_from, own)
    if olds is None or not olds.control_planes:
        return None
    if (seen := olds.seen()) is None:
        return _SILENT if _all_new(olds, news) and not news.restore_from else None
    return _view_refusal(olds, news, seen) or _majority_refusal(olds, news, seen)


def _view_refusal(olds: BootstrapProps, news: BootstrapProps, seen: Seen) -> str | None:
    """
    Compare the control planes in the Pulumi state with the servers that Hetzner lists (`seen`).
    Return an error message if they differ in a way that makes this run unsafe, else None.

    If Hetzner lists none of the servers, the cluster is not necessarily lost: the token may belong
    to another project. Conversely, servers may exist but be missing from the state, because an
    earlier refresh ran with such a token.
    """
    existing = {node.name for node in olds.control_planes if node.is_among(seen)}
    unknown = {node.name for node in news.control_planes if not is_known(node.server_id)}
    # Exclude servers that Pulumi is replacing: their IDs are unknown too, but were checked in
    # `diff`.
    if forgotten := sorted(existing & unknown - news.run.cluster(news.cluster_name).replacing):
        return (
            "These servers exist at Hetzner but are missing from the stack's state: "
            f"{', '.join(forgotten)}. Nothing was changed. Run `oxide recover` to import them"
        )
    if existing or news.restore_from:
        return _address_refusal(olds, news, seen)
    if answering := another_project(olds, seen):
        return answering
    if not olds.has_leftovers():
        return (
            "The Hetzner project has none of the cluster's servers, primary IPs or placement "
            "groups. Nothing was changed. If the API token belongs to the wrong project, "
            f"{_set_token(olds)}. If these resources were all deleted, set backup.restoreFrom to "
            "an etcd snapshot to restore the cluster (docs/backups.md, 'All control planes are "
            "lost')"
        )
    return _ALL_LOST if _all_new(olds, news) else None


def _address_refusal(olds: BootstrapProps, news: BootstrapProps, seen: Seen) -> str | None:
    """
    Check whether a control plane's public IP was changed at Hetzner, outside Oxide.

    Return an error message if this run would then create a new primary IP that no server uses. If
    the run would create none, only log a warning about the changed IP, and return None.
    """
    wanted = {node.name: node for node in news.control_planes}
    for old in olds.control_planes:
        new = wanted.get(old.name)
        if new is None or new.server_id != old.server_id or not old.is_among(seen):
            continue
        address = public_address(seen[old.name])
        if old.public_address in (address, old.private_address) or new.public_address == address:
            continue
        problem = (
            f"{old.name} has {address or 'no public address'} at Hetzner instead of "
            f"{old.public_address}"
        )
        fix = "`oxide recover` imports that IP address"
        if not address:
            fix = (
                f"shut down server {old.server_id}, assign it a primary IP (`hcloud primary-ip "
                f"assign`, or `create --assignee-id {old.server_id}`), start it, then run `oxide "
                "recover`"
            )
        if new.public_address != old.public_address:
            return (
                f"{problem}, and this run would create an unused, billed primary IP. Nothing was "
                f"changed: {fix}"
            )
        log_warning(news.urn, f"{problem}: {fix}")
    return None


def another_project(recorded: BootstrapProps, seen: Seen) -> str | None:
    """
    Return an error message if the Hetzner token belongs to a different project than the cluster,
    else None.

    The token is considered wrong if Hetzner lists none of the control planes' servers, although a
    control plane responds to Talos API requests.
    """
    nodes = recorded.control_planes
    for node in nodes:
        found = seen.get(node.name)
        # The node may run on a newer server with the same IP address.
        if found and (node.is_among(seen) or public_address(found) in ("", node.public_address)):
            return None
    # A node that responds belongs to this cluster, because no other accepts these credentials.
    with Talosctl(str(recorded.talosconfig)) as talosctl:
        for node in nodes:
            with suppress(TalosError):
                ask(talosctl, node, "version", timeout=ANSWER_TIMEOUT)
                return (
                    f"Hetzner shows none of the cluster's servers, but {node.name} answers, so "
                    "the token belongs to another project. Nothing was changed. To continue, "
                    f"{_set_token(recorded)}"
                )
    return None


def _set_token(props: BootstrapProps) -> str:
    return f"use the token of the cluster's project ({props.run.account.token_setting})"


def _all_new(olds: BootstrapProps, news: BootstrapProps) -> bool:
    """
    Return whether none of the control plane servers in `olds` is still used in `news`.

    A server ID that is unknown in the preview counts as a new server.
    """
    before = {node.server_id for node in olds.control_planes} - {""}
    return bool(before) and before.isdisjoint(node.server_id for node in news.control_planes)


def _majority_refusal(olds: BootstrapProps, news: BootstrapProps, seen: Seen) -> str | None:
    """
    Return an error message if so many control plane servers were deleted that etcd has lost its
    quorum, else None. Without a quorum, the recreated control planes could not join etcd.
    """
    if _all_new(olds, news):
        return None
    before, nodes = {node.name: node for node in olds.control_planes}, news.control_planes
    gone = [
        old.name
        for node in nodes
        # Count only deleted servers. `replacement_refusal` checks those that Pulumi replaces.
        if (old := before.get(node.name))
        and old.server_id != node.server_id
        and not old.is_among(seen)
    ]
    # With `--skip-preview`, the new servers already exist and may have joined etcd.
    made = [node for node in nodes if all(map(is_known, vars(node).values()))]
    return lost_quorum(gone, len(before), made, olds.talosconfig)


def lost_quorum(
    gone: Sequence[str], members: int, left: Sequence[Endpoint], talosconfig: str
) -> str | None:
    """
    Return an error message if etcd has lost its quorum because the servers of the `gone` control
    planes were deleted, else None.
    """
    if not gone or etcd.Quorum(members=members, voting=members - len(gone)).holds:
        return None
    # Confirm the loss with etcd: some of the deleted nodes may never have been members.
    with Talosctl(str(talosconfig)) as talosctl:
        if not _missing_quorum(talosctl, left):
            return None
    return (
        f"the servers of {', '.join(gone)} are gone, so etcd has lost its quorum and new control "
        "planes cannot join it. If a control plane still exists, back up its etcd data. Then "
        "follow docs/backups.md, 'All control planes are lost'"
    )


def replacement_refusal(olds: BootstrapProps, news: BootstrapProps) -> str | None:
    """
    Return an error message if Pulumi is about to replace a control plane's server, and etcd would
    lose its data or quorum as a result. Otherwise return None.

    Before Pulumi deletes a server in order to replace it, it calls `diff` on each resource that
    depends on the server, and passes the dependent properties as unknown. This function recognizes
    such a call by `news.control_planes` being unknown, and returns None for any other call.
    """
    if is_known(news.control_planes):
        return None
    replaced = {name for name, id_ in news.server_of.items() if not is_known(id_)}
    # Ignore servers that an interrupted run has already deleted. Pulumi only recreates those.
    if replaced and (seen := olds.seen()) is not None:
        replaced &= seen.keys()
    if not replaced:
        return None
    if replaced == news.server_of.keys():
        return (
            f"{', '.join(sorted(replaced))} is the only control plane, and replacing its server "
            "would delete etcd's data. The server was not touched. Take a snapshot, then follow "
            "docs/backups.md, 'All control planes are lost'."
        )
    begun = news.run.cluster(news.cluster_name).replacing
    if begun - replaced:
        return (
            f"{', '.join(sorted(begun | replaced))} would be replaced in one run, and etcd would "
            f"lose its quorum. The server of {', '.join(sorted(replaced))} was not touched. "
            "Replace one control plane per run. If this run has already deleted a server, run "
            "`pulumi up` to recreate it."
        )
    begun |= replaced
    return _quorum_refusal(news, replaced)


def _quorum_refusal(news: BootstrapProps, replaced: Collection[str]) -> str | None:
    """Return an error message if etcd has no quorum without the `replaced` control planes."""
    others = [
        Endpoint(name=name, **vars(way))
        for name, way in sorted(news.way_to.items())
        # Skip new control planes: they have no address yet, and do not vote.
        if name not in replaced and is_known(way) and all(map(is_known, vars(way).values()))
    ]
    names = ", ".join(sorted(replaced))
    found: list[str] = []
    with Talosctl(news.talosconfig) as talosctl:

        def reason() -> str | None:
            found[:] = _missing_quorum(talosctl, others)
            return "; ".join(found) or None

        try:
            wait_until(f"etcd without {names}", news.urn, QUORUM_TIMEOUT, reason)
        except OxideError:
            return (
                f"{names} cannot be replaced, because etcd would lose its quorum: "
                f"{'; '.join(found)}. The server of {names} was not touched. Repair the other "
                "control planes first, for example with `hcloud server reset` "
                "(docs/troubleshooting.md). If etcd has already lost its quorum, restore a "
                "snapshot: docs/backups.md, 'All control planes are lost'."
            )
    return None


def _missing_quorum(talosctl: Talosctl, nodes: Sequence[Endpoint]) -> list[str]:
    """
    Return the reasons why the given control planes alone do not form an etcd quorum, or an empty
    list if they do.
    """
    unhealthy, healthy = [], []
    try:
        for node in nodes:
            reasons = etcd.unhealthy_reasons(talosctl, [node])
            unhealthy += reasons
            if not reasons:
                healthy.append(node)
        quorum = etcd.quorum_of(etcd.members_of_any(talosctl, healthy), healthy)
    except OxideError as error:
        return [*unhealthy, str(error)]
    if quorum.holds:
        return []
    return [
        f"it needs {quorum.needed} of its {quorum.members} members to be healthy, and would have "
        f"only {quorum.voting}",
        *unhealthy,
    ]
