"""
In-memory data that the lifecycle handlers of Oxide's resources share during one Pulumi operation,
such as a preview or an update.
"""

import threading
from dataclasses import dataclass, field
from typing import Any

from oxide_components.errors import OxideError
from oxide_components.facts.nodes import PlannedNode, WantedNode
from oxide_components.hetzner_client.account import Account


@dataclass
class Attempts:
    """A run's actions on one node. `nodes.view.NodeView` describes the fields."""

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
    In-memory data that the resources of one cluster share during one Pulumi operation (a run).

    Resources run in parallel threads, so copy a dictionary or set before you iterate over it.
    """

    uid: str | None = None
    """
    The cluster's unique ID, which is the value of the Hetzner label `cluster-uid`. None until it is
    known in this run.
    """
    replacing: set[str] = field(default_factory=set)
    """Names of the control planes whose servers this run replaces."""
    staying: list[PlannedNode] = field(default_factory=list)
    """
    The nodes that are expected to exist both before and after this run. Each `Roster` resource,
    which lists desired nodes, adds its nodes here when the engine processes it.
    """
    removed: set[str] = field(default_factory=set)
    """
    Names of the nodes that were removed from the settings, whether or not their servers still
    exist.
    """
    wanted: dict[str, WantedNode] = field(default_factory=dict)
    """
    The desired state of each node, by node name. It is filled in before the run changes any node or
    server.
    """
    older_records: dict[str, tuple[str, bool]] = field(default_factory=dict, repr=False)
    """
    Data for migrating a state from Oxide 0.3 or older. Maps each node name to a pair: the last
    applied machine config (compressed), and whether applying it was left unfinished.
    """
    servers: dict[str, Any] | None = field(default=None, repr=False)
    """The cache of `nodes.servers`, by server ID."""
    _attempts: dict[str, Attempts] = field(default_factory=dict)
    new_servers: set[str] = field(default_factory=set)
    """The names of the nodes that had no server when `Roster` ran."""
    foreseen: dict[str, bool] = field(default_factory=dict)
    """The nodes that the preview has checked for repairs, and whether each was down."""
    server_ids: set[str] = field(default_factory=set)
    """
    The IDs of all servers in the Hetzner project. Empty until the `Bootstrap` resource has listed
    them.
    """
    with_server: set[str] = field(default_factory=set)
    """
    The names of the nodes that have a server. Empty until the `Bootstrap` resource has listed the
    servers.
    """
    declared: set[tuple[str, str]] = field(default_factory=set)
    """
    The (kind, name) of each server and placement group that the program declares. The kind is
    "server" or "placement group".
    """
    recorded_ids: dict[tuple[str, str], str] = field(default_factory=dict)
    """
    The Hetzner IDs of servers and placement groups, by (kind, name). Oxide needs an ID to find the
    object that it deletes. Resources that depend on the object supply the ID from their state.
    """
    has_old_image: bool = False
    """Whether an image build has failed, so that new servers boot from the previous image."""
    is_unseen: bool | None = None
    """Whether this refresh found none of the cluster's Hetzner objects. None until queried."""
    lookup: threading.Lock = field(default_factory=threading.Lock)
    """Held while `is_unseen` or `servers` is determined, so that Hetzner is queried only once."""
    has_snapshot: bool = False
    """Whether this run has taken an etcd snapshot."""
    skip_type_checks_until: float = float("-inf")
    """
    The `time.monotonic()` value until which a preview skips its server type checks. It is set when
    a request to Hetzner times out.
    """
    has_checked_conditions: bool = False
    """
    Whether this preview has already checked the `rollout.waitFor` conditions and warned about the
    unmet ones.
    """
    is_api_silent: bool = False
    """
    Whether the Kubernetes API has failed to respond during this preview. If so, the rest of the
    preview does not query it.
    """
    is_talos_silent: bool = False
    """
    Whether the Talos API has failed to respond during this preview. If so, the rest of the preview
    does not query it.
    """

    def attempts(self, node: str) -> Attempts:
        return self._attempts.setdefault(node, Attempts())


@dataclass
class Run:
    """
    In-memory data for one Pulumi preview, update, refresh or destroy. Lifecycle handlers access it
    as `Properties.run`.
    """

    account: Account = field(default_factory=Account)
    """
    The Hetzner token and endpoint that Oxide's provider was configured with. One is enough, because
    Pulumi starts a separate plugin process for each provider.
    """
    has_program: bool = False
    """
    Whether this operation runs the Pulumi program. A preview and an update do, but a destroy and a
    refresh do not.
    """
    has_roster: bool = False
    """
    Whether this run has processed a `Roster`, the resource that drains and resets removed nodes. A
    run with `--target` can skip that resource.
    """
    departing: set[str] = field(default_factory=set)
    """
    Names of the nodes that were removed from the settings but are still members of the cluster.
    Their servers must not be deleted yet.
    """
    _clusters: dict[str, ClusterRun] = field(default_factory=dict)

    def cluster(self, name: str) -> ClusterRun:
        """Return this run's shared data for the cluster with this name."""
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
