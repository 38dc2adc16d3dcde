"""
Rewrites the exported state of a stack with standalone components for a composed program.

    python3 migrate_standalone.py standalone.json composed.json

It needs only Python 3.15, reads no secret, and changes neither the stack nor the first file.
Oxide's CHANGELOG.md has all steps.
"""

import argparse
import json
import os
import sys
import uuid
from collections.abc import Iterator
from copy import deepcopy
from dataclasses import dataclass
from graphlib import TopologicalSorter
from ipaddress import IPv4Network
from pathlib import Path
from secrets import token_hex
from typing import Any

Resource = dict[str, Any]

OXIDE = "oxide:index:"
IDENTITY = f"{OXIDE}ClusterIdentity"
OPERATIONS = f"{OXIDE}Operations"
SERVER = "hcloud:index/server:Server"
SUBNET = "hcloud:index/networkSubnet:NetworkSubnet"
RELEASE = "kubernetes:helm.sh/v3:Release"

DECRYPTED_SECRET = '"1b47061264138c4ac30d75fd1eb44270", "plaintext":'
"""Pulumi's signature of a secret, followed by its value."""

OPTIONS = {
    "network_cidr": "--network-cidr",
    "pod_cidr": "--pod-cidr",
    "service_cidr": "--service-cidr",
    "node_cidr_mask_size": "--node-cidr-mask-size",
    "talos_version": "--talos-version",
    "kubernetes_version": "--kubernetes-version",
    "cilium_version": "--cilium-version",
    "routing_mode": "--routing-mode",
    "encryption": "--encryption",
}
"""The values of a cluster that a state may lack, and the options that provide them."""

CHOICES = {"routing_mode": ("tunnel", "native"), "encryption": ("none", "wireguard", "ipsec")}


class RefusedError(Exception):
    """The state cannot be rewritten. The message has the reason and the way out."""


class InexpressibleError(RefusedError):
    """No composed program describes the cluster."""

    def __init__(self, reason: str) -> None:
        way_out = "Keep your release of Oxide, and move to a new cluster with docs/move-in.md"
        super().__init__(f"a composed program cannot describe this cluster: {reason}. {way_out}")


class State:
    """The resources of an exported stack."""

    def __init__(self, resources: list[Resource]) -> None:
        self.resources = resources

    def get(self, urn: str) -> Resource:
        return next((resource for resource in self.resources if resource["urn"] == urn), {})

    def of_type(self, type_: str, *parents: Resource) -> list[Resource]:
        """Return the resources of a type. If there are `parents`, return only their children."""
        candidates = self.children(*parents) if parents else self.resources
        return [resource for resource in candidates if resource["type"] == type_]

    def children(self, *parents: Resource) -> list[Resource]:
        urns = {parent["urn"] for parent in parents}
        return [resource for resource in self.resources if resource.get("parent") in urns]

    def parent(self, resource: Resource) -> Resource:
        return self.get(resource.get("parent", ""))

    def parent_type(self, resource: Resource) -> str:
        return str(self.parent(resource).get("type"))

    def provider(self, resource: Resource) -> Resource:
        return self.get(resource["provider"].rpartition("::")[0])

    def add(self, resource: Resource, parent: Resource, name: str) -> Resource:
        resource |= {"urn": child_urn(parent, resource["type"], name), "parent": parent["urn"]}
        self.resources.append(resource)
        return resource

    def move(self, resource: Resource, parent: Resource, name: str) -> None:
        """Give a resource and its children new URNs."""
        children = self.children(resource)
        old_urn = resource["urn"]
        resource |= {"urn": child_urn(parent, resource["type"], name), "parent": parent["urn"]}
        self._replace_references(old_urn, [resource["urn"]])
        for child in children:
            self.move(child, resource, name_of(child))

    def remove(self, resource: Resource) -> None:
        self.resources.remove(resource)
        self._replace_references(resource["urn"], [])

    def in_order(self) -> list[Resource]:
        """Return the resources with each after those that it refers to, as Pulumi requires."""
        by_urn = {resource["urn"]: resource for resource in self.resources}
        graph = {urn: list(references(resource)) for urn, resource in by_urn.items()}
        return [by_urn[urn] for urn in TopologicalSorter(graph).static_order() if urn in by_urn]

    def _replace_references(self, old_urn: str, new_urns: list[str]) -> None:
        for resource in self.resources:
            for urns in urn_lists(resource):
                if old_urn in urns:
                    urns[:] = [*(urn for urn in urns if urn != old_urn), *new_urns]
            for key in ("parent", "deletedWith"):
                if resource.get(key) == old_urn:
                    del resource[key]
                    resource.update((key, urn) for urn in new_urns)


