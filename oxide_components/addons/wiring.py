"""The add-ons of a cluster: what of them comes before Cilium, what after the nodes, and what clears up behind them."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

import pulumi

from oxide_components.clients.account import Account
from oxide_components.engine.dependencies import waits_for
from oxide_components.engine.properties import later
from oxide_components.engine.scope import Scope
from oxide_components.facts import naming
from oxide_components.facts.naming import ENCRYPTION_SECRET, PASSPHRASE_KEY
from oxide_components.hetzner.ownership import stack_label
from oxide_components.kubernetes.addon_guard import CLOUD_CONTROLLER, CSI, ENCRYPTION
from oxide_components.kubernetes.helm_release import helm_release
from oxide_components.settings.checks.upgrade_steps import volumes_deadline
from oxide_components.settings.cilium_values import merge
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.charts import Chart, CloudController, CsiAddon
from oxide_components.teardown.cloud_cleanup import CloudCleanup, CloudCleanupProps, ClusterNetwork
from oxide_components.teardown.destroy_guard import DestroyGuard, DestroyGuardProps

from .certificate_approver import certificate_approver
from .chart_values import cloud_controller_values, csi_values, metrics_server_values
from .cloud_nodes import CloudNodes, CloudNodesProps
from .credentials import Credentials, hcloud_credentials
from .etcd_backup import etcd_backup
from .objects import fixed_secret, id_text, named, options_after
from .random_secrets import Passphrase, PassphraseProps
from .release_drift import ReleaseDrift, ReleaseDriftProps


def guarded_addons(config: ClusterConfig) -> list[str]:
    """Enabled add-ons. Disabling one is rejected while objects in the cluster depend on it."""
    controller, driver = config.addons.cloud_controller, config.addons.csi
    wanted = {
        CLOUD_CONTROLLER: controller is not None,
        CSI: driver is not None,
        ENCRYPTION: driver is not None and driver.encrypted_storage_class,
    }
    return [name for name, is_on in wanted.items() if is_on]


def cloud_cleanup(
    config: ClusterConfig, network_id: pulumi.Input[int], opts: pulumi.ResourceOptions, scope: Scope
) -> pulumi.Resource:
    """
    The resource that clears up at Hetzner behind the cluster. Servers have to depend on it, and it on the subnets.

    It is there without add-ons as well: they may have been switched off, or be the user's own.
    """
    has_routes = config.cilium.routing_mode == "native"
    return CloudCleanup(
        scope.name("cloud-cleanup"),
        CloudCleanupProps(
            **vars(_network(config, network_id)),
            pod_cidr=str(config.pod_cidr),
            route_prefix_length=config.network.node_cidr_mask_size if has_routes else 0,
            delete_volumes=config.delete_volumes,
            encrypted_volumes=ENCRYPTION in guarded_addons(config),
        ),
        opts,
    )


class Addons:
    """
    What runs in a cluster besides Cilium.

    Cilium has to find the cloud controller, without which nodes take no ordinary pod, so that is declared at once.
    `in_cluster` are the options of everything inside the cluster: the provider, and what it is deleted with.
    """

    credentials: Credentials | None = None
    """What controllers need for Hetzner's API, if there are any."""

    def __init__(
        self,
        config: ClusterConfig,
        account: Account,
        network_id: pulumi.Input[int],
        in_cluster: pulumi.ResourceOptions,
        kubeconfig: pulumi.Input[str],
        scope: Scope,
    ) -> None:
        self._config, self._network_id, self._scope = config, network_id, scope
        self._in_cluster, self._kubeconfig = in_cluster, kubeconfig
        self.before_cilium: list[pulumi.Resource] = []
        if guarded_addons(config):
            self.credentials = hcloud_credentials(
                scope.name("hcloud"), account, network_id, in_cluster
            )
        if (controller := config.addons.cloud_controller) and self.credentials:
            values = cloud_controller_values(config, self.credentials)
            self.before_cilium = [self._release("cloud-controller", controller, values, in_cluster)]

    def release_drift(self, cilium: pulumi.Resource) -> pulumi.Resource:
        """Declare the repair of the Helm releases. Nodes wait for it, because they need Cilium."""
        addons = self._config.addons
        charts = (self._config.cilium, addons.cloud_controller, addons.csi, addons.metrics_server)
        props = ReleaseDriftProps(
            cluster_name=self._config.cluster_name,
            releases=[type(chart).chart for chart in charts if chart],
            kubeconfig=later(self._kubeconfig),
        )
        opts = self._scope.options(depends_on=[cilium])
        return ReleaseDrift(self._scope.name("release-drift"), props, opts)

    def before_configs(self, cilium: pulumi.Resource) -> list[pulumi.Resource]:
        """Declare what has to run before a node's config may count on it: a kubelet's certificate must find its approver."""
        if self._config.addons.metrics_server is None:
            return []
        opts = options_after(self._in_cluster, [cilium])
        return certificate_approver(self._scope.name("certificate-approver"), opts)

    def declare_late(
        self, nodes: Sequence[pulumi.Input[str]], after: Sequence[pulumi.Resource]
    ) -> list[pulumi.Resource]:
        """Declare the add-ons that need finished nodes."""
        config, scope = self._config, self._scope
        found: list[pulumi.Resource] = []
        finished = waits_for(after)
        if config.addons.cloud_controller:
            known = CloudNodesProps(
                cluster_name=config.cluster_name,
                nodes=[later(name) for name in nodes if name not in config.rollout.skip_nodes],
                kubeconfig=later(self._kubeconfig),
            )
            opts = scope.options(depends_on=finished)
            found.append(CloudNodes(scope.name("cloud-nodes"), known, opts))
            finished = [*found]
        opts = options_after(self._in_cluster, finished)
        if config.addons.csi and self.credentials:
            found.append(self._storage(config.addons.csi, self.credentials, finished))
        if metrics := config.addons.metrics_server:
            values = metrics_server_values(schedulable_workers=config.untainted_workers)
            found.append(self._release("metrics-server", metrics, values, opts))
        return [*found, *etcd_backup(scope.name("etcd-backup"), config, self._kubeconfig, opts)]

    def _storage(
        self, driver: CsiAddon, credentials: Credentials, after: list[pulumi.Input[pulumi.Resource]]
    ) -> pulumi.Resource:
        if end := volumes_deadline(driver.version, datetime.now(UTC).date()):
            pulumi.log.warn(end)
        scope, opts = self._scope, self._in_cluster
        if driver.encrypted_storage_class:
            # It waits for the nodes, because it asks the cluster for an existing passphrase.
            passphrase = Passphrase(
                scope.name("csi-passphrase"),
                PassphraseProps(kubeconfig=later(self._kubeconfig)),
                scope.options(depends_on=after),
            )
            name, texts = scope.name("csi-encryption"), {PASSPHRASE_KEY: passphrase.value}
            after = [*after, fixed_secret(name, named(ENCRYPTION_SECRET), texts, opts)]
        values = csi_values(self._config, driver, id_text(self._network_id), credentials)
        return self._release("csi", driver, values, options_after(opts, after))

    def _release(
        self, name: str, addon: Chart, values: Mapping[str, Any], opts: pulumi.ResourceOptions
    ) -> pulumi.Resource:
        """Declare an add-on's chart, the user's values merged over ours."""
        own: pulumi.Input[Mapping[str, Any]] = addon.values
        if "addons" in self._config.secret_keys:
            own = pulumi.Output.secret(addon.values)
        found: pulumi.Resource = helm_release(
            self._scope.name(name),
            # Releases have the names of the official charts, whatever chart is in their place.
            name=type(addon).chart,
            version=addon.version,
            chart=self._config.stored("addons", addon.chart),
            repository=addon.address and self._config.stored("addons", addon.address),
            values=pulumi.Output.all(values, own).apply(lambda both: merge(*both)),
            kubeconfig=self._kubeconfig,
            opts=opts,
            # The cloud controller comes before the CNI, without which no node is ready.
            skip_await=isinstance(addon, CloudController),
            take_ownership=bool(self._config.backup.restore_from),
        )
        return found


