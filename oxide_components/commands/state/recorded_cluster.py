"""Read a cluster from the stack's state: its desired nodes and any unfinished operations."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, cast

from oxide_components.clients.hetzner.api import FIREWALL, SERVER
from oxide_components.cluster.addons.addon_guard import CLOUD_CONTROLLER
from oxide_components.cluster.state.state import State
from oxide_components.commands.advice import for_stack
from oxide_components.common.facts import naming
from oxide_components.common.facts.firewall_rules import FOR_ADMINISTRATORS, FOR_CURRENT
from oxide_components.common.facts.nodes import Endpoint, WantedNode
from oxide_components.engine.compression import unpack
from oxide_components.engine.properties import load
from oxide_components.engine.resource import FORM
from oxide_components.engine.shared_credentials import CREDENTIALS
from oxide_components.errors import Form, OxideError
from oxide_components.settings.argument_messages import with_arguments
from oxide_components.settings.schema.charts import CloudController
from oxide_components.settings.schema.wait_conditions import WaitCondition

from .accounts import Accounts
from .deployment import (
    TYPE_PREFIX,
    Resource,
    identities_of,
    of_type,
    outputs_of,
    require_cluster,
    resources_of,
    unwrapped,
)
from .last_update import LastUpdate
from .rotated import current_outputs, keyring_of
from .stack import PulumiCli, initial_state

_NEEDED: Final = ("nodes", "kubeconfig", "talosconfig")
_MANIFEST_KEYS: Final = {"apiVersion", "kind", "metadata"}


@dataclass(frozen=True, kw_only=True)
class RecordedNode:
    """One of the nodes that the stack declares, as read from the Pulumi state."""

    name: str
    role: str
    pool: str
    private_address: str
    public_address: str
    has_server: bool
    """Whether the node's server is in the state."""
    wanted: WantedNode | None
    """The node's desired state. None if no update has got as far as recording it in the state."""
    is_pending: bool = False
    """Whether its last update has failed."""
    is_new: bool = False
    """Whether no update has reached its `Node` resource."""
    outstanding: frozenset[str] = frozenset()
    """The kinds of drift that the state knows, so that an update without a refresh ends them."""
    has_new_schematic: bool = False
    """Whether the desired schematic is not the one that its last update has recorded."""
    is_talos_chosen: bool = True
    """Whether the settings have a `talosVersion`."""
    kubernetes_version: str
    held: Mapping[str, str]
    """The setting that keeps each kind of drift, such as `{"Talos": "rollout.pause"}`."""

    @property
    def is_control_plane(self) -> bool:
        return self.role == naming.ROLE_CONTROL_PLANE

    @property
    def has_user_volumes(self) -> bool:
        return self.wanted is not None and "UserVolumeConfig" in self.wanted.config


