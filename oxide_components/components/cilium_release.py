"""
Installs Cilium, the cluster's CNI, as a Helm release.

`cilium_values` (`settings/cilium_values`) returns the Helm values. They replace kube-proxy, and
point Cilium at KubePrism, the API server proxy that Talos runs on each node.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any, Self, Unpack

import pulumi
import pulumi_kubernetes as kubernetes

# The SDK would import this module when it registers the first policy, while the whole run waits.
import pulumi_kubernetes.meta.v1.outputs

from oxide_components.cluster.addons.definitions import once_defined
from oxide_components.cluster.addons.gateway_source import digest
from oxide_components.cluster.addons.metadata_policy import metadata_rules
from oxide_components.common.facts import naming
from oxide_components.common.facts.versions import gateway_api_of
from oxide_components.engine.component import child_options, computed, with_run_error
from oxide_components.engine.options import warn_of_ignored_options
from oxide_components.engine.properties import cast_input
from oxide_components.engine.stack_traces import without_stack_traces
from oxide_components.errors import MIGRATION, Problem, refuse
from oxide_components.settings.cilium_values import HUBBLE_SECRETS, IPSEC_SECRET, cilium_values
from oxide_components.settings.outputs import input_of
from oxide_components.settings.safe_defaults import with_node_defaults
lazy from oxide_components.cluster.addons.gateway_crds import GatewayApiProps
lazy from oxide_components.provider.addons.gateway_api import GatewayApi
lazy from oxide_components.provider.addons.random_secrets import IpsecKey, IpsecKeyProps

from .addons.helm_release import helm_release
from .addons.lost_changes import restore_count
from .addons.objects import named, options_after
from .arguments.given import NO_ARGS, given_arguments
from .arguments.spec_types import CiliumReleaseSettings
from .assembly.context import Assembly
from .assembly.steps import declare_cluster
from .base.provider_modules import load_provider_modules
from .control_plane import ControlPlane
from .guards.moved import unless_moved
from .guards.update_warnings import with_update_warnings
lazy from .assembly.composition import compose

_POLICIES = "ciliumclusterwidenetworkpolicies.cilium.io"


class CiliumReleaseSpec(CiliumReleaseSettings):
    """The arguments of a `CiliumRelease`."""

    control_plane: ControlPlane
    """The control plane of the cluster. Its `WorkerPool`s must already be declared."""


class _Keywords(CiliumReleaseSettings, total=False):
    """None is required, because `args` can take their place."""

    control_plane: ControlPlane


class CiliumRelease(pulumi.ComponentResource):
    """
    Cilium's Helm release, and a network policy that blocks pods from Hetzner's metadata service.

        CiliumRelease("cilium", control_plane=plane, hubble="ui")

    Declare it last: its constructor completes the cluster, by validating the arguments of all
    components and declaring their children and its own.
    """

    status: pulumi.Output[str]
    """Helm's status of the release, normally `deployed`."""
    values: pulumi.Output[Mapping[str, Any]]
    """The Helm values of the release."""

    @without_stack_traces
    def __init__(
        self,
        name: str,
        args: CiliumReleaseSpec = NO_ARGS,
        opts: pulumi.ResourceOptions | None = None,
        **keywords: Unpack[_Keywords],
    ) -> None:
        load_provider_modules()
        title = f"CiliumRelease {name}"
        spec = given_arguments(title, args, keywords)
        if "control_plane" not in spec:
            fix = f"pass the cluster's ControlPlane. {MIGRATION}"
            problem = Problem("control_plane", "the argument", "is missing", fix)
            with_run_error(refuse)(title, [problem])
        # This component comes last in a composed program, so the whole cluster is known now.
        declare_cluster(compose(name, spec), partial(self._install, name, opts))

    @classmethod
    def of_cluster(cls, name: str, opts: pulumi.ResourceOptions, cluster: Assembly) -> Self:
        """Create the component for a `Cluster`, whose settings take the place of arguments."""
        return cls.__new__(cls)._install(name, opts, cluster)

    def _install(self, name: str, opts: pulumi.ResourceOptions | None, cluster: Assembly) -> Self:
        """Register the component. This is deferred, because it needs the Kubernetes provider."""
        opts = _options(cluster, opts)
        super().__init__(naming.TYPE_CILIUM_RELEASE, name, {}, with_update_warnings(opts))
        # If the Helm release got a new URN, Pulumi would adopt it under the new URN and then
        # uninstall it when it deletes the old one. So in a composed cluster, the resource is named
        # after the cluster and has `retain_on_delete`.
        prefix = f"{cluster.config.cluster_name}-cilium" if cluster.is_composed else name
        retain = cluster.is_composed or None
        warn_of_ignored_options(self, opts)
        config = cluster.config
        values = _values(cluster)
        release = helm_release(
            prefix,
            name="cilium",
            version=cluster.identity.cilium_version,
            chart=config.stored("cilium", config.cilium.chart),
            repository=config.cilium.address and config.stored("cilium", config.cilium.address),
            values=values,
            kubeconfig=cluster.control_plane.current_kubeconfig,
            opts=child_options(self, opts, retain_on_delete=retain),
            timeout=config.cilium.timeout,
            # 10 is Helm's own default. The Pulumi provider would keep all revisions.
            max_history=10,
            shared_secrets=HUBBLE_SECRETS,
            take_ownership=bool(config.backup.restore_from),
        )
        rollout = cluster.addons.await_cilium(release)
        # Through the policies, whatever depends on this component also waits for Cilium's pods.
        policy_options = child_options(self, opts, depends_on=[rollout])
        self._declare_metadata_policies(prefix, cluster, policy_options, retain)
        helm_status = rollout.urn.apply(lambda _: release.status)
        self.status = helm_status.apply(lambda status: status.status if status else "unknown")
        self.values = pulumi.Output.from_input(values)
        self.register_outputs({"status": self.status, "values": self.values})
        return self

    def _declare_metadata_policies(
        self, prefix: str, cluster: Assembly, opts: pulumi.ResourceOptions, retain: bool | None
    ) -> None:
        """
        Declare the network policies that block pods from Hetzner's metadata service.

        The service exposes a server's user_data, which contains the machine config with all its
        keys.
        """
        kubeconfig = cluster.control_plane.current_kubeconfig
        timeout = cluster.config.cilium.timeout
        exceptions = [
            {"namespace": access.namespace, "labels": dict(access.labels)}
            for access in cluster.config.firewall.metadata_access
        ]
        for number, rule in enumerate(metadata_rules(exceptions), start=1):
            suffix = "" if number == 1 else f"-{number}"
            policy = f"{prefix}-metadata-policy{suffix}"
            # Cilium's operator creates the policy's CRD after it has won the leader election. Its
            # pod is Ready before that, so this hook waits.
            hooks = once_defined(policy, _POLICIES, "Cilium's operator", kubeconfig, timeout)
            # Retain only the first policy. The additional ones must be deleted when
            # `metadata_access` no longer needs them.
            extra = pulumi.ResourceOptions(hooks=hooks, retain_on_delete=None if suffix else retain)
            if suffix and retain:
                extra = extra.merge(pulumi.ResourceOptions(hooks=unless_moved(self, policy)))
            kubernetes.apiextensions.CustomResource(
                policy,
                api_version="cilium.io/v2",
                kind="CiliumClusterwideNetworkPolicy",
                metadata={"name": f"oxide-metadata-access{suffix}"},
                spec=rule,
                opts=opts.merge(extra),
            )


