"""Install the Gateway API CRDs, which Cilium needs but does not install."""

from collections.abc import Iterable
from dataclasses import replace

from oxide_components.cluster.addons.gateway_crds import (
    GatewayApiProps,
    denied_reason,
    install,
    outdated_reason,
)
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
lazy from oxide_components.cluster.addons.gateway_source import (
    crd_source,
    unavailable_reason,
)


class GatewayApiLifeCycle(LifeCycle[GatewayApiProps]):
    """
    Implements the `GatewayApi` resource, which applies the Gateway API CRDs to the cluster.

    Deleting the resource leaves the CRDs in place, because deleting them would also delete all
    Gateways and routes.
    """

    def check(self, olds: GatewayApiProps | None, news: GatewayApiProps) -> Iterable[str]:
        """
        Check in the preview that the CRDs can be loaded, and that the cluster accepts them.

        Without this check, a failed download would stop `pulumi up` only after nodes have already
        been changed or removed.
        """
        if not is_known(news.version) or (olds and not self.diff(olds, news)):
            return []
        reason = unavailable_reason(news.version, crd_source(news.manifest), news.urn)
        if reason is None and news.kubeconfig and is_known(news.kubeconfig):
            changes_cilium = olds is None or olds.version != news.version
            reason = (changes_cilium and outdated_reason(news)) or denied_reason(news)
        return [reason] if reason else []

    def diff(self, olds: GatewayApiProps, news: GatewayApiProps) -> bool:
        """Return whether any input but the kubeconfig has changed."""
        return olds != replace(news, kubeconfig=olds.kubeconfig)

    def create(self, props: GatewayApiProps) -> GatewayApiProps:
        install(props)
        return props


class GatewayApi(Resource[GatewayApiProps], life_cycle=GatewayApiLifeCycle):
    """
    A Pulumi resource that installs the Gateway API CRDs, and waits until the API server reports
    them as established.
    """
