"""The state that resources share during one run of Pulumi."""

import threading
from dataclasses import dataclass, field

from oxide_components.clients.account import Account
from oxide_components.facts.nodes import PlannedNode, WantedNode


@dataclass
class ClusterRun:
    """The in-memory state that one cluster's resources share during a run."""

    uid: str | None = None
    """The value of the label `cluster-uid`, as soon as the run knows it."""
    replacing: set[str] = field(default_factory=set)
    """Names of the control planes whose servers this run replaces."""
    staying: list[PlannedNode] = field(default_factory=list)
    """
    The nodes that should already exist and that this run does not remove. Each `Roster` (a list of
    desired nodes) adds its own when the engine reaches it.
    """
    removed: set[str] = field(default_factory=set)
    """Names of the nodes that the settings no longer have, with or without a server."""
    wanted: dict[str, WantedNode] = field(default_factory=dict)
    """The desired state of each node, by name. It is known before any node or server changes."""
    older_records: dict[str, tuple[str, bool]] = field(default_factory=dict, repr=False)
    """Each node's compressed config as Oxide 0.3 recorded it, and whether it was pending."""
    turns: dict[str, threading.Lock] = field(default_factory=dict)
    """A lock for each node, held while the node is updated or repaired."""
    repair_ids: dict[str, str] = field(default_factory=dict)
    """
    A random ID of each node's last repair, from this run or an earlier one. See
    `RepairsProps.repair_ids`.
    """
    rejected_types: dict[str, str] = field(default_factory=dict)
    """Hetzner's reason for each type change that it rejected in this run, by node name."""
    repaired: set[str] = field(default_factory=set)
    """
    The names of the nodes that were down, and so were updated before the healthy ones. A run tries
    that only once for each node.
    """
    server_ids: set[str] = field(default_factory=set)
    """
    The IDs of all servers in the Hetzner project. Empty until the `Bootstrap` resource has listed
    them.
    """
    with_server: set[str] = field(default_factory=set)
    """The names of the nodes that have a server. Filled together with `server_ids`."""
    declared: set[tuple[str, str]] = field(default_factory=set)
    """Kind and name of each server and placement group that the program declares."""
    recorded_ids: dict[tuple[str, str], str] = field(default_factory=dict)
    """
    The Hetzner IDs of servers and placement groups by (kind, name), as recorded by the resources
    that depend on them.
    """
    has_snapshot: bool = False
    """Whether this run has taken an etcd snapshot."""
    skip_type_checks_until: float = float("-inf")
    """Monotonic time until which previews do not query server types, after Hetzner timed out."""
    has_checked_conditions: bool = False
    """Whether a preview has reported the conditions of `rollout.waitFor` that fail."""
    is_api_silent: bool = False
    """Whether the Kubernetes API did not answer a preview, which then stops querying it."""
    is_talos_silent: bool = False
    """Whether the Talos API did not answer a preview, which then stops querying it."""


@dataclass
class Run:
    """One preview, update, refresh or destroy. Resources get it with their properties."""

    account: Account = field(default_factory=Account)
    """The Hetzner project of the provider. Each provider runs in its own process."""
    has_program: bool = False
    """Whether a program declares resources. A destroy and a refresh have no program."""
    has_roster: bool = False
    """
    Whether this run includes a `Roster`, the resource that drains and resets removed nodes. With
    `--target`, the engine can skip it.
    """
    departing: set[str] = field(default_factory=set)
    """Names of removed nodes that are still in the cluster. Their servers must not be deleted."""
    _clusters: dict[str, ClusterRun] = field(default_factory=dict)

    def cluster(self, name: str) -> ClusterRun:
        """Return the state of the cluster with this name."""
        return self._clusters.setdefault(name, ClusterRun())