def name_of(resource: Resource) -> str:
    return str(resource["urn"].split("::", 3)[3])


def child_urn(parent: Resource, type_: str, name: str) -> str:
    stack, project, types, _ = parent["urn"].split("::", 3)
    qualified_type = type_ if types == "pulumi:pulumi:Stack" else f"{types}${type_}"
    return f"{stack}::{project}::{qualified_type}::{name}"


def urn_lists(resource: Resource) -> list[list[str]]:
    by_property = resource.get("propertyDependencies", {})
    lists = [resource.get("dependencies"), resource.get("replaceWith"), *by_property.values()]
    return [urns for urns in lists if urns]


def references(resource: Resource) -> Iterator[str]:
    for urns in urn_lists(resource):
        yield from urns
    yield from (resource[key] for key in ("parent", "deletedWith") if key in resource)
    if "provider" in resource:
        yield resource["provider"].rpartition("::")[0]


def set_properties(resource: Resource, **values: Any) -> None:
    for part in ("inputs", "outputs"):
        resource.setdefault(part, {}).update(values)


def only(resources: list[Resource], reason: str) -> Resource:
    """Return the one resource. `reason` describes the cluster if there is none, or several."""
    if len(resources) != 1:
        raise InexpressibleError(reason)
    return resources[0]


def is_public(server: Resource) -> bool:
    return bool(server["inputs"]["publicNets"][0]["ipv4Enabled"])


def subnet_id(server: Resource) -> str:
    return str(server["inputs"]["networks"][0]["subnetId"])


@dataclass(kw_only=True)
class Cluster:
    """The resources of one cluster of standalone components."""

    name: str
    plane: Resource
    roster: Resource
    control_planes: list[Resource]
    pools: list[Resource]
    workers: list[Resource]
    control_subnet: Resource
    worker_subnet: Resource
    secrets: Resource
    release: Resource
    balancer: Resource | None
    identity: Resource | None


def standalone_planes(state: State) -> Iterator[Resource]:
    """Any other `ControlPlane` has a `ClusterIdentity` in its `Cluster` or its `Operations`."""
    owners = {identity.get("parent") for identity in state.of_type(IDENTITY)}
    for plane in state.of_type(f"{OXIDE}ControlPlane"):
        operations = child_urn(state.parent(plane), OPERATIONS, name_of(plane))
        if state.parent_type(plane) != f"{OXIDE}Cluster" and operations not in owners:
            yield plane