def destroy_guard(
    config: ClusterConfig,
    network_id: pulumi.Input[int],
    last: Sequence[pulumi.Resource],
    beside: pulumi.Output[Sequence[pulumi.Resource]],
    scope: Scope,
) -> None:
    """
    Declare what is deleted first, and refuses a destroy that would end half-way.

    Args:
        last: What no other resource of the cluster depends on. After a refusal, the engine deletes all that the guard does not reach.
        beside: The same of pools that the program declares beside the cluster.
    """
    DestroyGuard(
        scope.name("destroy-guard"),
        DestroyGuardProps(
            **vars(_network(config, network_id)),
            pools=[naming.CONTROL_PLANE_POOL, *(pool.name for pool in config.pools)],
            stack=stack_label(),
            own_network=config.network.id is None,
            delete_volumes=config.delete_volumes,
        ),
        # Without a preview, the protection has to hold there already.
        scope.options(
            depends_on=beside.apply(lambda others: [*last, *others]),
            protect=config.deletion_protection,
        ),
    )


def _network(config: ClusterConfig, network_id: pulumi.Input[int]) -> ClusterNetwork:
    subnets = [str(config.network.control_plane_subnet), str(config.network.worker_subnet)]
    id_ = later(id_text(network_id))
    return ClusterNetwork(cluster_name=config.cluster_name, network_id=id_, subnets=subnets)
