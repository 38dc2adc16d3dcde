"""
The facts that one resource of a cluster gives to others during a run.

None always means "not known", and never "none". Any writer can be missing: `--target` and
`--exclude` skip resources, a refresh and a destroy call no `check`, and the writer may belong to
another stack. `tests/model/test_skipped_writers.py` tests the last column.

| Fact             | Writer                   | If it is not known                               |
|------------------|--------------------------|--------------------------------------------------|
| uid              | `ClusterIdentity`, or in | Hetzner objects are matched by the cluster's     |
|                  | a destroy `DestroyGuard` | name.                                            |
| wanted           | `NodeConfig.check`       | The node keeps its config, and is not repaired   |
|                  |                          | or rebuilt.                                      |
| older_record     | `NodeConfig.diff`        | The applied config counts as not recorded.       |
| talosconfig      | `Roster.check`           | `--replace` deletes no server, because its local |
|                  |                          | volumes cannot be checked.                       |
| staying          | `Roster.diff`            | `nodes/staying` derives it from the servers, so  |
|                  |                          | a drain still waits for an unregistered node.    |
| removed          | `Roster.diff`            | Every node counts as a member, and               |
|                  |                          | `deletion_blocks` keeps every server.            |
| empty_pools      | `Roster.diff`            | An autoscaled pool of a composed cluster keeps   |
|                  |                          | its nodes.                                       |
| without_server   | `Roster.update`          | A node's first update announces a restart.       |
|                  |                          | A starting node may be reported as down.         |
| server_listing   | `Bootstrap.check`        | Nothing warns of a deleted or unrecorded server. |
|                  |                          | Repairs are announced from `nodes/servers`.      |
| is_image_current | `TalosImage`             | A new node is asked for its schematic.           |
| is_image_wanted  | `TalosImage.check`       | `TalosImage.delete` deletes the snapshot.        |
| previewed_health | `Roster` or `Node.diff`  | The preview has allowed for any restart.         |
| declared         | `Deletion.check`         | `Deletion.delete` deletes, if nothing blocks it. |
| recorded_id      | `Node.delete`, and a     | The object is searched by its name and labels.   |
|                  | server's `Deletion`      |                                                  |

A `WorkerPool` with `join` has its own `Roster`, which adds the pool's nodes to the facts. A new
`Roster` records that no nodes stay. `oxide replace` runs no resource: it records the uid from the
state, and an empty `staying`, so that it waits for no unregistered node.
"""

import threading
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field

from oxide_components.clients.hetzner.api import Kind
from oxide_components.common.facts.nodes import PlannedNode, WantedNode

from .cluster_data import ClusterData


@dataclass(frozen=True, kw_only=True)
class OlderRecord:
    """The outputs that Oxide 0.3 and older recorded in `NodeConfig` instead of `Node`."""

    packed_config: str = field(repr=False)
    is_pending: bool


@dataclass(frozen=True, kw_only=True)
class ServerListing:
    """Hetzner's servers, as `Bootstrap` saw them when it checked the token's project."""

    ids: Set[str]
    """Of all servers in the project."""
    nodes: Set[str]
    """The names of the cluster's nodes that have a server."""


@dataclass(frozen=True, kw_only=True)
class PreviewedHealth:
    """A node's health when the run repeated the preview's check for repairs."""

    looks_down: bool
    has_unfinished_change: bool