class RecordedCluster:
    """One cluster, also read from the resources, because a failed run keeps the old outputs."""

    def __init__(self, outputs: Mapping[str, Any], state: _State) -> None:
        self.outputs = current_outputs(state.deployment, outputs)
        self.stack = state.stack
        self.deployment = state.deployment
        self.state = State.of_export(state.deployment)
        """The whole stack. `state.of(kind, cluster=name)` selects this cluster's resources."""
        self.accounts = state.accounts
        self.join: Mapping[str, Any] = outputs.get("join") or {}
        self.name: str = self.join.get("name") or next(iter(state.names), "")
        self.keyring = keyring_of(state.deployment, outputs)
        """The CAs of the latest rotation, with the old CAs until it ends. None if never rotated."""
        self._resources = list(_of_cluster(state, self.name))
        self.identity: Mapping[str, Any] = next(
            iter(self._properties("ClusterIdentity", "outputs")), {}
        )
        self.account = self.accounts.of(next(iter(of_type(self._resources, "Roster")), {}))
        self.server_ids = {
            naming.node_name(inputs["name"], inputs.get("labels") or {}): str(server.get("id"))
            for server in of_type(self._resources, SERVER)
            if (inputs := unwrapped(server["inputs"]))
        }
        """The ID of each server in the state, by node name. Includes removed nodes."""
        self.nodes = list(self._nodes())
        operations = self.deployment["deployment"].get("pending_operations") or ()
        self.last_update = LastUpdate(self._resources, operations)

    @property
    def control_planes(self) -> list[Endpoint]:
        """A stack that has only a `WorkerPool` gets its control planes from the pool's `join`."""
        joined = (
            endpoint
            for roster in self.inputs("Roster")
            for endpoint in roster.get("control_planes") or ()
        )
        return [
            Endpoint(
                name=node.name,
                private_address=node.private_address,
                public_address=node.public_address or node.private_address,
            )
            for node in self.nodes
            if node.is_control_plane and node.private_address
        ] or [Endpoint(**endpoint) for endpoint in joined]

    @property
    def has_own_control_planes(self) -> bool:
        """False for a stack that has only a `WorkerPool`."""
        return bool(self.identity) or any(node.is_control_plane for node in self.nodes)

    @property
    def leaving_nodes(self) -> list[str]:
        """The nodes whose removal has begun."""
        rosters = self._properties("Roster", "outputs")
        return [node["name"] for roster in rosters for node in roster.get("leaving") or ()]

    @property
    def wait_conditions(self) -> list[WaitCondition]:
        """`rollout.waitFor`, from the `Roster`, which a run updates before any node."""
        rosters = self.inputs("Roster")[:1]
        return [
            load(WaitCondition, condition)
            for roster in rosters
            for condition in roster.get("wait_for") or ()
        ]

    @property
    def admin_cidrs(self) -> list[str]:
        """Prefer the firewalls in the state, because a failed run does not update the outputs."""
        firewalls = self.inputs(FIREWALL)
        cidrs = (
            cidr
            for rule in (rule for firewall in firewalls for rule in firewall.get("rules") or ())
            if str(rule.get("description")).endswith((FOR_ADMINISTRATORS, FOR_CURRENT))
            for cidr in rule.get("sourceIps") or ()
        )
        return list(dict.fromkeys(cidrs)) or self.outputs.get("adminCidrs") or []

    @property
    def is_protected(self) -> bool:
        return any(
            identity.get("protect") for identity in of_type(self._resources, "ClusterIdentity")
        )

    @property
    def form(self) -> Form:
        return form_of(of_type(self._resources, "Roster"), resources_of(self.deployment))

    def advice(self, text: str, selected: str | None = None) -> str:
        """Fit advice to this stack and its program. `selected` is the value of `--cluster`."""
        return for_stack(with_arguments(text, self.form), self.stack, selected)

    def inputs(self, kind: str) -> list[dict[str, Any]]:
        """Return the inputs of the cluster's resources of a type. `oxide:index:` is optional."""
        return self._properties(kind, "inputs")

    def results(self, kind: str) -> list[dict[str, Any]]:
        """Like `inputs`, for the resources' outputs."""
        return self._properties(kind, "outputs")

    @property
    def is_rotating(self) -> bool:
        """Whether a rotation of the CAs has started and is not complete."""
        last = next(iter(self._properties("RotationPass", "outputs")), {})
        return self.keyring is not None and not (
            last.get("is_complete") and last.get("stage") == str(self.keyring.stage)
        )

    @property
    def manifests(self) -> list[dict[str, Any]]:
        """The Kubernetes objects that Oxide declares outside its Helm releases."""
        inputs = (resource.get("inputs") or {} for resource in self._resources)
        return [unwrapped(values) for values in inputs if values.keys() >= _MANIFEST_KEYS]

    @property
    def installed_releases(self) -> set[str]:
        return {release["name"] for release in self.inputs("kubernetes:helm.sh/v3:Release")}

    @property
    def enabled_releases(self) -> list[str]:
        """Includes a release that Helm has rejected, which leaves no resource in the state."""
        names = self.installed_releases
        guarded = [addon for gate in self.inputs("ApiGate") for addon in gate.get("addons") or ()]
        for drift in self.inputs("ReleaseDrift"):
            names.update(drift.get("releases") or ())
            # The cloud controller is installed before `ReleaseDrift` records it.
            if CLOUD_CONTROLLER in guarded:
                names.add(CloudController.chart)
        return sorted(names)

    def _properties(self, kind: str, part: str) -> list[dict[str, Any]]:
        return [unwrapped(resource.get(part) or {}) for resource in of_type(self._resources, kind)]

    def _by_node(self, kind: str, part: str) -> dict[str, dict[str, Any]]:
        return {
            properties.get("node_name", ""): properties
            for properties in self._properties(kind, part)
        }

    def _nodes(self) -> Iterator[RecordedNode]:
        shown = {node["name"]: node for node in self.outputs["nodes"]}
        rosters = self.inputs("Roster")
        of_rosters = [node for roster in rosters for node in roster.get("nodes") or ()]
        planned = of_rosters or shown.values()
        endpoints = {
            node["name"]: node for roster in rosters for node in roster.get("control_planes") or ()
        }
        turns = self._by_node("Node", "inputs")
        configs = self._by_node("NodeConfig", "inputs")
        reached = self._by_node("Node", "outputs")
        upgrade = {"Kubernetes": next(iter(self.inputs("KubernetesVersion")), {}).get("held")}
        lacks_kubernetes = any(
            outputs.get("pending")
            or outputs.get("version") != self.identity.get("kubernetes_version")
            for outputs in self._properties("KubernetesVersion", "outputs")
        )
        for node in planned:
            name = node["name"]
            inputs = {**turns.get(name, {}), **configs.get(name, {})}
            where = {**inputs, **endpoints.get(name, {})}
            output = shown.get(name, {})
            paused_by = {"Talos": inputs.get("held"), "extensions": inputs.get("held"), **upgrade}
            if name in (inputs.get("skip_nodes") or ()):
                paused_by = dict.fromkeys(
                    [*paused_by, "type", "config", "unfinished"], "rollout.skipNodes"
                )
            applied = reached.get(name, {})
            schematic = inputs.get("schematic_id") or ""
            wanted = self._wanted(inputs)
            outstanding = _outstanding(wanted, applied)
            if lacks_kubernetes:
                outstanding.add("Kubernetes")
            yield RecordedNode(
                name=name,
                role=node["role"],
                pool=node["pool"],
                private_address=output.get("privateAddress") or where.get("private_address") or "",
                public_address=output.get("publicAddress", where.get("public_address")) or "",
                has_server=name in self.server_ids,
                wanted=wanted,
                is_new=name not in turns,
                outstanding=frozenset(outstanding),
                is_pending=bool(applied.get("pending")),
                has_new_schematic=schematic != (applied.get("schematic_id") or schematic),
                is_talos_chosen=inputs.get("is_chosen", True),
                kubernetes_version=self.identity.get("kubernetes_version", ""),
                held={kind: setting for kind, setting in paused_by.items() if setting},
            )

    def _wanted(self, inputs: Mapping[str, Any]) -> WantedNode | None:
        if not inputs.get("server_type"):
            return None
        return WantedNode(
            name=inputs["node_name"],
            role=inputs["role"],
            pool=inputs["pool"],
            server_type=inputs["server_type"],
            fallback_types=inputs.get("fallback_types") or (),
            config=unpack(inputs.get("machine_configuration") or ""),
            # Prefer the cluster-wide version in the `ClusterIdentity` resource. If a run failed
            # before it updated this node, the node's own resource still has the old version.
            talos_version=self.identity.get("talos_version") or inputs["talos_version"],
            schematic_id=inputs.get("schematic_id") or "",
        )


