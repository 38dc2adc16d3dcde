"""
Provides the stack output `versions`: the versions that the cluster runs. During an upgrade, they
lag behind the settings.

`versions` waits for the update of the nodes only until Oxide has seen the cluster run the desired
versions. It must not always wait, because Pulumi stores stack outputs only when all of them have
resolved. A failed node update would then keep the kubeconfig from being stored too.

The `RunningVersions` resource keeps the last observed versions in its inputs, because Pulumi stores
inputs even if it does not update the resource.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pulumi

from oxide_components.cluster.identity.running_versions import (
    RunningVersionsProps,
    Versions,
    observed_versions,
)
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import (
    cast_input,
    dump,
    is_known,
)
from oxide_components.engine.resource import Resource
lazy from oxide_components.engine.dependencies import without_dependencies

from .cluster_identity import ClusterIdentity


class RunningVersionsLifeCycle(LifeCycle[RunningVersionsProps]):
    """
    Reads the running versions from the Kubernetes API. Once the cluster runs the desired versions,
    later Pulumi runs skip this query until a desired version changes.
    """

    def __init__(self) -> None:
        self._checked: dict[str | None, Versions] = {}
        """
        The versions that were running before this update, by resource URN. `with_defaults`
        writes them when Pulumi checks the resource's inputs, and `call` reads them.
        """

    def with_defaults(
        self, olds: RunningVersionsProps | None, news: RunningVersionsProps
    ) -> RunningVersionsProps:
        news = replace(news, running=olds.running if olds else None)
        if not all(map(is_known, news.desired.values())):
            return news
        if olds is None or not olds.desired == olds.running == news.desired:
            # The condition includes `olds.desired`, because an earlier run may have started an
            # upgrade to other versions. Expect the previous Cilium version, because this run has
            # not upgraded Cilium yet.
            was_desired = replace(
                news, desired={**news.desired, "cilium": (olds or news).desired["cilium"]}
            )
            news = replace(news, running=observed_versions(was_desired))
        self._checked[news.urn] = news.running or news.desired
        return news

    def call(self, props: RunningVersionsProps) -> dict[str, Any]:
        """
        Return the running versions. This implements the provider function that
        `RunningVersions.after` invokes.

        If `props` has a kubeconfig, query the cluster now. Otherwise return the versions that were
        running at the start of this update.
        """
        known = self._checked.get(props.urn)
        if props.kubeconfig:
            known = observed_versions(replace(props, running=known), is_finished=known is not None)
        return dict(known or {})


class RunningVersions(Resource[RunningVersionsProps], life_cycle=RunningVersionsLifeCycle):
    """
    Tracks the Talos, Kubernetes and Cilium versions that a cluster runs.

    The resource is never updated, so its outputs are not used. `after` reads the versions with a
    provider invoke.
    """

    def __init__(
        self,
        name: str,
        identity: ClusterIdentity,
        nodes: Sequence[NodeInfo],
        kubeconfig: pulumi.Output[str],
        opts: pulumi.ResourceOptions,
    ) -> None:
        desired = {
            "talos": cast_input(identity.talos_version),
            "kubernetes": cast_input(identity.kubernetes_version),
            "cilium": cast_input(identity.cilium_version),
        }
        names = [cast_input(node["name"]) for node in nodes]
        props = RunningVersionsProps(
            desired=desired, nodes=names, kubeconfig=cast_input(kubeconfig)
        )
        super().__init__(name, props, opts)
        self._props = props

    def after(
        self, finished: Sequence[pulumi.Resource], *, is_held: bool
    ) -> dict[str, pulumi.Output[str]]:
        """
        Return one output each for `talos`, `kubernetes` and `cilium`: the version that the cluster
        runs once the resources in `finished` are done.

        `is_held` says that a setting pauses the upgrade. A preview then shows the running Talos and
        Kubernetes versions instead of the desired ones.
        """

        def choose(both: Sequence[Versions]) -> pulumi.Input[Versions]:
            before, desired = both
            if pulumi.runtime.is_dry_run():
                return {**desired, **before, "cilium": desired["cilium"]} if is_held else desired
            if before == desired:
                return desired
            ended: pulumi.Output[Any] = pulumi.Output.all(*(resource.urn for resource in finished))
            now: pulumi.Output[Any] = ended.apply(lambda _: self._call(self._props))
            return now.apply(lambda seen: {**desired, **seen})

        before = self._call(RunningVersionsProps(desired={}))
        versions: pulumi.Output[Any] = pulumi.Output.all(before, self._props.desired).apply(choose)
        return {
            name: without_dependencies(pulumi.Output.unsecret(versions[name]))
            for name in self._props.desired
        }

    def _call(self, props: RunningVersionsProps) -> Any:
        options = pulumi.InvokeOutputOptions(parent=self)
        arguments = without_dependencies({**dump(props), "urn": self.urn})
        # Pulumi's mocks return None by default.
        return pulumi.runtime.invoke_output(self.type_token, arguments, options).apply(
            lambda answer: answer or {}
        )