def find_cluster(state: State, plane: Resource) -> Cluster:
    if not state.of_type(f"{OXIDE}ApiGate", plane):
        raise unfinished(f"the creation of ControlPlane {name_of(plane)}")
    (roster,) = state.of_type(f"{OXIDE}Roster", plane)
    name = roster["inputs"]["cluster_name"]
    control_planes = state.of_type(SERVER, plane)
    # A pool that joins another cluster stays as it is.
    workers = members(state, SERVER, "WorkerPool", name)
    own_rosters = [
        other
        for other in state.of_type(f"{OXIDE}Roster")
        if other is not roster and other["inputs"]["cluster_name"] == name
    ]
    if any(state.parent_type(other) != f"{OXIDE}WorkerPool" for other in own_rosters):
        raise InexpressibleError(f"another cluster of this stack also has the name {name}")
    pools = {child["parent"]: state.parent(child) for child in (*workers, *own_rosters)}
    subnets = [s for s in state.of_type(SUBNET) if state.parent_type(s) == f"{OXIDE}Network"]
    control_subnet = only(
        [s for s in subnets if s["id"] == subnet_id(control_planes[0]) and is_named(s, "control")],
        "its control planes are not in the control plane subnet of a Network component",
    )
    worker_subnet = only(
        [s for s in subnets if s["parent"] == control_subnet["parent"] and is_named(s, "worker")],
        "its Network component has no worker subnet",
    )
    balancers = members(state, "hcloud:index/loadBalancer:LoadBalancer", "ApiLoadBalancer", name)
    identities = [i for i in state.of_type(IDENTITY) if i["inputs"]["cluster_name"] == name]
    return Cluster(
        name=name,
        plane=plane,
        roster=roster,
        control_planes=control_planes,
        pools=list(pools.values()),
        workers=workers,
        control_subnet=control_subnet,
        worker_subnet=worker_subnet,
        secrets=find_secrets(state, plane),
        release=find_release(state, plane),
        balancer=state.parent(balancers[0]) if balancers else None,
        identity=identities[0] if identities else None,
    )


def members(state: State, type_: str, component: str, cluster_name: str) -> list[Resource]:
    """Return a cluster's resources of one type whose parent is such a component."""
    return [
        resource
        for resource in state.of_type(type_)
        if state.parent_type(resource) == OXIDE + component
        and resource["inputs"].get("labels", {}).get("cluster") == cluster_name
    ]


def is_named(subnet: Resource, role: str) -> bool:
    return name_of(subnet).endswith(f"-{role}")


def find_secrets(state: State, plane: Resource) -> Resource:
    (kubeconfig,) = state.of_type("talos:cluster/kubeconfig:Kubeconfig", plane)
    used = map(state.get, kubeconfig.get("dependencies", ()))
    secrets = [
        resource for resource in used if state.parent_type(resource) == f"{OXIDE}TalosSecrets"
    ]
    return only(secrets, "its secrets do not come from a TalosSecrets component")


def find_release(state: State, plane: Resource) -> Resource:
    """Return Cilium's release. Among several, return the one whose provider uses this plane."""
    releases = [
        release
        for release in state.of_type(RELEASE)
        if state.parent_type(release) == f"{OXIDE}CiliumRelease"
        and state.parent_type(state.provider(release)) not in (OPERATIONS, f"{OXIDE}Cluster")
    ]
    if len(releases) > 1:
        own = {child["urn"] for child in state.children(plane)}
        releases = [r for r in releases if own.intersection(references(state.provider(r)))]
    return only(releases, "its CNI is not from one CiliumRelease component of this stack")


def unfinished(subject: str) -> RefusedError:
    return RefusedError(
        f"{subject} has not finished. Run `pulumi up` with your old program and release of Oxide, "
        "and export the state again"
    )


def check_removals(state: State, cluster: Cluster) -> None:
    servers = {server["inputs"]["name"] for server in (*cluster.control_planes, *cluster.workers)}
    for roster in state.of_type(f"{OXIDE}Roster", cluster.plane, *cluster.pools):
        for key in ("leaving", "superseded"):
            for node in roster["outputs"].get(key) or ():
                if node["name"] in servers:
                    raise unfinished(f"the removal of {node['name']}")