class _State:
    """The clusters in a stack's exported state, which has its secrets in plain text."""

    def __init__(self, stack: str | None, deployment: dict[str, Any], accounts: Accounts) -> None:
        self.stack = stack
        self.deployment = deployment
        self.accounts = accounts
        self.resources = resources_of(deployment)
        sources = of_type(self.resources, "Roster", "ApiGate", "ClusterIdentity")
        self._inputs = [unwrapped(resource["inputs"]) for resource in sources]
        self.names = list(dict.fromkeys(inputs["cluster_name"] for inputs in self._inputs))
        """Names of the clusters in which the stack has nodes."""

    def outputs(self) -> dict[str, Any]:
        root: Resource = next(iter(of_type(self.resources, "pulumi:pulumi:Stack")), {})
        return dict(unwrapped(root.get("outputs") or {}))

    def unexported(self, name: str, *, partial: bool = False) -> RecordedCluster | None:
        """Read a cluster without the outputs. None if a credential is missing, unless `partial`."""
        own = [inputs for inputs in self._inputs if inputs["cluster_name"] == name]
        credentials = {key: inputs[key] for inputs in own for key in CREDENTIALS if inputs.get(key)}
        if partial:
            credentials = {
                "kubeconfig": self._pool_kubeconfig(name),
                "talosconfig": "",
            } | credentials
        outputs = {**credentials, "nodes": [], "join": {"name": name}}
        return RecordedCluster(outputs, self) if credentials.keys() == CREDENTIALS else None

    def _pool_kubeconfig(self, name: str) -> str:
        """A stack with only a `WorkerPool` has it in its last resource, for lack of `ApiGate`."""
        for resource in of_type(self.resources, "ReplacedWorkers"):
            inputs = unwrapped(resource["inputs"])
            if inputs["cluster_name"] == name:
                return str(inputs.get("kubeconfig", ""))
        return ""


