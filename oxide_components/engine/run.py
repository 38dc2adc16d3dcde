"""In-memory data that Oxide's life cycles share during one Pulumi operation (a run)."""

import threading
from dataclasses import dataclass, field
from typing import Any

from oxide_components.clients.hetzner.account import Account
from oxide_components.common.facts.nodes import PlannedNode, WantedNode
from oxide_components.errors import OxideError


@dataclass
class Attempts:
    """A run's actions on one node. `nodes.view.NodeView` describes the fields."""

    server_id: str = ""
    """The server on which the actions were tried."""
    tried: list[str] = field(default_factory=list)
    error: str = ""
    asks_for_reboot: bool = False
    lock: threading.Lock = field(default_factory=threading.Lock)
    """Held by the thread whose loop changes the node."""

    @property
    def is_busy(self) -> bool:
        return self.lock.locked()


@dataclass
class ClusterRun:
    """
    The data that the resources of one cluster share during a run.

    Resources run in parallel threads, so copy a dictionary or set before you iterate over it.
    """

    uid: str | None = None
    """The value of the Hetzner label `cluster-uid`. None until it is known in this run."""
    replacing: set[str] = field(default_factory=set)
    """Names of the control planes whose servers this run replaces."""
    staying: list[PlannedNode] = field(default_factory=list)
    """The nodes that exist both before and after this run. Each `Roster` adds its own."""
    removed: set[str] = field(default_factory=set)
    """Names of the nodes that were removed from the settings, with or without a server."""
    wanted: dict[str, WantedNode] = field(default_factory=dict)
    """The desired state by node name. Filled in before the run changes any node or server."""
    older_records: dict[str, tuple[str, bool]] = field(default_factory=dict, repr=False)
    """From Oxide 0.3 or older, by node: the last config (compressed), and if it is unfinished."""
    servers: dict[str, Any] | None = field(default=None, repr=False)
    """The cache of `nodes.servers`, by server ID. None until Hetzner has listed them."""
    _attempts: dict[str, Attempts] = field(default_factory=dict)
    new_servers: set[str] = field(default_factory=set)
    """The names of the nodes that had no server when `Roster` ran."""
    foreseen: dict[str, Any] = field(default_factory=dict)
    """The `NodeView` of each node that the preview has checked for repairs. None if unreachable."""
    server_ids: set[str] = field(default_factory=set)
    """The IDs of all servers in the Hetzner project. Empty until `Bootstrap` has listed them."""
    with_server: set[str] = field(default_factory=set)
    """The names of the nodes that have a server. Empty until `Bootstrap` has listed them."""
    declared: set[tuple[str, str]] = field(default_factory=set)
    """The (kind, name) of each "server" and "placement group" that the program declares."""
    recorded_ids: dict[tuple[str, str], str] = field(default_factory=dict)
    """Hetzner IDs for deletions, by (kind, name). Dependent resources add them from their state."""
    has_old_image: bool = False
    """Whether an image build has failed, so that new servers boot from the previous image."""
    is_unseen: bool | None = None
    """Whether this refresh found none of the cluster's Hetzner objects. None until queried."""
    lookup: threading.Lock = field(default_factory=threading.Lock)
    """Held while `is_unseen` or `servers` is determined, so that Hetzner is queried only once."""
    has_snapshot: bool = False
    """Whether this run has taken an etcd snapshot."""
    skip_type_checks_until: float = float("-inf")
    """After a Hetzner timeout, a preview skips server type checks until this `time.monotonic()`."""
    has_checked_conditions: bool = False
    """Whether this preview has already warned of unmet `rollout.waitFor` conditions."""
    is_api_silent: bool = False
    """Whether the Kubernetes API was unreachable, so that this preview does not query it again."""
    is_hetzner_silent: bool = False
    """Whether Hetzner did not list the servers, so that this preview does not query it again."""
    is_talos_silent: bool = False
    """Whether the Talos API was unreachable, so that this preview does not query it again."""

    def attempts(self, node: str) -> Attempts:
        return self._attempts.setdefault(node, Attempts())


@dataclass
class Run:
    """The data of one preview, update, refresh or destroy, available as `Properties.run`."""

    account: Account = field(default_factory=Account)
    """The provider's token and endpoint. Pulumi starts one plugin process for each provider."""
    has_program: bool = False
    """Whether the program runs: true in a preview or update, false in a destroy or refresh."""
    has_roster: bool = False
    """Whether this run has processed a `Roster`, which removes nodes. `--target` can skip it."""
    departing: set[str] = field(default_factory=set)
    """Removed nodes that are still cluster members. Their servers must not be deleted yet."""
    histories: dict[str | None, str] = field(default_factory=dict, repr=False)
    """The old input `history` of each checked resource, by URN. See `engine.history`."""
    _clusters: dict[str, ClusterRun] = field(default_factory=dict)

    def cluster(self, name: str) -> ClusterRun:
        return self._clusters.setdefault(name, ClusterRun())

    def refuse_deletion(self, node: str, *, needs_roster: bool) -> None:
        """
        Raise OxideError if a node may still be part of its cluster, so that its server is kept.

        `needs_roster` says that a `Roster` lists the node, so a run without one has skipped it.
        """
        if node in self.departing or (needs_roster and self.has_program and not self.has_roster):
            raise OxideError(
                f"{node} has not been removed from the cluster, so its server was not deleted. Run "
                "`pulumi up` again, without --target or --exclude"
            )