def check_addresses(state: State, cluster: Cluster) -> None:
    subnet = IPv4Network(cluster.control_subnet["inputs"]["ipRange"])
    for index, endpoint in enumerate(cluster.roster["inputs"]["control_planes"]):
        require_address(endpoint["name"], endpoint["private_address"], str(subnet[11 + index]))
    if cluster.balancer:
        type_ = "hcloud:index/loadBalancerNetwork:LoadBalancerNetwork"
        for attachment in state.of_type(type_, cluster.balancer):
            require_address("its API load balancer", attachment["inputs"]["ip"], str(subnet[-2]))
    elif state.of_type("hcloud:index/loadBalancerTarget:LoadBalancerTarget", cluster.plane):
        raise InexpressibleError("its API load balancer is not an ApiLoadBalancer component")
    for worker in cluster.workers:
        name = worker["inputs"]["name"]
        if subnet_id(worker) != cluster.worker_subnet["id"]:
            raise InexpressibleError(f"{name} is not in the worker subnet of its Network component")
        if is_public(worker) and not all(map(is_public, cluster.control_planes + cluster.workers)):
            raise InexpressibleError(f"{name} has a public IP address, but other nodes have none")


def require_address(owner: str, actual: str, composed: str) -> None:
    if actual != composed:
        raise InexpressibleError(f"{owner} has the private IP address {actual}, not {composed}")


def encryption_of(helm_values: dict[str, Any]) -> Any:
    """Return how Cilium encrypts traffic, or None if a secret hides that."""
    encryption = helm_values.get("encryption", {})
    if "ciphertext" in helm_values or "ciphertext" in json.dumps(encryption):
        return None
    return encryption.get("type", "ipsec") if encryption.get("enabled") else "none"


def cluster_values(state: State, cluster: Cluster, given: dict[str, Any]) -> dict[str, Any]:
    """Prefer what the resources have: nothing made them follow a standalone `ClusterIdentity`."""
    subnet = cluster.control_subnet["inputs"]
    networks = state.of_type("hcloud:index/network:Network", state.parent(cluster.control_subnet))

    def recorded(type_: str, key: str) -> Any:
        inputs = [resource["inputs"] for resource in state.of_type(f"{OXIDE}{type_}")]
        return next((i.get(key) for i in inputs if i["cluster_name"] == cluster.name), None)

    helm_values = cluster.release["inputs"].get("values", {})
    has_public_planes = is_public(cluster.control_planes[0])
    observed = {
        "cluster_name": cluster.name,
        "network_cidr": networks[0]["inputs"]["ipRange"] if networks else None,
        "network_id": 0 if networks else subnet["networkId"],
        "network_zone": subnet["networkZone"],
        "control_subnet_cidr": subnet["ipRange"],
        "worker_subnet_cidr": cluster.worker_subnet["inputs"]["ipRange"],
        "access": "public" if has_public_planes else "private",
        "worker_access": "public"
        if has_public_planes and all(map(is_public, cluster.workers))
        else "private",
        "routing_mode": helm_values.get("routingMode"),
        "encryption": encryption_of(helm_values),
        "talos_version": recorded("Node", "talos_version"),
        "kubernetes_version": recorded("KubernetesVersion", "version"),
        "cilium_version": cluster.release["inputs"].get("version"),
    }
    values = {
        "contract": cluster.secrets["outputs"]["talosVersion"],
        **given,
        **(cluster.identity["inputs"] if cluster.identity else {}),
        # An encrypted value is a dictionary.
        **{key: value for key, value in observed.items() if isinstance(value, str | int)},
    }
    if missing := [option for key, option in OPTIONS.items() if key not in values]:
        raise RefusedError(
            f"the state lacks values of the cluster {cluster.name}. Take them from your old "
            f"program, and run this command again with {', '.join(missing)}"
        )
    return values


def node_profiles(cluster: Cluster, encryption: str) -> str:
    """Oxide reads the cluster's pools from this record, and whether WireGuard must stay on."""
    profile = {
        "has_servers": True,
        "has_wireguard": encryption == "wireguard",
        "control_subnet": cluster.control_subnet["inputs"]["ipRange"],
        "worker_subnet": cluster.worker_subnet["inputs"]["ipRange"],
    }
    pools = dict.fromkeys(node["pool"] for node in cluster.roster["outputs"]["nodes"])
    return json.dumps([{"pool": pool, **profile} for pool in pools])


