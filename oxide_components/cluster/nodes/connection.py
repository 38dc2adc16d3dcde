"""Connect to a cluster with a fresh kubeconfig: the stack's may be missing or expired."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from hcloud.servers import BoundServer

from oxide_components.clients.kubernetes.api import (
    QUICK_API_TIMEOUT,
    ApiUnavailableError,
    KubernetesApi,
)
from oxide_components.clients.kubernetes.kubeconfig import external_kubeconfig, with_hosts
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.startup import may_lack_kubernetes_images
from oxide_components.clients.talos.talosctl import Talosctl, TalosError, ask
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.machine_config.admin_kubeconfig import admin_kubeconfig
from oxide_components.cluster.machine_config.config_diff import api_server_tag
from oxide_components.common.facts.firewall_rules import PLACEHOLDER
from oxide_components.common.facts.nodes import Endpoint, unused_addresses, with_access
from oxide_components.errors import UntouchedError

RESTORE = "restore an etcd snapshot (docs/restore.md, 'All control planes are lost')"
DESTROY = (
    "delete everything in this stack, including protected volumes and other clusters: run "
    "`pulumi state unprotect --all`, then `pulumi destroy` (to keep the others, see "
    "docs/destroy.md#destroying-a-broken-cluster)"
)
"""Advice for a cluster that has never started."""
NEVER_UP = f"If the cluster has never started, either restore the previous node count or {DESTROY}"
NO_IMAGES = (
    "If that version has no images, a corrected kubernetesVersion cannot reach a cluster "
    f"that has never started. In that case, {DESTROY}. Create it again with the corrected version"
)


def missing_images_advice(machine: TalosNode) -> str:
    """Return the way out for a new cluster whose first control plane may lack its images."""
    with suppress(TalosError):
        if may_lack_kubernetes_images(machine):
            return f"{machine.name} has Kubernetes {api_server_tag(machine.config())}. {NO_IMAGES}"
    return ""


def answering(talosctl: Talosctl, control_planes: Sequence[Endpoint]) -> tuple[list[Endpoint], str]:
    """Return the control planes whose Talos API responds, and the errors of the others."""
    endpoints = []
    reasons = []
    for node in control_planes:
        try:
            ask(talosctl, node, "version", timeout=15)
        except TalosError as error:
            reasons.append(f"{node.name}: {error}")
        else:
            endpoints.append(node)
    return endpoints, "; ".join(reasons)


def with_current_access[P: ClusterAccess](cluster: P) -> P:
    """Follow a switch of `api.access`, which the inputs of a deleted resource never get."""
    if not any(node.is_public for node in cluster.control_planes):
        return cluster
    firewalls = Project.of(cluster.run, cluster.cluster_name).own("firewall")
    rules = [*firewall.rules for _, firewall in firewalls]
    is_private = any(rule.description == PLACEHOLDER.description for rule in rules)
    endpoints = with_access(cluster.control_planes, is_private=is_private)
    kubeconfig = with_hosts(cluster.kubeconfig, unused_addresses(endpoints))
    return replace(cluster, control_planes=endpoints, kubeconfig=kubeconfig)


def fresh_kubeconfig(
    talosctl: Talosctl, control_planes: Sequence[Endpoint], cluster_name: str, timeout: float
) -> str:
    """Fetch a kubeconfig from the first control plane, and add a context for each control plane."""
    raw = ask(talosctl, control_planes[0], "kubeconfig", "-", timeout=timeout)
    return _with_contexts(raw, control_planes, cluster_name)


def fetched_kubeconfig(
    talosctl: Talosctl, cluster: ClusterAccess, servers: Mapping[str, BoundServer]
) -> str:
    """Fetch a kubeconfig from any running control plane. Return "" if none answers."""
    endpoints = [endpoint for endpoint in cluster.control_planes if endpoint.name in servers]
    for index, endpoint in enumerate(endpoints):
        with suppress(TalosError):
            if servers[endpoint.name].status != "off":
                ordered = [*endpoints[index:], *endpoints[:index]]
                return fresh_kubeconfig(talosctl, ordered, cluster.cluster_name, QUICK_API_TIMEOUT)
    return ""


def issued_kubeconfig(config: str, control_planes: Sequence[Endpoint], cluster_name: str) -> str:
    """Like `fresh_kubeconfig`, but use a control plane's machine config and contact no node."""
    return _with_contexts(admin_kubeconfig(config), control_planes, cluster_name)


def _with_contexts(raw: str, control_planes: Sequence[Endpoint], cluster_name: str) -> str:
    hosts = [(node.name, node.address) for node in control_planes]
    return external_kubeconfig(raw, cluster_name, hosts, None)


def working_api(
    talosctl: Talosctl, control_planes: Sequence[Endpoint], cluster_name: str, names: Sequence[str]
) -> KubernetesApi:
    """Return a client for a Kubernetes API that responds. `names` are the nodes to remove."""
    try:
        api = KubernetesApi(fresh_kubeconfig(talosctl, control_planes, cluster_name, 30))
        api.items("/api/v1/nodes?limit=1")
    except (ApiUnavailableError, TalosError) as error:
        command = f"talosctl -n {','.join(node.private_address for node in control_planes)}"
        raise UntouchedError(
            f"{', '.join(names)} cannot be removed, because the Kubernetes API does not answer: "
            f"{error}. Nothing was touched. Check the control planes (`{command} service`, "
            f"`{command} etcd status`), then run `pulumi up` again. {NEVER_UP}"
        ) from None
    return api
