"""Choose the workloads that a `Rollout` waits for, and read the nodes for that wait."""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import field
from functools import cache, partial
from typing import Final

from oxide_components.clients.kubernetes.api import (
    ApiUnavailableError,
    KubernetesApi,
)
from oxide_components.clients.kubernetes.workload_pods import system_workloads
from oxide_components.clients.kubernetes.workloads import Workload
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.machine_config.config_diff import changed_keys
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.process.progress import log_warning, wait_until
from oxide_components.engine.properties import record

from .rollout_advice import incomplete_warning
from .rollout_nodes import Nodes
from .rollout_wait import ADDON_TIMEOUT, FAILURE_TIMEOUT, RolloutWait

Versions = Mapping[str, str]
"""The `Workload.version` of workloads, by UID."""

_POD_NETWORK: Final = ("cilium", "cilium-envoy", "cilium-operator")
"""The workloads of Cilium that a node's update needs. Hubble can need that update."""

_PULL_SETTINGS: Final = (
    "machine.registries",
    "machine.env",
    "machine.network.nameservers",
    "machine.network.extraHostEntries",
    "Registry",
    "EnvironmentConfig",
    "ImageVerificationConfig",
    "ResolverConfig",
    "StaticHostConfig",
    "TrustedRootsConfig",
)
"""The prefixes of the machine config keys on which an image pull can depend."""


@record
class RolloutProps(ClusterAccess):
    revisions: Mapping[str, str] = field(default_factory=dict)
    """A value that changes whenever an add-on is applied, by `Workload.addon`."""
    nodes: Sequence[str] = ()
    skipped_nodes: Sequence[str] = ()
    cilium_timeout: int = ADDON_TIMEOUT
    is_last: bool = False
    """Whether it follows the update of the nodes, and so reports what has not rolled out."""
    baseline: Versions | None = None
    seen: Mapping[str, Versions] | None = None
    """The workloads of each add-on at the end of the last successful wait."""


def await_rollout(props: RolloutProps, addons: Collection[str]) -> Sequence[Workload]:
    api = KubernetesApi(props.kubeconfig)
    seen = dict(props.baseline or {})
    for versions in (props.seen or {}).values():
        seen.update(versions)
    workloads = [
        workload for workload in await_workloads(api, props.urn) if workload.addon in addons
    ]
    lack_pull_settings = cache(partial(_lack_pull_settings, api, props))
    rollout = RolloutWait(
        api=api,
        workloads=[workload for workload in workloads if props.is_last or _is_needed(workload)],
        seen=seen,
        read_nodes=partial(_nodes, api, props, lack_pull_settings),
        desired_nodes=props.nodes,
        cilium_timeout=props.cilium_timeout,
    )
    rollout.wait(props.urn)
    if props.is_last and rollout.remaining:
        log_warning(props.urn, incomplete_warning(rollout.remaining))
    return rollout.workloads


def await_workloads(api: KubernetesApi, urn: str | None) -> list[Workload]:
    """List the workloads once the API responds. A changed config can just have restarted it."""
    workloads: list[Workload] = []

    def fetch() -> None:
        workloads.extend(system_workloads(api))

    wait_until("the Kubernetes API", urn, FAILURE_TIMEOUT, fetch, silence=(ApiUnavailableError,))
    return workloads


def _is_needed(workload: Workload) -> bool:
    return workload.addon != "cilium" or workload.name in _POD_NETWORK


def _lack_pull_settings(api: KubernetesApi, props: RolloutProps) -> bool:
    """Return whether this run has yet to change how a Ready node pulls images."""
    for node in api.list_nodes():
        wanted = Handovers.of(props).wanted(node.name)
        if wanted and wanted.config and node.is_ready and node.name not in props.skipped_nodes:
            with suppress(TalosError), Talosctl(props.talosconfig) as talosctl:
                machine = TalosNode(
                    talosctl, node.name, node.internal_address, props.control_planes
                )
                keys = changed_keys(machine.config(), wanted.config)
                if any(key.startswith(_PULL_SETTINGS) for key in keys):
                    return True
    return False


def _nodes(
    api: KubernetesApi, props: RolloutProps, lack_pull_settings: Callable[[], bool]
) -> Nodes:
    return Nodes(
        registered={node.name: node for node in api.list_nodes()},
        heartbeats=api.heartbeats(),
        desired=props.nodes,
        skipped=props.skipped_nodes,
        are_updated=props.is_last,
        lack_pull_settings=lack_pull_settings,
    )


def versions_of(workloads: Sequence[Workload]) -> Versions:
    return {workload.uid: workload.version for workload in workloads}