def move_identity(
    state: State, cluster: Cluster, operations: Resource, values: dict[str, Any]
) -> None:
    """With an identity in the state, a cluster gets none of the defaults of a new one."""
    name = f"{name_of(operations)}-identity"
    if identity := cluster.identity:
        state.move(identity, operations, name)
    else:
        identity = state.add(
            {"type": IDENTITY, "custom": True, "id": cluster.name}, operations, name
        )
        labels = cluster.control_planes[0]["outputs"]["labels"]
        identity["outputs"] = {"uid": labels.get("cluster-uid") or token_hex(8)}
    identity["provider"] = cluster.roster["provider"]
    properties = dict(values)
    properties["node_profiles"] = node_profiles(cluster, properties.pop("encryption"))
    set_properties(identity, **properties)


def move_pools(state: State, cluster: Cluster, operations: Resource) -> None:
    """Hand the workers over to the control plane's `Roster` and rolling update."""
    planes = [node for node in cluster.roster["outputs"]["nodes"] if node["role"] != "worker"]
    workers = [node for pool in cluster.pools for node in nodes_of(state, pool)]
    set_properties(cluster.roster, nodes=[*planes, *workers])
    for resource in state.children(*cluster.pools):
        if not resource["type"].startswith(OXIDE):
            continue
        resource["provider"] = cluster.roster["provider"]
        match resource["type"].removeprefix(OXIDE):
            case "Node" | "NodeConfig":
                state.move(resource, operations, name_of(resource))
            case "Deletion" if resource["inputs"].get("kind", "server") == "server":
                set_properties(resource, is_composed=True)
            case "Roster" | "ReplacedWorkers" | "RunningKubernetes" | "ConfigCheck":
                # If Pulumi deleted a pool's `ReplacedWorkers`, the workers would be wiped.
                state.remove(resource)


def nodes_of(state: State, pool: Resource) -> list[dict[str, Any]]:
    """People can rename servers, so use them only if the pool's `join` had no credentials."""
    if rosters := state.of_type(f"{OXIDE}Roster", pool):
        return list(rosters[0]["outputs"]["nodes"])
    return [planned_node(server) for server in state.of_type(SERVER, pool)]


def planned_node(server: Resource) -> dict[str, Any]:
    inputs = server["inputs"]
    return {
        "name": inputs["name"],
        "role": "worker",
        "pool": inputs["labels"]["pool"],
        "index": int(inputs["labels"]["index"]),
        "location": inputs["location"],
    }


def move_cilium(state: State, cluster: Cluster, operations: Resource) -> None:
    """Give the release and the policies the names and the provider of a composed cluster."""
    component = state.parent(cluster.release)
    provider = deepcopy(state.provider(cluster.release)) | {"id": str(uuid.uuid4())}
    # With a fixed identifier, another kubeconfig replaces no object.
    set_properties(provider, clusterIdentifier=cluster.name)
    state.add(provider, operations, f"{name_of(operations)}-kubernetes")
    for resource in state.children(component):
        suffix = name_of(resource).removeprefix(name_of(component))
        if resource is cluster.release or suffix.startswith("-metadata-policy"):
            state.move(resource, component, f"{cluster.name}-cilium{suffix}")
            resource["provider"] = f"{provider['urn']}::{provider['id']}"
        if suffix in ("", "-metadata-policy"):
            resource["retainOnDelete"] = True


