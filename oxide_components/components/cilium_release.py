"""Cilium, the cluster's network: a Helm release that belongs to Oxide from the first day on, and what the chosen modes need before it."""

from collections.abc import Mapping, Sequence
from typing import Any, NotRequired, TypedDict

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.addons.gateway_api import GatewayApi, GatewayApiProps, digest
from oxide_components.addons.metadata_policy import metadata_rules
from oxide_components.addons.objects import named, options_after
from oxide_components.addons.random_secrets import IpsecKey, IpsecKeyProps
from oxide_components.engine.component import child_options, computed
from oxide_components.engine.properties import later
from oxide_components.engine.scope import Scope
from oxide_components.facts import naming
from oxide_components.facts.versions import gateway_api_of
from oxide_components.kubernetes.definitions import once_defined
from oxide_components.kubernetes.helm_release import RELEASE_TIMEOUT, helm_release
from oxide_components.settings.cilium_values import HUBBLE_SECRETS, IPSEC_SECRET, cilium_values
from oxide_components.settings.cluster_config import ClusterConfig

_POLICIES = "ciliumclusterwidenetworkpolicies.cilium.io"


class CiliumReleaseArgs(TypedDict):
    """Which Cilium, and how it is set up."""

    version: pulumi.Input[str]
    """Chart version, for example 1.19.6."""
    values: pulumi.Input[Mapping[str, Any]]
    """Values of the chart, as `cilium_values` makes them."""
    chart: NotRequired[pulumi.Input[str]]
    """Chart name, path or oci:// address. Default: cilium."""
    repository: NotRequired[pulumi.Input[str] | None]
    """Chart repository. Default: none, for a path or an oci:// address."""
    timeout: NotRequired[int]
    """Seconds that Helm may wait for Cilium's pods. Default: 900."""
    kubeconfig: NotRequired[pulumi.Input[str] | None]
    """Kubeconfig with which a killed operation of Helm is cleared away first. Default: none; Helm then refuses to go on."""
    take_ownership: NotRequired[bool]
    """Take over what a new cluster has of Cilium from a snapshot of etcd, whoever has installed it. Default: false."""
    metadata_access: NotRequired[Sequence[Mapping[str, Any]]]
    """Pods that may reach Hetzner's metadata service, each by namespace and labels. Default: none."""


class CiliumRelease(pulumi.ComponentResource):
    """
    The release and the policy that keeps pods from the servers' metadata.

    Needs a Kubernetes provider. Helm does not wait for all of Cilium's pods: the chart allows two agents and half of the operators to be missing.
    """

    status: pulumi.Output[str]
    """Helm's status of the release: deployed."""
    values: pulumi.Output[Mapping[str, Any]]
    """The values that the release was given."""

    def __init__(
        self, name: str, args: CiliumReleaseArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__(naming.TYPE_CILIUM_RELEASE, name, {}, opts)
        kubeconfig, timeout = args.get("kubeconfig"), args.get("timeout", RELEASE_TIMEOUT)
        release = helm_release(
            name,
            name="cilium",
            version=args["version"],
            chart=args.get("chart", "cilium"),
            repository=args.get("repository"),
            values=args["values"],
            kubeconfig=kubeconfig,
            opts=child_options(self, opts),
            timeout=timeout,
            # Revisions to go back to, failed ones among them: as many as Helm keeps by itself.
            max_history=10,
            shared_secrets=HUBBLE_SECRETS,
            take_ownership=args.get("take_ownership", False),
        )
        # The user_data of a server holds its machine config with every key of the cluster.
        rules = metadata_rules(args.get("metadata_access", ()))
        for number, rule in enumerate(rules, start=1):
            suffix = "" if number == 1 else f"-{number}"
            policy = f"{name}-metadata-policy{suffix}"
            hooks = None
            if kubeconfig:
                # The operator defines the kind once it leads: Helm does not wait for that.
                hooks = once_defined(policy, _POLICIES, "Cilium's operator", kubeconfig, timeout)
            kubernetes.apiextensions.CustomResource(
                policy,
                api_version="cilium.io/v2",
                kind="CiliumClusterwideNetworkPolicy",
                metadata={"name": f"oxide-metadata-access{suffix}"},
                spec=rule,
                opts=child_options(self, opts, depends_on=[release], hooks=hooks),
            )
        self.status = release.status.apply(lambda status: status.status if status else "unknown")
        self.values = pulumi.Output.from_input(args["values"])
        self.register_outputs({"status": self.status, "values": self.values})


def declare_cilium(
    config: ClusterConfig,
    version: pulumi.Input[str],
    kubeconfig: pulumi.Output[str],
    in_cluster: pulumi.ResourceOptions,
    *,
    after: Sequence[pulumi.Resource] = (),
    scope: Scope,
) -> CiliumRelease:
    """Declare Cilium, and before it what it reads when it starts."""
    needs = list(after)
    if config.cilium.gateway_api:
        manifest = config.cilium.gateway_api_manifest
        definitions = GatewayApiProps(
            version=later(computed(gateway_api_of, version)),
            manifest=manifest and later(config.stored("cilium", manifest)),
            digest=digest(manifest),
            kubeconfig=later(kubeconfig),
        )
        needs.append(GatewayApi(scope.name("gateway-api"), definitions, scope.options()))
    if config.cilium.encryption == "ipsec":
        key = IpsecKey(
            scope.name("cilium-ipsec-key"),
            IpsecKeyProps(key_id=config.cilium.ipsec_key_id),
            # A key that does not reach the cluster in the same run would take the place of the one that is there.
            scope.options(depends_on=[in_cluster.provider] if in_cluster.provider else None),
        )
        secret = kubernetes.core.v1.Secret(
            scope.name("cilium-ipsec-keys"),
            metadata=named(IPSEC_SECRET),
            string_data={"keys": key.keys},
            opts=in_cluster,
        )
        needs.append(secret)
    values: Any = computed(
        lambda chart: cilium_values(
            control_plane_count=config.control_planes,
            worker_count=config.untainted_workers,
            network_cidr=str(config.network.cidr),
            pod_cidr=str(config.pod_cidr),
            modes=config.cilium,
            user_values=config.cilium.values,
            version=chart,
        ),
        version,
    )
    if "cilium" in config.secret_keys:
        values = pulumi.Output.secret(values)
    args = CiliumReleaseArgs(
        version=version,
        values=values,
        chart=config.stored("cilium", config.cilium.chart),
        repository=config.cilium.address and config.stored("cilium", config.cilium.address),
        timeout=config.cilium.timeout,
        kubeconfig=kubeconfig,
        take_ownership=bool(config.backup.restore_from),
        metadata_access=[
            {"namespace": access.namespace, "labels": dict(access.labels)}
            for access in config.firewall.metadata_access
        ],
    )
    return CiliumRelease(scope.name("cilium"), args, options_after(in_cluster, needs))
