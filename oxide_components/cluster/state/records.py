"""
The properties that Oxide reads from the state, by resource type.

Each has a default, because the state of an older release can lack it, and an export without
`--show-secrets` has it only as ciphertext if it is secret.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from oxide_components.clients.hetzner import api
from oxide_components.common.facts.naming import KUBERNETES_PROVIDER
from oxide_components.common.facts.nodes import Endpoint, PlannedNode
from oxide_components.settings.schema.wait_conditions import WaitCondition

from .resource import RecordedResource, from_input, from_input_list, from_output, from_output_list


class StackRecord(RecordedResource):
    type_token = "pulumi:pulumi:Stack"


class IdentityRecord(RecordedResource):
    type_token = "oxide:index:ClusterIdentity"
    uid: str | None = from_output("uid", None)
    talos_version: str = from_output("talos_version", "")
    kubernetes_version: str = from_output("kubernetes_version", "")
    cilium_version: str = from_output("cilium_version", "")
    worker_subnet_cidr: str = from_output("worker_subnet_cidr", "")
    unpinned: Mapping[str, str] = from_input("unpinned", {})
    """An input, because setting a version to its current value does not update the outputs."""
    detects_admin_cidrs: bool = from_input("detect_admin_cidrs", False)
    access: str = from_input("access", "public")


class RosterRecord(RecordedResource):
    type_token = "oxide:index:Roster"
    nodes: Sequence[PlannedNode] = from_input_list("nodes", PlannedNode)
    control_planes: Sequence[Endpoint] = from_input_list("control_planes", Endpoint)
    leaving: Sequence[PlannedNode] = from_output_list("leaving", PlannedNode)
    wait_for: Sequence[WaitCondition] = from_input_list("wait_for", WaitCondition)
    autoscaled_pools: Sequence[str] | None = from_input("autoscaled_pools", None)
    max_unavailable: int | None = from_input("max_unavailable", None)
    node_timeout: float | None = from_input("node_timeout", None)


class ApiGateRecord(RecordedResource):
    type_token = "oxide:index:ApiGate"
    kubeconfig: str = from_input("kubeconfig", "")
    addons: Sequence[str] = from_input("addons", ())
    restores: int | None = from_output("restores", None)
    refreshed_restores: int | None = from_output("refreshed_restores", None)
    claims_at_restore: Mapping[str, Mapping[str, Any]] = from_output("claims_at_restore", {})


class AutoscaledPoolRecord(RecordedResource):
    type_token = "oxide:index:AutoscaledPool"
    pool: str = from_input("pool", "")
    option: str = from_input("option", "")
    """The autoscaler's flag `--nodes`, in the form min:max:type:location:name."""
    fallback_options: Sequence[str] = from_input("fallback_options", ())


class CleanupRecord(RecordedResource):
    type_token = "oxide:index:CloudCleanup"
    network_id: str = from_input("network_id", "")
    deletes_volumes: bool = from_input("delete_volumes", False)


class GuardRecord(RecordedResource):
    type_token = "oxide:index:DestroyGuard"


class PassphraseRecord(RecordedResource):
    type_token = "oxide:index:Passphrase"
    value: str = from_output("value", "")


class VolumeRecord(RecordedResource):
    type_token = "hcloud:index/volume:Volume"
    server_id: int | None = from_input("serverId", None)


class LoadBalancerRecord(RecordedResource):
    type_token = api.LOAD_BALANCER
    hetzner_name: str = from_input("name", "")


class KubernetesProviderRecord(RecordedResource):
    type_token = KUBERNETES_PROVIDER
    kubeconfig: str = from_input("kubeconfig", "")
    identifier: str | None = from_input("clusterIdentifier", None)


class HelmReleaseRecord(RecordedResource):
    type_token = "kubernetes:helm.sh/v3:Release"
    release_name: str = from_input("name", "")
    version: str = from_input("version", "")
    installed_name: str = from_output("name", "")
    """The provider generates a name if the program sets none."""
    installed_values: Mapping[str, Any] = from_output("values", {})
