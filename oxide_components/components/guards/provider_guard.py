"""Rejects Kubernetes providers that would mistake a cluster with rotated CAs for a new cluster."""

from collections.abc import Mapping
from typing import Any

import pulumi
from pulumi.runtime import get_root_resource

from oxide_components.common.facts.naming import KUBERNETES_PROVIDER
from oxide_components.common.facts.rotation import PAGE


class ProviderGuard:
    """
    Rejects Kubernetes providers that use a cluster's kubeconfig but have no `cluster_identifier`.

    After a CA rotation, Pulumi would replace all resources of such a provider. The check works only
    in Python programs.
    """

    def __init__(self) -> None:
        self._gate: pulumi.Resource | None = None
        self._is_watching = False

    def watch(self) -> None:
        """
        Start to inspect the Kubernetes providers that the program declares from now on. No provider
        is rejected unless `enforce` is called too.
        """
        if not self._is_watching and get_root_resource() is not None:
            pulumi.runtime.register_stack_transformation(self._guarded)
            self._is_watching = True

    def enforce(self, gate: pulumi.Resource) -> None:
        """
        Reject the cluster's Kubernetes providers that have no `cluster_identifier`.

        `gate` is the resource that waits until the cluster's Kubernetes API is ready. A provider
        belongs to the cluster if its kubeconfig depends on `gate`.
        """
        self._gate = gate
        self.watch()

    def _guarded(
        self, args: pulumi.ResourceTransformationArgs
    ) -> pulumi.ResourceTransformationResult | None:
        if args.type_ != KUBERNETES_PROVIDER:
            return None
        props: Any = args.props if isinstance(args.props, Mapping) else vars(args.props)
        kubeconfig = props.get("kubeconfig")
        if isinstance(kubeconfig, pulumi.Output) and props.get("cluster_identifier") is None:
            checked: pulumi.Output[None] = pulumi.Output.from_input(
                self._check(args.name, kubeconfig)
            )
            props["kubeconfig"] = checked.apply(lambda _: kubeconfig)
        return pulumi.ResourceTransformationResult(args.props, args.opts)

    async def _check(self, name: str, kubeconfig: pulumi.Output[str]) -> None:
        sources = await kubeconfig.resources()
        if self._gate in sources:
            raise pulumi.RunError(
                f"the Kubernetes provider {name} has no cluster_identifier, so a rotation of "
                "the CAs would replace all of its resources. Set cluster_identifier to a fixed "
                "string, such as the cluster's name. If the provider is already in the state, "
                "deploy that change with `pulumi up` before you set "
                f"credentials.generation ({PAGE})"
            )
