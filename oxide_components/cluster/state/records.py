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
from oxide_components.common.facts.firewall_rules import FOR_APIS, FOR_CURRENT
from oxide_components.common.facts.naming import KUBERNETES_PROVIDER
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.formats.paths import as_text
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.engine.life_cycle import INTERRUPTED
from oxide_components.engine.properties import Properties, load, record
from oxide_components.engine.resource import FORM, HCLOUD_PROVIDER, PACKAGE, TOKEN
from oxide_components.engine.run import Run
from oxide_components.errors import Form
from oxide_components.settings.schema.wait_conditions import WaitCondition

from .resource import RecordedResource, from_input, from_input_list, from_output, from_output_list
from .resource_types import RELEASE_TYPE, ResourceType

type KubeconfigOutput = Literal["kubeconfig", "provider_kubeconfig"]


class StackRecord(RecordedResource):
    type_token = "pulumi:pulumi:Stack"

    @property
    def exported(self) -> dict[str, Any]:
        return dict(self.outputs)


class OxideRecord(RecordedResource):
    """The properties that several of Oxide's own types have."""

    kubeconfig: str = from_input("kubeconfig", "")
    talosconfig: str = from_input("talosconfig", "")
    node_profiles: str = from_input("node_profiles", "")
    """The patches of each kind of node, compressed."""
    snapshot_directory: str = from_input("etcd_snapshot_directory", "")
    restore_from: str = from_input("restore_from", "")
    was_interrupted: bool = from_output(INTERRUPTED, False)


class ComponentRecord(RecordedResource):
    """The component that contains a cluster's control planes."""

    endpoint: str = from_output("endpoint", "")

    def kubeconfig(self, output: KubeconfigOutput) -> str:
        return str(self.outputs.get(output) or "")


class IdentityRecord(OxideRecord):
    type_token = ResourceType.CLUSTER_IDENTITY
    uid: str | None = from_output("uid", None)
    talos_version: str = from_output("talos_version", "")
    kubernetes_version: str = from_output("kubernetes_version", "")
    cilium_version: str = from_output("cilium_version", "")
    wanted_talos_version: str = from_input("talos_version", "")
    wanted_kubernetes_version: str = from_input("kubernetes_version", "")
    is_restore: bool = from_input("is_restore", False)
    worker_subnet_cidr: str = from_output("worker_subnet_cidr", "")
    unpinned: Mapping[str, str] = from_input("unpinned", {})
    """An input, because setting a version to its current value does not update the outputs."""
    detects_admin_cidrs: bool = from_input("detect_admin_cidrs", False)
    access: str = from_input("access", "public")
    generation: float = from_output("generation", 1)


class AuthoritiesRecord(RecordedResource):
    type_token = ResourceType.AUTHORITIES
    generation: float = from_output("generation", 1)
    keyring: str = from_output("keyring", "")


class RotationPassRecord(RecordedResource):
    type_token = ResourceType.ROTATION_PASS
    stage: str = from_output("stage", "")
    is_complete: bool = from_output("is_complete", False)


class BootstrapRecord(OxideRecord):
    type_token = ResourceType.BOOTSTRAP


class ConfigCheckRecord(OxideRecord):
    type_token = ResourceType.CONFIG_CHECK


class ReplacedWorkersRecord(OxideRecord):
    type_token = ResourceType.REPLACED_WORKERS


class NodeConfigRecord(RecordedResource):
    type_token = ResourceType.NODE_CONFIG
    role: str = from_input("role", "")
    image_id: str = from_input("image_id", "")


class NodeRecord(RecordedResource):
    type_token = ResourceType.NODE
    role: str = from_input("role", "")
    private_address: str = from_input("private_address", "")
    public_address: str = from_input("public_address", "")
    server_id: str = from_input("server_id", "")
    server_urn: str = from_input("server_urn", "")
    server_type: str = from_input("server_type", "")
    talos_version: str = from_input("talos_version", "")
    is_talos_chosen: bool = from_input("is_chosen", True)
    schematic_id: str = from_input("schematic_id", "")
    held: str = from_input("held", "")
    skip_nodes: Sequence[str] = from_input("skip_nodes", ())
    is_pending: bool = from_output("pending", False)
    applied_server_type: str = from_output("server_type", "")
    applied_talos_version: str = from_output("talos_version", "")
    applied_schematic_id: str = from_output("schematic_id", "")
    applied_config: str = from_output("machine_configuration", "")
    """Compressed."""

    @property
    def has_outputs(self) -> bool:
        return bool(self.outputs)

    def with_inputs_of(self, config: NodeConfigRecord | None) -> NodeRecord:
        """A run records a node's `NodeConfig` first, and may never reach its `Node`."""
        return self.with_inputs({**self.inputs, **(config.inputs if config else {})})