def migrate_cluster(state: State, plane: Resource, given: dict[str, Any]) -> list[str]:
    """Rewrite one cluster, and return what was done."""
    cluster = find_cluster(state, plane)
    check_removals(state, cluster)
    check_addresses(state, cluster)
    values = cluster_values(state, cluster, given)
    if values["encryption"] == "ipsec":
        raise InexpressibleError("it uses IPsec with your own key, which Oxide would replace")

    name = name_of(plane)
    parent = state.parent(plane)
    operations = state.get(child_urn(parent, OPERATIONS, name))
    operations = operations or state.add({"type": OPERATIONS, "custom": False}, parent, name)
    move_pools(state, cluster, operations)
    move_identity(state, cluster, operations, values)
    move_cilium(state, cluster, operations)
    for check in state.of_type(f"{OXIDE}ConfigCheck", plane):
        state.remove(check)
    if cluster.balancer:
        move_balancer(state, cluster.balancer, operations)
    # An old program would remove the workers from the roster. Old releases refuse this version.
    set_properties(state.provider(cluster.roster), oxide_version="0.15.0")

    report = [
        f"Moved the records of the cluster {cluster.name} to their places in a composed cluster:",
        "its identity, workers, Cilium release and any API load balancer. Its program needs:",
        f"  ControlPlane {name}: cluster_name {cluster.name}, count {len(cluster.control_planes)}",
    ]
    for pool in cluster.pools:
        report.append(f"  WorkerPool {name_of(pool)}: count {len(state.of_type(SERVER, pool))}")
    return [*report, "It has these values:", *(f"  {key}: {values[key]}" for key in OPTIONS)]


def move_balancer(state: State, balancer: Resource, operations: Resource) -> None:
    old_name = name_of(balancer)
    name = f"{name_of(operations)}-api"
    state.move(balancer, operations, name)
    for child in state.children(balancer):
        state.move(child, balancer, name + name_of(child).removeprefix(old_name))


def migrate(export: dict[str, Any], given: dict[str, Any]) -> list[str]:
    """Rewrite an exported stack in place, and return what was done."""
    deployment = export["deployment"]
    state = State(deployment.get("resources") or [])
    planes = list(standalone_planes(state))
    if not planes:
        raise RefusedError("this stack has no standalone ControlPlane, and needs no migration")
    if DECRYPTED_SECRET in json.dumps(deployment):
        raise RefusedError("the secrets are not encrypted. Export the state without --show-secrets")
    is_replacing = any(r.get("delete") or r.get("pendingReplacement") for r in state.resources)
    if deployment.get("pending_operations") or is_replacing:
        raise unfinished("the last update")
    report = [line for plane in planes for line in migrate_cluster(state, plane, given)]
    deployment["resources"] = state.in_order()
    return report


def read_export(file: Path) -> dict[str, Any]:
    try:
        export = json.loads(file.read_bytes())
    except ValueError:
        export = None
    if not (isinstance(export, dict) and "deployment" in export):
        raise RefusedError(f"{file} is not the output of `pulumi stack export`")
    return export


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("standalone", type=Path, help="the output of `pulumi stack export`")
    parser.add_argument("composed", type=Path, help="a new file, for `pulumi stack import`")
    for key, option in OPTIONS.items():
        kind = int if key == "node_cidr_mask_size" else str
        text = "only used if the state lacks this value"
        parser.add_argument(option, type=kind, choices=CHOICES.get(key), help=text)
    options = parser.parse_args(arguments)
    given = {key: value for key in OPTIONS if (value := getattr(options, key))}
    try:
        export = read_export(options.standalone)
        report = migrate(export, given)
        descriptor = os.open(options.composed, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        sys.exit(f"Nothing was written: {options.composed} exists. Choose another name")
    except (RefusedError, OSError) as error:
        sys.exit(f"Nothing was written: {error}")
    with open(descriptor, "w", encoding="utf-8") as file:
        json.dump(export, file, indent=4)
    print(*report, sep="\n")
    print(f"Wrote {options.composed}, for `pulumi stack import`.")
    print(f"Keep {options.standalone} until `pulumi up` has succeeded.")


if __name__ == "__main__":
    main()