def _read_state(pulumi: PulumiCli) -> _State:
    deployment = initial_state(pulumi)
    return _State(pulumi.stack, deployment, Accounts(pulumi, deployment))


def recorded_cluster(pulumi: PulumiCli, *, partial: bool = False) -> RecordedCluster:
    """Return the selected or only cluster. With `partial`, it need not have credentials yet."""
    state = _read_state(pulumi)
    try:
        return RecordedCluster(outputs_of(state.outputs(), pulumi.cluster, _NEEDED), state)
    except OxideError:
        # Fall back to the resources: the first run failed, or the program exports no outputs.
        names = [name for name in state.names if pulumi.cluster in (None, name)]
        if len(names) == 1 and (cluster := state.unexported(names[0], partial=partial)):
            return cluster
        require_cluster(state.deployment)
        raise


def recorded_clusters(pulumi: PulumiCli) -> list[RecordedCluster]:
    """Return all clusters in which the stack has nodes, with or without stack outputs."""
    state = _read_state(pulumi)
    return list(filter(None, map(state.unexported, state.names)))


def _of_cluster(state: _State, name: str) -> Iterator[Resource]:
    """Yield the resources that Oxide's components declared for one cluster."""
    identities = identities_of(state.deployment)
    inside = {
        identity.get("parent")
        for identity in identities
        if identity["inputs"]["cluster_name"] == name
    }
    for resource in state.resources:
        inputs = resource.get("inputs") or {}
        if resource.get("parent") in inside:
            inside.add(resource["urn"])
        if _is_declared_by_oxide(resource) and not resource.get("delete"):
            # Also match by the cluster name in the inputs or labels, because a separately declared
            # worker pool is not a child of its cluster's component.
            label = (unwrapped(inputs.get("labels")) or {}).get(naming.LABEL_CLUSTER)
            is_named = name in (inputs.get("cluster_name"), label)
            if len(state.names) <= 1 or resource["urn"] in inside or is_named:
                yield resource


def _is_declared_by_oxide(resource: Resource) -> bool:
    """A program can also make a component the parent of its own Kubernetes objects."""
    if TYPE_PREFIX not in resource["urn"]:
        return False
    if not resource["type"].startswith("kubernetes:"):
        return True
    if naming.TYPE_CILIUM_RELEASE in resource["urn"]:
        # This component accepts the program's provider, and passes its own to all children.
        inputs = resource.get("inputs") or {}
        return inputs.get("name") == "cilium" or "-metadata-policy" in resource["urn"]
    provider: str = resource.get("provider", "").rpartition("::")[0]
    return TYPE_PREFIX in provider and provider.endswith("-kubernetes")


def _outstanding(wanted: WantedNode | None, outputs: Mapping[str, Any]) -> set[str]:
    """Compare a node's desired state with the outputs of its `Node`."""
    if wanted is None or not outputs or outputs.get("pending"):
        return {"type", "Talos", "extensions", "config", "unfinished"}
    differs = {
        "type": outputs.get("server_type") not in (wanted.server_type, *wanted.fallback_types),
        "Talos": outputs.get("talos_version") != wanted.talos_version,
        "extensions": (outputs.get("schematic_id") or "") != wanted.schematic_id,
        "config": unpack(outputs.get("machine_configuration") or "") != wanted.config,
    }
    return {kind for kind in differs if differs[kind]}


def form_of(rosters: Iterable[Resource], resources: Iterable[Resource]) -> Form:
    """Return the form of the settings, which the provider of a cluster's rosters has recorded."""
    urns = {roster.get("provider", "").rpartition("::")[0] for roster in rosters}
    for provider in resources:
        if provider["urn"] in urns:
            return cast(Form, provider["inputs"].get(FORM) or "stack")
    return "stack"