def _options(cluster: Assembly, given: pulumi.ResourceOptions | None) -> pulumi.ResourceOptions:
    """
    Return the resource options for a cluster's `CiliumRelease`, merged with the `given` ones.

    This also declares the Gateway API CRDs and the IPsec Secret if they are enabled. The options
    depend on them, because Cilium reads them at startup.
    """
    prerequisites = list(cluster.addons.before_cilium)
    if cluster.config.cilium.gateway_api:
        prerequisites.append(_gateway_api(cluster))
    if cluster.config.cilium.encryption == "ipsec":
        prerequisites.append(_ipsec_secret(cluster))
    options = options_after(cluster.in_cluster, prerequisites)
    options.parent = None
    return options.merge(given)


def _gateway_api(cluster: Assembly) -> pulumi.Resource:
    manifest = cluster.config.cilium.gateway_api_manifest
    props = GatewayApiProps(
        version=cast_input(computed(gateway_api_of, cluster.identity.cilium_version)),
        manifest=manifest and cast_input(cluster.config.stored("cilium", manifest)),
        digest=digest(manifest),
        kubeconfig=cast_input(cluster.control_plane.current_kubeconfig),
        restores=cast_input(restore_count(cluster.control_plane.current_kubeconfig)),
    )
    return GatewayApi(cluster.scope.name("gateway-api"), props, cluster.scope.options())


def _ipsec_secret(cluster: Assembly) -> pulumi.Resource:
    scope = cluster.scope
    provider = cluster.in_cluster.provider
    key = IpsecKey(
        scope.name("cilium-ipsec-key"),
        IpsecKeyProps(key_id=cluster.config.cilium.ipsec_key_id),
        # Generate a new key only once the provider is available. Otherwise the state could store a
        # key that never reaches the cluster, and lose the key that is in use.
        scope.options(depends_on=[provider] if provider else None),
    )
    secret: pulumi.Resource = kubernetes.core.v1.Secret(
        scope.name("cilium-ipsec-keys"),
        metadata=named(IPSEC_SECRET),
        string_data={"keys": key.keys},
        opts=cluster.in_cluster,
    )
    return secret


def _values(cluster: Assembly) -> pulumi.Input[Mapping[str, Any]]:
    config = cluster.config
    values: pulumi.Input[Mapping[str, Any]] = computed(
        lambda chart_version, safe_defaults, user_values: cilium_values(
            control_plane_count=config.control_planes,
            worker_count=config.untainted_workers,
            network_cidr=str(config.network.cidr),
            pod_cidr=str(config.pod_cidr),
            modes=with_node_defaults(config, safe_defaults).cilium,
            user_values=user_values,
            version=chart_version,
        ),
        cluster.identity.cilium_version,
        cluster.safe_defaults,
        input_of(config.cilium, lambda chart: chart.values),
    )
    return pulumi.Output.secret(values) if "cilium" in config.secret_keys else values
