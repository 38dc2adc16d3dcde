"""
Declares the kubeconfigs of a bootstrapped cluster, and the resource that waits until its Kubernetes
API is ready.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

import pulumi
import pulumiverse_talos as talos

from oxide_components.clients.kubernetes.kubeconfig import external_kubeconfig, server_url
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.cluster.rotation.keyring import rotated_kubeconfig, without_rotation
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.engine.component import (
    apply_all,
    computed,
    none_if_skipped,
    secret_after,
    unknown_if_skipped,
    with_run_error,
)
from oxide_components.engine.dependencies import without_dependencies
from oxide_components.engine.properties import cast_input
from oxide_components.engine.scope import Scope
from oxide_components.provider.bootstrap.api_gate import ApiGate
from oxide_components.provider.bootstrap.bootstrap import Bootstrap

from .api_load_balancer import ApiLoadBalancer
from .servers.control_planes import PlannedControlPlanes


class ApiAccess:
    """
    Declares the admin kubeconfig of a `ControlPlane`, and the `ApiGate` resource, which waits until
    the Kubernetes API is ready.

    The `ControlPlane` exposes the public attributes of this object as its own.
    """

    def __init__(
        self,
        plan: PlannedControlPlanes,
        nodes: Sequence[Endpoint],
        bootstrap: Bootstrap,
        *,
        talosconfig: pulumi.Output[str],
        node_names: Sequence[str],
        scope: Scope,
    ) -> None:
        """`nodes` are the control planes. `node_names` lists all nodes, including the workers."""
        self._cluster_name = plan.config.cluster_name
        issued = _admin_kubeconfig(plan, nodes, bootstrap, scope)
        self._raw = apply_all(rotated_kubeconfig, issued.kubeconfig_raw, plan.client_configuration)
        direct = {node.name: _address(node) for node in nodes}
        by_address = self._kubeconfig(direct)
        self.gate = ApiGate(
            scope.name("api"),
            ApiGateProps(
                cluster_name=self._cluster_name,
                kubeconfig=cast_input(by_address),
                # After an etcd restore, `ApiGate` deletes the Node objects that are not in this
                # list. Other clusters do not need the list.
                nodes=node_names if plan.etcd_snapshot else [],
                restore_from=cast_input(plan.etcd_snapshot),
                addons=cast_input(plan.guarded_addons),
                control_plane=nodes[0],
                talosconfig=cast_input(talosconfig),
                can_fail_over=len(nodes) > 1,
            ),
            scope.options(depends_on=[issued]),
        )
        self.has_checked_address: pulumi.Output[bool] | None = None
        if len(nodes) > 1:
            serving = self.gate.serving.apply(lambda url: urlsplit(url or "").hostname or "")
            by_address = self._kubeconfig(direct, serving)
            self.has_checked_address = serving.apply(bool)
        hosts, default_host = _hosts_for_users(plan, direct)
        self.provider_kubeconfig = self._after_gate(by_address)
        self.kubeconfig = self._after_gate(self._kubeconfig(hosts, default_host))
        self.endpoint = default_host.apply(server_url)

    def _after_gate(self, kubeconfig: pulumi.Output[str]) -> pulumi.Output[str]:
        """
        Return a kubeconfig that resolves once the API is ready, and fails if the gate was skipped.

        The engine cannot skip a provider that depends on the gate. With `--target`, it rejects the
        provider. With `--continue-on-error`, Pulumi 3.280 panics and leaves the stack locked.
        """

        async def checked() -> Any:
            if not pulumi.runtime.is_dry_run() and not await self.gate.id.is_known():
                raise pulumi.RunError(
                    f"the update of the cluster {self._cluster_name} has stopped, because a "
                    "resource that it needs has failed or was not targeted. Fix the other errors, "
                    "if any, and run `pulumi up` without --target"
                )
            return secret_after([self.gate], kubeconfig)

        return pulumi.Output.secret(checked())

    def _kubeconfig(
        self, hosts: Mapping[str, pulumi.Output[str]], current: pulumi.Output[str] | None = None
    ) -> pulumi.Output[str]:
        """
        Return an admin kubeconfig with one context for each entry of `hosts`, which maps names to
        addresses.

        The current context points to the address `current`, or by default to the first of `hosts`.
        """

        def rewritten(values: Sequence[Any]) -> str:
            text, host, addresses = values
            contexts = list(addresses.items())
            return with_run_error(external_kubeconfig)(text, self._cluster_name, contexts, host)

        return pulumi.Output.secret(pulumi.Output.all(self._raw, current, hosts).apply(rewritten))


def _address(node: Endpoint) -> pulumi.Output[str]:
    """
    Return a control plane's address for a kubeconfig, without a dependency on its primary IP.

    With `--target`, the engine rejects a Kubernetes provider that depends on a skipped resource.
    """
    address = without_dependencies(none_if_skipped(node.address))
    return apply_all(lambda own, private: own or private, address, node.private_address)


def _admin_kubeconfig(
    plan: PlannedControlPlanes, nodes: Sequence[Endpoint], bootstrap: Bootstrap, scope: Scope
) -> talos.cluster.Kubeconfig:
    """
    Declare the resource that fetches an admin kubeconfig from the Talos API.

    It connects to the control plane that `bootstrap.contact` names, or by default to the first one.
    """
    # `contact` is usually unset. A preview treats an unset output as unknown, and `future` turns an
    # unknown value into None.
    contact: pulumi.Output[Any] = pulumi.Output.from_input(bootstrap.contact.future())
    by_name = {node.name: node for node in nodes}

    def of_contact(address_of: Callable[[Endpoint], str]) -> pulumi.Output[str]:
        address = contact.apply(lambda name: address_of(by_name.get(name, nodes[0])))
        return without_dependencies(address)

    credentials: pulumi.Input[Any] = computed(without_rotation, plan.client_configuration)
    raw = talos.cluster.Kubeconfig(
        scope.name("kubeconfig"),
        client_configuration=credentials,
        node=of_contact(lambda node: node.private_address),
        endpoint=of_contact(lambda node: node.address),
        opts=scope.options(depends_on=[bootstrap]),
    )
    unknown_if_skipped(raw, "kubeconfig_raw")
    return raw


def _hosts_for_users(
    plan: PlannedControlPlanes, direct: Mapping[str, pulumi.Output[str]]
) -> tuple[Mapping[str, pulumi.Output[str]], pulumi.Output[str]]:
    """
    Return the API addresses for the kubeconfig that users get: the addresses by name, and the
    address of the current context.

    `direct` has the addresses of the control planes. The load balancer is added, if there is one.
    """
    is_closed = plan.config.has_private_access
    hosts = direct
    default = next(iter(direct.values()))
    if balancer := plan.balancer:
        private = balancer.private_address
        name = balancer.load_balancer_name
        hosts = {name: _public_address(balancer, otherwise=private), **direct}
        # A private load balancer is the default only if the control planes are private too.
        is_public = plan.config.network.public_control_planes and not is_closed
        default = _public_address(balancer, default if is_public else private)
    if is_closed:
        # The DNS name may lead to the closed addresses, and on the way back to unreachable ones.
        return hosts, default
    hostname = none_if_skipped(plan.shared.get("api_hostname"))
    return hosts, apply_all(lambda name: name or default, hostname)


def _public_address(balancer: ApiLoadBalancer, otherwise: pulumi.Input[str]) -> pulumi.Output[str]:
    addresses = without_dependencies(balancer.public_addresses)
    return apply_all(lambda public, other: public[0] if public else other, addresses, otherwise)
