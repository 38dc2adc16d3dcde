"""When a run may not continue with the control planes that it finds: known in a preview, and before the engine deletes a server."""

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
"""Seconds that Hetzner may take to answer, or a control plane that it does not show. Silence tells nothing."""

QUORUM_PATIENCE = 30.0
"""Seconds that the other members of etcd may take to be healthy before one is replaced: an election is no failure."""

_ALL_LOST = (
    "No control plane keeps its server, and etcd's data was on them. Name a snapshot of etcd in backup.restoreFrom, and this run "
    "brings the cluster back (docs/backups.md, 'All control planes are lost'). Only where there is none, in no bucket and on no "
    "machine, the cluster's objects are lost, and a new cluster has to take its place."
)
_SILENT = (
    "The stack's state has no server of a control plane any more, and Hetzner does not tell whether they live. Nothing was changed: "
    "run `pulumi up` again when Hetzner answers."
)

Seen = Mapping[str, BoundServer]
"""The cluster's servers by the names of their nodes."""


@dataclass(frozen=True, kw_only=True)
class BootstrapNode(Endpoint):
    """One planned control plane."""

    server_id: str = ""
    """Id of the server that carries the name: etcd's data is on its disk and goes with it."""

    def is_among(self, seen: Seen) -> bool:
        """Whether this very server exists."""
        return self.name in seen and str(seen[self.name].id) == self.server_id


@dataclass(frozen=True, kw_only=True)
class Way:
    """Addresses of a control plane."""

    private_address: str
    public_address: str


@record
class BootstrapProps(ClusterAccess):
    """The control planes on which a cluster is founded."""

    control_planes: Sequence[BootstrapNode] = ()
    server_of: Mapping[str, str] = flattened()
    """Id of each control plane's server, so that the engine's questions tell whose server it is about to replace."""
    way_to: Mapping[str, Way] = flattened()
    """Addresses of each control plane, which do not depend on its server."""
    subnet_id: str = ""
    """Subnet of the control planes."""
    outside: Sequence[str] = ()
    """Names of control planes that the state shows outside of it, after a creation that has failed half-way."""
    restore_from: str | None = None
    """Snapshot of etcd for a cluster without data."""
    moved_from: Sequence[str] | None = None
    """Addresses of the control planes that the snapshot comes from."""
    contact: str | None = None
    """Name of the control plane that renews the kubeconfig, if that is not the first."""

    def seen(self) -> Seen | None:
        """What Hetzner shows of the cluster's servers; None if it does not tell."""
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
        """Whether the project has something of the cluster that outlives its servers; so it is while Hetzner does not tell."""
        public = {node.public_address for node in self.control_planes if node.is_public}
        with suppress(OxideError):
            project = Project.of(self.run, self.cluster_name, ANSWER_TIMEOUT)
            # Nobody else can have these addresses. Without any, placement groups with the cluster's label have to do.
            if public:
                return any(one.ip in public for one in project.all("primary IP"))
            return bool(project.all("placement group", f"{LABEL_CLUSTER}={self.cluster_name}"))
        return True


