"""One cluster as the stack's state describes it: what the last `pulumi up` wanted, and left open."""

import json
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any, Final

from oxide_components.engine.compression import unpack
from oxide_components.facts import naming
from oxide_components.facts.nodes import Endpoint, WantedNode
from oxide_components.hetzner.api import SERVER

from .accounts import Accounts, stack_account
from .stack import PulumiCli, exported, identities_of, outputs_of, resources_of

Resource = Mapping[str, Any]

_OWN: Final = "oxide:index:"
_NEEDED: Final = ("nodes", "kubeconfig", "talosconfig")
_SECRET_MARK: Final = "4dabf18193072939515e22adb298388d"


@dataclass(frozen=True, kw_only=True)
class RecordedNode:
    """A node that the stack declares."""

    name: str
    role: str
    pool: str
    private_address: str
    public_address: str
    has_server: bool
    """Whether the state has its server."""
    wanted: WantedNode | None
    """None if no run has got as far as this node."""
    kubernetes_version: str
    held: Mapping[str, str]
    """The settings that hold changes back, by the kind of drift that they explain."""

    @property
    def is_control_plane(self) -> bool:
        return self.role == naming.ROLE_CONTROL_PLANE


class RecordedCluster:
    """The cluster of a stack. The outputs can be older than the resources after a failed run."""

    def __init__(
        self,
        outputs: Mapping[str, Any],
        deployment: Mapping[str, Any],
        accounts: Accounts,
        stack: str | None,
    ) -> None:
        self.outputs, self.deployment, self.accounts, self.stack = (
            outputs,
            deployment,
            accounts,
            stack,
        )
        self.join: Mapping[str, Any] = outputs.get("join") or {}
        everything = resources_of(deployment)
        identities = identities_of(deployment)
        own = (one for one in identities if self.join.get("identity") in (None, one["urn"]))
        identity = next(own, {})
        self.identity: Mapping[str, Any] = identity.get("outputs") or {}
        self.name: str = self.identity.get("cluster_name") or self.join.get("name") or ""
        self._resources = list(_of_cluster(everything, identity if len(identities) > 1 else None))
        self.account = self.accounts.of(identity)
        self.server_ids = {
            naming.node_name(given["name"], given.get("labels") or {}): str(one.get("id"))
            for one in self._resources
            if one["type"] == SERVER and (given := one["inputs"])
        }
        """The servers in the state by the names of their nodes, also those of removed nodes."""
        self.nodes = list(self._nodes())

    @property
    def control_planes(self) -> list[Endpoint]:
        return [
            Endpoint(
                name=node.name,
                private_address=node.private_address,
                public_address=node.public_address or node.private_address,
            )
            for node in self.nodes
            if node.is_control_plane and node.private_address
        ]

    def inputs(self, kind: str) -> list[dict[str, Any]]:
        """Return the inputs of the resources of a type. Oxide's own need no prefix."""
        return self._properties(kind, "inputs")

    def unfinished(self) -> Iterator[tuple[str, str]]:
        """Yield the name of each resource whose last change has failed, and the reason."""
        for one in self._resources:
            if errors := one.get("initErrors"):
                yield _name(one), " ".join(str(errors[0]).split())

    def interrupted(self) -> list[str]:
        """Return the names of the resources that a run is changing, or was when it was killed."""
        begun = self.deployment["deployment"].get("pending_operations") or ()
        return [_name(one["resource"]) for one in begun]

    def _properties(self, kind: str, part: str) -> list[dict[str, Any]]:
        found = (one for one in self._resources if one["type"] in (kind, f"{_OWN}{kind}"))
        return [_plain(one.get(part) or {}) for one in found]

    def _by_node(self, kind: str, part: str) -> dict[str, dict[str, Any]]:
        return {one.get("node_name", ""): one for one in self._properties(kind, part)}

    def _nodes(self) -> Iterator[RecordedNode]:
        shown = {one["name"]: one for one in self.outputs["nodes"]}
        rosters = self.inputs("Roster")
        planned = [node for one in rosters for node in one.get("nodes") or ()] or shown.values()
        ways = {node["name"]: node for one in rosters for node in one.get("control_planes") or ()}
        turns, configs = self._by_node("Node", "inputs"), self._by_node("NodeConfig", "inputs")
        reached = self._by_node("Node", "outputs")
        upgrade = {"Kubernetes": next(iter(self.inputs("KubernetesVersion")), {}).get("held")}
        for node in planned:
            name = node["name"]
            given = {**turns.get(name, {}), **configs.get(name, {})}
            where, output = {**given, **ways.get(name, {})}, shown.get(name, {})
            held = {"Talos": given.get("held"), "extensions": given.get("held"), **upgrade}
            if name in (given.get("skip_nodes") or ()):
                held = dict.fromkeys([*held, "type", "config", "unfinished"], "rollout.skipNodes")
            yield RecordedNode(
                name=name,
                role=node["role"],
                pool=node["pool"],
                private_address=output.get("privateAddress") or where.get("private_address") or "",
                public_address=output.get("publicAddress", where.get("public_address")) or "",
                has_server=name in self.server_ids,
                wanted=self._wanted(given, reached.get(name, {})),
                kubernetes_version=self.identity.get("kubernetes_version", ""),
                held={kind: setting for kind, setting in held.items() if setting},
            )

    def _wanted(self, given: Mapping[str, Any], reached: Mapping[str, Any]) -> WantedNode | None:
        if not given.get("server_type"):
            return None
        schematic, is_unfinished = given.get("schematic_id") or "", bool(reached.get("pending"))
        return WantedNode(
            name=given["node_name"],
            role=given["role"],
            pool=given["pool"],
            server_type=given["server_type"],
            fallback_types=given.get("fallback_types") or (),
            config=unpack(given.get("machine_configuration") or ""),
            # A failed run leaves the old version in the nodes that it has not reached.
            talos_version=self.identity.get("talos_version") or given["talos_version"],
            schematic_id=schematic,
            needs_schematic=schematic != (reached.get("schematic_id") or schematic),
            is_unfinished=is_unfinished,
        )


