"""
The properties that Oxide reads from the state, by resource type.

Each has a default, because the state of an older release can lack it, and an export without
`--show-secrets` has it only as ciphertext if it is secret.
"""

import builtins
import json
from collections.abc import Mapping, Sequence
from typing import Any, Literal

from oxide_components.clients.hetzner import api
from oxide_components.common.facts.naming import KUBERNETES_PROVIDER
from oxide_components.common.facts.nodes import Endpoint, PlannedNode
from oxide_components.common.formats.paths import as_text
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.engine.properties import Properties, load
from oxide_components.engine.run import Run
from oxide_components.settings.schema.wait_conditions import WaitCondition

from .resource import RecordedResource, from_input, from_input_list, from_output, from_output_list
from .resource_types import ResourceType

type KubeconfigOutput = Literal["kubeconfig", "provider_kubeconfig"]


class StackRecord(RecordedResource):
    type_token = "pulumi:pulumi:Stack"


class ComponentRecord(RecordedResource):
    """The component that contains a cluster's control planes."""

    endpoint: str = from_output("endpoint", "")

    def kubeconfig(self, output: KubeconfigOutput) -> str:
        return str(self.outputs.get(output) or "")


class IdentityRecord(RecordedResource):
    type_token = ResourceType.CLUSTER_IDENTITY
    uid: str | None = from_output("uid", None)
    talos_version: str = from_output("talos_version", "")
    kubernetes_version: str = from_output("kubernetes_version", "")
    cilium_version: str = from_output("cilium_version", "")
    worker_subnet_cidr: str = from_output("worker_subnet_cidr", "")
    unpinned: Mapping[str, str] = from_input("unpinned", {})
    """An input, because setting a version to its current value does not update the outputs."""
    detects_admin_cidrs: bool = from_input("detect_admin_cidrs", False)
    access: str = from_input("access", "public")
    generation: float = from_output("generation", 1)


class AuthoritiesRecord(RecordedResource):
    type_token = ResourceType.AUTHORITIES
    generation: float = from_output("generation", 1)


class TalosSecretsRecord(RecordedResource):
    type_token = "talos:machine/secrets:Secrets"
    ca_certificate: str = from_output("clientConfiguration.caCertificate", "")


class RosterRecord(RecordedResource):
    type_token = ResourceType.ROSTER
    nodes: Sequence[PlannedNode] = from_input_list("nodes", PlannedNode)
    control_planes: Sequence[Endpoint] = from_input_list("control_planes", Endpoint)
    leaving: Sequence[PlannedNode] = from_output_list("leaving", PlannedNode)
    wait_for: Sequence[WaitCondition] = from_input_list("wait_for", WaitCondition)
    autoscaled_pools: Sequence[str] | None = from_input("autoscaled_pools", None)
    max_unavailable: int | None = from_input("max_unavailable", None)
    node_timeout: float | None = from_input("node_timeout", None)


class ApiGateRecord(RecordedResource):
    type_token = ResourceType.API_GATE
    kubeconfig: str = from_input("kubeconfig", "")
    addons: Sequence[str] = from_input("addons", ())
    restores: int | None = from_output("restores", None)
    refreshed_restores: int | None = from_output("refreshed_restores", None)
    claims_at_restore: Mapping[str, Mapping[str, Any]] = from_output("claims_at_restore", {})


class AutoscaledPoolRecord(RecordedResource):
    type_token = ResourceType.AUTOSCALED_POOL
    pool: str = from_input("pool", "")
    option: str = from_input("option", "")
    """The autoscaler's flag `--nodes`, in the form min:max:type:location:name."""
    fallback_options: Sequence[str] = from_input("fallback_options", ())


class CleanupRecord(RecordedResource):
    type_token = ResourceType.CLOUD_CLEANUP
    network_id: str = from_input("network_id", "")
    subnets: Sequence[str] = from_input("subnets", ())
    deletes_volumes: bool = from_input("delete_volumes", False)


class GuardRecord(RecordedResource):
    type_token = ResourceType.DESTROY_GUARD

    def readable_props[P: Properties](self, kind: builtins.type[P], run: Run) -> P | None:
        """Return None if the checks need a value that the state has only encrypted."""
        values = {**self.outputs, **self.inputs, "history": ""}
        if any(signature in json.dumps(values) for signature in SECRET_SIGNATURE):
            return None
        return load(kind, {**values, "urn": self.urn, "run": run})


class PassphraseRecord(RecordedResource):
    type_token = ResourceType.PASSPHRASE
    value: str = from_output("value", "")


class HetznerRecord(RecordedResource):
    """Any resource of the hcloud provider."""

    hetzner_name: str = from_input("name", "")
    reported_name: str = from_output("name", "")
    reported_id: str = from_output("id", "")
    """The program's state has the ID only as an output."""


class ServerRecord(HetznerRecord):
    type_token = api.SERVER
    public_address: str = from_output("ipv4Address", "")


class ServerNetworkRecord(HetznerRecord):
    type_token = "hcloud:index/serverNetwork:ServerNetwork"
    server_id: int | None = from_output("serverId", None)


class LoadBalancerNetworkRecord(HetznerRecord):
    type_token = "hcloud:index/loadBalancerNetwork:LoadBalancerNetwork"
    load_balancer_id: int | None = from_output("loadBalancerId", None)


class VolumeRecord(HetznerRecord):
    type_token = "hcloud:index/volume:Volume"
    server_id: int | None = from_input("serverId", None)


class LoadBalancerRecord(HetznerRecord):
    type_token = api.LOAD_BALANCER


class KubernetesProviderRecord(RecordedResource):
    type_token = KUBERNETES_PROVIDER
    kubeconfig: str = from_input("kubeconfig", "")
    identifier: str | None = from_input("clusterIdentifier", None)

    @property
    def reads_file(self) -> bool:
        """Whether it uses whichever context a kubeconfig file selects at the moment."""
        path = self.inputs.get("kubeconfig", "")
        is_path = isinstance(path, str) and "\n" not in path and not path.startswith("{")
        selectors = ("context", "cluster", "renderYamlToDirectory")
        return is_path and self.inputs.keys().isdisjoint(selectors)

    @property
    def forgets_unreachable(self) -> bool:
        return as_text(self.inputs.get("deleteUnreachable")) == "true"


class HelmReleaseRecord(RecordedResource):
    type_token = "kubernetes:helm.sh/v3:Release"
    release_name: str = from_input("name", "")
    version: str = from_input("version", "")
    installed_name: str = from_output("name", "")
    """The provider generates a name if the program sets none."""
    installed_values: Mapping[str, Any] = from_output("values", {})