def refused(olds: BootstrapProps | None, news: BootstrapProps) -> str | None:
    """Why control planes may not be made, or not made anew, as far as a preview can tell; None where the run may continue."""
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
    Why the run may not continue with what Hetzner shows of the recorded control planes.

    An empty answer proves no loss: the token may be another project's, and a refresh with it has emptied the state.
    """
    existing = {node.name for node in olds.control_planes if node.is_among(seen)}
    unknown = {node.name for node in news.control_planes if not is_known(node.server_id)}
    # Those that the engine replaces are unknown, too, and it has asked for each of them before.
    if forgotten := sorted(existing & unknown - news.run.cluster(news.cluster_name).replacing):
        return (
            f"The stack's state has lost servers that live at Hetzner: {', '.join(forgotten)}. Nothing was changed: `oxide recover` "
            "takes over all that live"
        )
    if existing or news.restore_from:
        return _address_refusal(olds, news, seen)
    if answering := another_project(olds, seen):
        return answering
    if not olds.has_leftovers():
        return (
            f"This token's project has neither the cluster's servers nor its addresses or groups. If it is another project, "
            f"{_set_token(olds)}; nothing was changed. If all of that was deleted, a snapshot of etcd in backup.restoreFrom brings the cluster "
            "back (docs/backups.md, 'All control planes are lost')"
        )
    return _ALL_LOST if _all_new(olds, news) else None


def _address_refusal(olds: BootstrapProps, news: BootstrapProps, seen: Seen) -> str | None:
    """Why a control plane may not get a further address, where somebody has given its server a different one at Hetzner."""
    wanted = {node.name: node for node in news.control_planes}
    for old in olds.control_planes:
        new = wanted.get(old.name)
        if new is None or new.server_id != old.server_id or not old.is_among(seen):
            continue
        address = public_address(seen[old.name])
        if old.public_address in (address, old.private_address) or new.public_address == address:
            continue
        problem = f"{old.name} has {address or 'no public address'} at Hetzner in place of {old.public_address}"
        fix = "`oxide recover` takes that address over"
        if not address:
            fix = (
                f"shut server {old.server_id} down, give it one (`hcloud primary-ip assign`, or `create --assignee-id {old.server_id}`), start it, "
                "then run `oxide recover`"
            )
        if new.public_address != old.public_address:
            return f"{problem}, and this run would pay for one that no server has. Nothing was changed: {fix}"
        log_warning(news.urn, f"{problem}: {fix}")
    return None


def another_project(recorded: BootstrapProps, seen: Seen) -> str | None:
    """Why the token must be that of another project: Hetzner shows none of the control planes, and one answers."""
    nodes = recorded.control_planes
    for node in nodes:
        found = seen.get(node.name)
        # It may be on a newer server with the same address.
        if found and (node.is_among(seen) or public_address(found) in ("", node.public_address)):
            return None
    # Only these answer to the cluster's own credentials.
    with Talosctl(str(recorded.talosconfig)) as talosctl:
        for node in nodes:
            with suppress(TalosError):
                ask(talosctl, node, "version", timeout=ANSWER_TIMEOUT)
                return (
                    f"Hetzner shows none of the cluster's servers, but {node.name} answers: the token belongs to another project. "
                    f"Nothing was changed: {_set_token(recorded)}"
                )
    return None


def _set_token(props: BootstrapProps) -> str:
    return f"set that of the cluster's project ({props.run.account.token_setting})"


def _all_new(olds: BootstrapProps, news: BootstrapProps) -> bool:
    """Whether no server of the last run is left; an id that is unknown in the preview is that of a server to be made."""
    before = {node.server_id for node in olds.control_planes} - {""}
    return bool(before) and before.isdisjoint(node.server_id for node in news.control_planes)


def _majority_refusal(olds: BootstrapProps, news: BootstrapProps, seen: Seen) -> str | None:
    """Why some servers that somebody has deleted are not created anew; None if the others are a majority of etcd."""
    if _all_new(olds, news):
        return None
    before, nodes = {node.name: node for node in olds.control_planes}, news.control_planes
    gone = [
        old.name
        for node in nodes
        # Of those that are to be replaced, the engine asks one by one before it deletes any.
        if (old := before.get(node.name))
        and old.server_id != node.server_id
        and not old.is_among(seen)
    ]
    # Without a preview, their successors are there already, and may have joined.
    made = [node for node in nodes if all(map(is_known, vars(node).values()))]
    return lost_quorum(gone, len(before), made, olds.talosconfig)


def lost_quorum(
    gone: Sequence[str], members: int, left: Sequence[Endpoint], talosconfig: str
) -> str | None:
    """Why etcd has lost its quorum with the servers of these control planes; None where those that are left are enough."""
    if not gone or etcd.Quorum(members=members, voting=members - len(gone)).holds:
        return None
    # Some may never have joined.
    with Talosctl(str(talosconfig)) as talosctl:
        if not _missing_quorum(talosctl, left):
            return None
    return (
        f"the servers of {', '.join(gone)} are gone, and etcd has lost its quorum with them: new ones could not join. If a control "
        "plane is left, save its data. Then go the way of docs/backups.md, 'All control planes are lost'"
    )


def replacement_refusal(olds: BootstrapProps, news: BootstrapProps) -> str | None:
    """
    Why a server may not be replaced that the engine is about to delete; None where it may, or where there is none.

    Before it deletes a server that has to go first, the engine asks each dependent for its diff, with every property that
    depends on that server unknown as a whole. In all other diffs the list of control planes is known.
    """
    if is_known(news.control_planes):
        return None
    replaced = {name for name, id_ in news.server_of.items() if not is_known(id_)}
    # The engine asks also for one that it has deleted in a run that was cut off, and only creates again.
    if replaced and (seen := olds.seen()) is not None:
        replaced &= seen.keys()
    if not replaced:
        return None
    if replaced == news.server_of.keys():
        return (
            f"{', '.join(sorted(replaced))} is the only control plane, and etcd's data would go with its server, which was not "
            "touched. Take a snapshot, then go the way of docs/backups.md, 'All control planes are lost'."
        )
    begun = news.run.cluster(news.cluster_name).replacing
    if begun - replaced:
        return (
            f"{', '.join(sorted(begun | replaced))} would be replaced in one run, and etcd would lose its quorum. The server of "
            f"{', '.join(sorted(replaced))} was not touched. Replace one control plane, and the next when that run has ended; "
            "if one is gone already, `pulumi up` makes it anew."
        )
    begun |= replaced
    return _quorum_refusal(news, replaced)


def _quorum_refusal(news: BootstrapProps, replaced: Collection[str]) -> str | None:
    """Why etcd could not do without the control planes that are about to go; None where it can."""
    others = [
        Endpoint(name=name, **vars(way))
        for name, way in sorted(news.way_to.items())
        # One that is new has no address yet, and no vote.
        if name not in replaced and is_known(way) and all(map(is_known, vars(way).values()))
    ]
    names = ", ".join(sorted(replaced))
    found: list[str] = []
    with Talosctl(news.talosconfig) as talosctl:

        def reason() -> str | None:
            found[:] = _missing_quorum(talosctl, others)
            return "; ".join(found) or None

        try:
            wait_until(f"etcd without {names}", news.urn, QUORUM_PATIENCE, reason)
        except OxideError:
            return (
                f"{names} cannot be replaced, etcd would lose its quorum: {'; '.join(found)}. Its server was not touched. Repair "
                "the other control planes first (`hcloud server reset`, docs/troubleshooting.md). If etcd has lost its quorum "
                "already, a snapshot brings the cluster back: docs/backups.md, 'All control planes are lost'."
            )
    return None


def _missing_quorum(talosctl: Talosctl, nodes: Sequence[Endpoint]) -> list[str]:
    """Why these control planes are no majority of etcd; empty where they are."""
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
        f"it needs {quorum.needed} of its {quorum.members} members and would have {quorum.voting}",
        *unhealthy,
    ]
