"""Declares the waits for the pods of Cilium and the add-ons."""

from collections.abc import Mapping, Sequence
from typing import Any

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.addons.rollout import RolloutProps
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.engine.properties import cast_input
from oxide_components.engine.scope import Scope
from oxide_components.provider.addons.rollout import Rollout, RolloutBaseline, RolloutBaselineProps
from oxide_components.settings.cluster_config import ClusterConfig

from .credentials import fingerprint


class Rollouts:
    """Collects the add-ons of a cluster, all of which must be applied after `baseline`."""

    def __init__(
        self,
        config: ClusterConfig,
        nodes: Sequence[NodeInfo],
        access: ClusterAccess,
        scope: Scope,
    ) -> None:
        self._config = config
        self._nodes = nodes
        self._access = access
        self._scope = scope
        self._revisions: dict[str, str] = {}
        props = RolloutBaselineProps(cluster_name=config.cluster_name, kubeconfig=access.kubeconfig)
        self.baseline = RolloutBaseline(scope.name("rollout-baseline"), props, scope.options())

    def add_release(self, name: str, release: kubernetes.helm.v3.Release) -> None:
        # Pulumi's mocks return no status.
        self._add(name, release.status.apply(lambda status: str(status and status.revision)))

    def deployment(
        self,
        name: str,
        metadata: Mapping[str, Any],
        spec: Mapping[str, Any],
        opts: pulumi.ResourceOptions,
    ) -> pulumi.Resource:
        """Declare the Deployment of an add-on without a chart."""
        annotations = {**metadata.get("annotations", {}), "pulumi.com/skipAwait": "true"}
        deployment: pulumi.Resource = kubernetes.apps.v1.Deployment(
            name, metadata={**metadata, "annotations": annotations}, spec=spec, opts=opts
        )
        self._add(metadata["name"], pulumi.Output.json_dumps(spec).apply(fingerprint))
        return deployment

    def wait(
        self,
        name: str,
        after: Sequence[pulumi.Input[pulumi.Resource]],
        *,
        addons: Sequence[str] | None,
    ) -> Rollout:
        """Wait for the add-ons that the next step needs. The last wait has None, for all."""
        awaited = [addon for addon in self._revisions if addons is None or addon in addons]
        props = RolloutProps(
            cluster_name=self._config.cluster_name,
            control_planes=self._access.control_planes,
            kubeconfig=self._access.kubeconfig,
            talosconfig=self._access.talosconfig,
            revisions={addon: self._revisions[addon] for addon in awaited},
            nodes=[cast_input(node["name"]) for node in self._nodes],
            skipped_nodes=list(self._config.rollout.skip_nodes),
            cilium_timeout=self._config.cilium.timeout,
            is_last=addons is None,
            baseline=cast_input(self.baseline.versions),
        )
        opts = self._scope.options(depends_on=list(after))
        return Rollout(self._scope.name(f"{name}-rollout"), props, opts)

    def _add(self, name: str, revision: pulumi.Output[str]) -> None:
        self._revisions[name] = cast_input(revision)