def recorded_cluster(pulumi: PulumiCli) -> RecordedCluster:
    """Return the cluster that the command line names, or the only one."""
    outputs, state, accounts = _read(pulumi)
    return RecordedCluster(
        outputs_of(outputs, pulumi.cluster, _NEEDED), state, accounts, pulumi.stack
    )


def recorded_clusters(pulumi: PulumiCli) -> list[RecordedCluster]:
    """Return all clusters that the stack exports."""
    outputs, state, accounts = _read(pulumi)
    exports = (one for one in (outputs, *outputs.values()) if isinstance(one, dict))
    return [
        RecordedCluster(one, state, accounts, pulumi.stack)
        for one in exports
        if one.keys() >= {*_NEEDED}
    ]


def _read(pulumi: PulumiCli) -> tuple[dict[str, Any], dict[str, Any], Accounts]:
    """Return the outputs, the state and the accounts. Each call of Pulumi can take a second."""
    with ThreadPoolExecutor() as threads:
        account = threads.submit(stack_account, pulumi)
        deployment = exported(pulumi, "--show-secrets")
    roots = (one for one in resources_of(deployment) if one["type"] == "pulumi:pulumi:Stack")
    outputs = _plain(next(roots, {}).get("outputs") or {})
    return outputs, deployment, Accounts(pulumi, deployment, account.result())


def _of_cluster(resources: Sequence[Resource], identity: Resource | None) -> Iterator[Resource]:
    """Select what Oxide's components have declared; with an identity, only for its cluster."""
    inside = {identity["parent"]} if identity else set()
    name = identity["inputs"]["cluster_name"] if identity else None
    for one in resources:
        inputs = one.get("inputs") or {}
        labels = inputs.get("labels") or {}
        if one.get("parent") in inside:
            inside.add(one["urn"])
        # A pool beside its cluster is no child of it.
        is_named = name in (inputs.get("cluster_name"), labels.get(naming.LABEL_CLUSTER))
        is_own = identity is None or one["urn"] in inside or is_named
        if is_own and _OWN in one["urn"] and not one.get("delete"):
            yield one


def _name(resource: Resource) -> str:
    node = (resource.get("inputs") or {}).get("node_name")
    return str(node or resource["urn"].rpartition("::")[2])


def _plain(value: Any) -> Any:
    """Unwrap the secrets in a value of a state that was exported with `--show-secrets`."""
    if isinstance(value, list):
        return [_plain(one) for one in value]
    if not isinstance(value, dict):
        return value
    if _SECRET_MARK in value and "plaintext" in value:
        return _plain(json.loads(value["plaintext"]))
    return {key: _plain(one) for key, one in value.items()}