class Handovers(ClusterData):
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._uid: str | None = None
        self._talosconfig: str | None = None
        self._wanted: dict[str, WantedNode] = {}
        self._older_records: dict[str, OlderRecord] = {}
        self._staying: Sequence[PlannedNode] | None = None
        self._removed: Set[str] | None = None
        self._empty_pools: Set[str] | None = None
        self._without_server: Set[str] | None = None
        self._server_listing: ServerListing | None = None
        self._images: dict[str, bool] = {}
        self._wanted_images: dict[str, bool] = {}
        self._previewed_health: dict[str, PreviewedHealth] = {}
        self._declared: Set[tuple[Kind, str]] | None = None
        self._recorded_ids: dict[tuple[Kind, str], str] = {}

    def record_uid(self, uid: str) -> None:
        self._uid = uid

    def uid(self) -> str | None:
        """Return the value of the Hetzner label `cluster-uid`."""
        return self._uid

    def record_talosconfig(self, talosconfig: str) -> None:
        self._talosconfig = talosconfig

    def talosconfig(self) -> str | None:
        """Return the credentials for a call in which a `Node` gets none from the program."""
        return self._talosconfig

    def record_wanted(self, node: WantedNode) -> None:
        self._wanted[node.name] = node

    def wanted(self, node: str) -> WantedNode | None:
        """Return a node's desired state. It is recorded before the run changes any server."""
        return self._wanted.get(node)

    def known_wanted(self) -> Mapping[str, WantedNode]:
        """Return the nodes that this run may update. The cluster can have more."""
        return self._wanted.copy()

    def record_older_record(self, node: str, record: OlderRecord) -> None:
        self._older_records[node] = record

    def older_record(self, node: str) -> OlderRecord | None:
        return self._older_records.get(node)

    def record_staying(self, nodes: Iterable[PlannedNode]) -> None:
        with self._lock:
            self._staying = (*(self._staying or ()), *nodes)

    def staying(self) -> Sequence[PlannedNode] | None:
        """Return the nodes that exist before and after this run. Read it with `staying_nodes`."""
        return self._staying

    def record_removed(self, names: Iterable[str]) -> None:
        with self._lock:
            self._removed = {*(self._removed or ()), *names}

    def removed(self) -> Set[str] | None:
        """Return the nodes that were removed from the settings, with or without a server."""
        return self._removed

    def record_empty_pools(self, names: Iterable[str]) -> None:
        with self._lock:
            self._empty_pools = {*(self._empty_pools or ()), *names}

    def empty_pools(self) -> Set[str] | None:
        """Return the pools that a composed cluster declares with a count of 0."""
        return self._empty_pools

    def record_without_server(self, names: Iterable[str]) -> None:
        with self._lock:
            self._without_server = {*(self._without_server or ()), *names}

    def without_server(self) -> Set[str] | None:
        """Return the nodes that had no server when the update began."""
        return self._without_server

    def record_server_listing(self, listing: ServerListing) -> None:
        self._server_listing = listing

    def server_listing(self) -> ServerListing | None:
        return self._server_listing

    def record_image(self, image_id: str, *, is_current: bool) -> None:
        self._images[image_id] = is_current

    def is_image_current(self, image_id: str) -> bool | None:
        """Return whether an image has the desired Talos. After a failed build, it has not."""
        return self._images.get(image_id)

    def record_wanted_image(self, architecture: str) -> None:
        self._wanted_images[architecture] = True

    def is_image_wanted(self, architecture: str) -> bool | None:
        """Return whether the program declares a snapshot for an architecture."""
        return self._wanted_images.get(architecture)

    def record_previewed_health(self, node: str, health: PreviewedHealth) -> None:
        self._previewed_health[node] = health

    def previewed_health(self, node: str) -> PreviewedHealth | None:
        return self._previewed_health.get(node)

    def record_declared(self, kind: Kind, name: str) -> None:
        with self._lock:
            self._declared = {*(self._declared or ()), (kind, name)}

    def declared(self) -> Set[tuple[Kind, str]] | None:
        """Return the kind and name of the servers and placement groups in the program."""
        return self._declared

    def record_id(self, kind: Kind, name: str, id_: str) -> None:
        self._recorded_ids[kind, name] = id_

    def recorded_id(self, kind: Kind, name: str) -> str | None:
        """Return the Hetzner ID that the state has for a server or placement group."""
        return self._recorded_ids.get((kind, name))

    def known_ids(self, kind: Kind) -> Set[str]:
        """Return the recorded IDs of a kind. The state can have more."""
        return {id_ for key, id_ in self._recorded_ids.copy().items() if key[0] == kind}