class KubernetesVersionRecord(RecordedResource):
    type_token = ResourceType.KUBERNETES_VERSION
    version: str = from_input("version", "")
    held: str = from_input("held", "")
    applied_version: str = from_output("version", "")
    is_pending: bool = from_output("pending", False)


class TalosImageRecord(RecordedResource):
    type_token = ResourceType.TALOS_IMAGE
    architecture: str = from_output("architecture", "")
    image_id: str | None = from_output("image_id", None)
    """None if a refresh has found no image."""


class ReleaseDriftRecord(RecordedResource):
    type_token = ResourceType.RELEASE_DRIFT
    releases: Sequence[str] = from_input("releases", ())


class TalosSecretsRecord(RecordedResource):
    type_token = "talos:machine/secrets:Secrets"
    ca_certificate: str = from_output("clientConfiguration.caCertificate", "")


@record
class RosterEntry:
    name: str
    role: str = ""
    pool: str = ""


class RosterRecord(OxideRecord):
    type_token = ResourceType.ROSTER
    nodes: Sequence[RosterEntry] = from_input_list("nodes", RosterEntry)
    control_planes: Sequence[Endpoint] = from_input_list("control_planes", Endpoint)
    leaving: Sequence[RosterEntry] = from_output_list("leaving", RosterEntry)
    wait_for: Sequence[WaitCondition] = from_input_list("wait_for", WaitCondition)
    autoscaled_pools: Sequence[str] | None = from_input("autoscaled_pools", None)
    max_unavailable: int | None = from_input("max_unavailable", None)
    node_timeout: float | None = from_input("node_timeout", None)


class ApiGateRecord(OxideRecord):
    type_token = ResourceType.API_GATE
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
    config: str = from_input("config", "")
    """The hash of the nodes' config, which their servers have as a label."""
    held: str = from_input("held", "")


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
    location: str = from_input("location", "")
    public_address: str = from_output("ipv4Address", "")


class PrimaryIpRecord(HetznerRecord):
    type_token = api.PRIMARY_IP
    address: str = from_output("ipAddress", "")


class FirewallRecord(HetznerRecord):
    type_token = api.FIREWALL
    rules: Sequence[Mapping[str, Any]] = from_input("rules", ())

    @property
    def admin_cidrs(self) -> list[str]:
        rules = self._described(*FOR_APIS)
        return [*(rule.get("sourceIps") or ()) for rule in rules]

    @property
    def allows_current(self) -> bool:
        return bool(self._described(FOR_CURRENT))

    @property
    def sources_by_port(self) -> list[tuple[str | None, Sequence[str] | None]]:
        return [(rule.get("port"), rule.get("sourceIps")) for rule in self.rules]

    def _described(self, *endings: str) -> list[Mapping[str, Any]]:
        return [rule for rule in self.rules if str(rule.get("description")).endswith(endings)]


class PartRecord(HetznerRecord):
    """A subnet or route of a network, or an attachment, service or target of a load balancer."""

    network_id: int | str = from_input("networkId", "")
    load_balancer_id: int | str = from_input("loadBalancerId", "")
    subnet_id: str = from_input("subnetId", "")
    server_id: int | str = from_input("serverId", "")
    ip_range: str = from_input("ipRange", "")
    destination: str = from_input("destination", "")
    gateway: str = from_input("gateway", "")
    listen_port: int | str = from_input("listenPort", "")
    is_public: bool = from_input("enablePublicInterface", True)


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


class ProviderRecord(RecordedResource):
    @property
    def is_default(self) -> bool:
        # Pulumi reserves names that start with "default" for default providers.
        return self.name.startswith("default")


class HcloudProviderRecord(ProviderRecord):
    type_token = "pulumi:providers:hcloud"
    token_key = "token"
    token: str = from_input(token_key, "")
    endpoint: str = from_input("endpoint", "")


class OxideProviderRecord(ProviderRecord):
    type_token = f"pulumi:providers:{PACKAGE}"
    token_key = TOKEN
    token: str = from_input(token_key, "")
    hcloud_provider: str = from_input(HCLOUD_PROVIDER, "")
    """The URN of the explicit provider whose account it uses."""
    form: Form = from_input(FORM, "stack")


class KubernetesProviderRecord(ProviderRecord):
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
    def skips_unreachable(self) -> bool:
        return self.inputs.get("skipUpdateUnreachable") == "true"

    @property
    def forgets_unreachable(self) -> bool:
        return as_text(self.inputs.get("deleteUnreachable")) == "true"


class HelmReleaseRecord(RecordedResource):
    type_token = RELEASE_TYPE
    release_name: str = from_input("name", "")
    version: str = from_input("version", "")
    installed_name: str = from_output("name", "")
    """The provider generates a name if the program sets none."""
    installed_values: Mapping[str, Any] = from_output("values", {})


class PreviewedRecord(RecordedResource):
    """The new state of a resource in a preview, which can have unknown values."""

    @property
    def wanted(self) -> Mapping[str, Any]:
        return self.inputs
