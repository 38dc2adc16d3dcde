"""Declares a cluster's add-ons in dependency order."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

import pulumi
import pulumi_kubernetes as kubernetes

from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.addons.addon_guard import CLOUD_CONTROLLER, CSI, ENCRYPTION
from oxide_components.cluster.addons.chart_objects import (
    APPROVER_BINDING,
    ChartObject,
    chart_objects,
)
from oxide_components.cluster.addons.cloud_controller import CloudNodesProps
from oxide_components.cluster.addons.needed_crds import needed_crds
from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.common.facts import versions
from oxide_components.common.facts.naming import (
    CERTIFICATE_APPROVER,
    ENCRYPTION_SECRET,
    PASSPHRASE_KEY,
)
from oxide_components.engine.component import (
    apply_all,
    computed,
    none_if_unknown,
    unknown_if_skipped,
)
from oxide_components.engine.dependencies import waits_for, without_dependencies
from oxide_components.engine.properties import cast_input, dump
from oxide_components.engine.scope import Scope
from oxide_components.errors import reads_stack
from oxide_components.messages.own_command import spelled
from oxide_components.provider.addons.cloud_nodes import CloudNodes
from oxide_components.provider.addons.existing_classes import ExistingClasses, ExistingClassesProps
from oxide_components.provider.addons.random_secrets import Passphrase, PassphraseProps
from oxide_components.provider.addons.release_drift import ReleaseDrift, ReleaseDriftProps
from oxide_components.settings.chart_lists import (
    storage_classes,
    with_reclaim_policies,
)
from oxide_components.settings.checks.helm_lists import storage_class_list_problems
from oxide_components.settings.checks.upgrade_steps import volumes_deadline
from oxide_components.settings.cilium_values import merge
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.outputs import input_of
from oxide_components.settings.safe_defaults import RETAINED_VOLUMES, with_class_defaults
from oxide_components.settings.schema.charts import (
    SETTING_OF_RELEASE,
    Chart,
    CloudController,
    CsiAddon,
)

from .certificate_approver import certificate_approver
from .chart_values import cloud_controller_values, csi_values, metrics_server_values, with_endpoint
from .credentials import Credentials, hcloud_credentials
from .etcd_backup import etcd_backup
from .helm_release import helm_release
from .lost_changes import restore_count
from .objects import fixed_secret, id_text, named, options_after
from .rollouts import Rollouts


def guarded_addons(config: ClusterConfig, safe_defaults: Sequence[str]) -> list[str]:
    """Return the enabled add-ons that cannot be disabled while Services or volumes use them."""
    controller = config.addons.cloud_controller
    driver = config.addons.csi
    wanted = {
        CLOUD_CONTROLLER: controller is not None,
        CSI: driver is not None,
        ENCRYPTION: driver and with_class_defaults(driver, safe_defaults).encrypted_storage_class,
    }
    return [name for name, is_on in wanted.items() if is_on]


class Addons:
    """
    Declares a cluster's add-ons, except Cilium.

    `in_cluster` holds the provider and `deleted_with` for all Kubernetes resources.
    """

    credentials: Credentials | None = None
    """The Secret with the Hetzner token. None without the cloud controller and the CSI driver."""
    _storage_classes: pulumi.Input[Sequence[Mapping[str, Any]]] = ()
    _deleting_classes: pulumi.Input[Sequence[str]] = ()
    _foreign_parameters: pulumi.Input[Mapping[str, str] | None] = None
    """Those of another tool's encrypted class, to which the default class of that name yields."""

    def __init__(
        self,
        config: ClusterConfig,
        network_id: pulumi.Input[int],
        in_cluster: pulumi.ResourceOptions,
        kubeconfig: pulumi.Input[str],
        rollouts: Rollouts,
        scope: Scope,
        safe_defaults: pulumi.Output[Sequence[str]],
    ) -> None:
        self._config = config
        self._safe_defaults = safe_defaults
        self._network_id = network_id
        self._in_cluster = in_cluster
        self._kubeconfig = kubeconfig
        self._scope = scope
        self.rollouts = rollouts
        self.before_cilium = waits_for([rollouts.baseline])

    def declare_early(self, account: Account) -> None:
        """Declare the cloud controller. Nodes run no ordinary pods until it initializes them."""
        opts = self._in_cluster
        if driver := self._config.addons.csi:
            self._plan_classes(driver)
        if driver or self._config.addons.cloud_controller:
            name = self._scope.name("hcloud")
            self.credentials = hcloud_credentials(name, account, self._network_id, opts)
        if (controller := self._config.addons.cloud_controller) and self.credentials:
            values = cloud_controller_values(self._config, self.credentials)
            opts = options_after(opts, self.before_cilium)
            self.before_cilium = [self._release("cloud-controller", controller, values, opts)]

    def _plan_classes(self, driver: CsiAddon) -> None:
        """Let the record and the existing classes decide what the settings leave open."""
        retains = self._safe_defaults.apply(lambda recorded: RETAINED_VOLUMES in recorded)
        props = ExistingClassesProps(
            kubeconfig=cast_input(self._kubeconfig),
            retains_by_default=cast_input(retains),
            has_policy=driver.reclaim_policy is not None,
        )
        name = self._scope.name("existing-classes")
        existing = ExistingClasses(name, props, self._scope.options())
        unknown_if_skipped(existing, "deleting")
        if driver.reclaim_policy is None:
            self._deleting_classes = pulumi.Output.unsecret(existing.deleting)
        if driver.encrypted_storage_class is None:
            self._foreign_parameters = none_if_unknown(existing.encrypted_parameters)
        self._storage_classes = apply_all(
            partial(_storage_classes, driver),
            self._safe_defaults,
            none_if_unknown(existing.default_class),
            self._foreign_parameters,
        )

    def await_cilium(self, release: kubernetes.helm.v3.Release) -> pulumi.Resource:
        """Wait for Cilium, and for the cloud controller, which tells load balancers of drains."""
        self.rollouts.add_release("cilium", release)
        needed = ["cilium", CloudController.chart]
        return self.rollouts.wait("cilium", [self._release_drift(release)], addons=needed)

    def _release_drift(self, cilium: pulumi.Resource) -> pulumi.Resource:
        enabled = [self._config.cilium, *self._config.addons.enabled]
        values = [input_of(chart, lambda own: own.values) for chart in enabled]
        # A Python program's values are always stored as secrets, but its messages show them.
        is_secret = "addons" in self._config.secret_keys and reads_stack(self._config.form)
        has_approver = self._config.signs_kubelet_certificates
        objects_of = partial(_objects, enabled, is_secret=is_secret, has_approver=has_approver)
        objects = computed(objects_of, self._storage_classes, self._deleting_classes, *values)
        props = ReleaseDriftProps(
            cluster_name=self._config.cluster_name,
            releases=[type(chart).chart for chart in enabled],
            kubeconfig=cast_input(self._kubeconfig),
            objects=None if self._config.backup.restore_from else self._stored(objects),
            crds=self._stored(computed(partial(_crds, enabled), *values)),
        )
        opts = self._scope.options(depends_on=[cilium])
        return ReleaseDrift(self._scope.name("release-drift"), props, opts)

    def _stored(self, value: object) -> Any:
        """Mark a value that quotes Helm values as secret if they are."""
        is_secret = not self._config.secret_keys.isdisjoint(("addons", "cilium"))
        return pulumi.Output.secret(value) if is_secret else value

    def before_configs(self, cilium: pulumi.Resource) -> list[pulumi.Resource]:
        """Declare the certificate approver before machine configs make the kubelets need it."""
        if not self._config.signs_kubelet_certificates:
            return []
        opts = options_after(self._in_cluster, [cilium])
        name = "certificate-approver"
        objects = certificate_approver(self._scope.name(name), self.rollouts, opts)
        return [self.rollouts.wait(name, objects, addons=[CERTIFICATE_APPROVER])]

    def declare_late(
        self,
        nodes: Sequence[NodeInfo],
        access: ClusterAccess,
        kubernetes_version: pulumi.Input[str],
        after: Sequence[pulumi.Resource],
    ) -> list[pulumi.Resource]:
        """Declare the add-ons that are installed after all nodes are ready."""
        config = self._config
        scope = self._scope
        resources: list[pulumi.Resource] = []
        finished = waits_for(after)
        if config.addons.cloud_controller:
            known = self._cloud_nodes(nodes, access)
            opts = scope.options(depends_on=finished)
            resources.append(CloudNodes(scope.name("cloud-nodes"), known, opts))
            finished = [*resources]
        opts = options_after(self._in_cluster, finished)
        if config.addons.csi and self.credentials:
            resources.append(self._storage(config.addons.csi, self.credentials, finished))
        if metrics := config.addons.metrics_server:
            values = metrics_server_values(schedulable_workers=config.untainted_workers)
            default = computed(versions.metrics_server_chart_for, kubernetes_version)
            resources.append(self._release("metrics-server", metrics, values, opts, default))
        applied = [self.rollouts.baseline, *waits_for([*after, *resources])]
        resources.append(self.rollouts.wait("addons", applied, addons=None))
        return [*resources, *etcd_backup(scope.name("etcd-backup"), config, self._kubeconfig, opts)]

    def _cloud_nodes(self, nodes: Sequence[NodeInfo], access: ClusterAccess) -> CloudNodesProps:
        skipped = self._config.rollout.skip_nodes
        by_name = {cast_input(node["name"]): node for node in nodes if node["name"] not in skipped}
        return CloudNodesProps(
            cluster_name=self._config.cluster_name,
            nodes=list(by_name),
            server_ids={name: cast_input(node["server"].id) for name, node in by_name.items()},
            addresses={name: cast_input(node["private_address"]) for name, node in by_name.items()},
            control_planes=access.control_planes,
            kubeconfig=cast_input(self._kubeconfig),
            talosconfig=access.talosconfig,
            restores=cast_input(restore_count(self._kubeconfig)),
        )

    def _storage(
        self, driver: CsiAddon, credentials: Credentials, after: list[pulumi.Input[pulumi.Resource]]
    ) -> pulumi.Resource:
        if end := volumes_deadline(driver.version, versions.today()):
            pulumi.log.warn(spelled(f"{end}; `oxide diagnose` shows what to do"))

        def secrets(safe_defaults: Sequence[str], foreign: object) -> list[pulumi.Resource]:
            is_needed = ENCRYPTION in guarded_addons(self._config, safe_defaults) and not foreign
            return [self._encryption_secret(after)] if is_needed else []

        # Both values are known in every preview, so the preview has these resources too.
        declared = apply_all(secrets, self._safe_defaults, self._foreign_parameters)
        after_secret = pulumi.ResourceOptions(depends_on=without_dependencies(declared))
        opts = options_after(self._in_cluster, after).merge(after_secret)
        network_id = id_text(self._network_id)
        values = csi_values(self._config, self._storage_classes, network_id, credentials)
        return self._release("csi", driver, values, opts)

    def _encryption_secret(self, after: list[pulumi.Input[pulumi.Resource]]) -> Any:
        scope = self._scope
        props = PassphraseProps(
            kubeconfig=cast_input(self._kubeconfig),
            cluster_name=self._config.cluster_name,
            network_id=cast_input(id_text(self._network_id)),
            delete_volumes=self._config.delete_volumes,
        )
        # Wait for the nodes, because this looks for an existing passphrase in the cluster.
        opts = scope.options(depends_on=after)
        passphrase = Passphrase(scope.name("csi-passphrase"), props, opts)
        name = scope.name("csi-encryption")
        texts = {PASSPHRASE_KEY: passphrase.value}
        return fixed_secret(name, named(ENCRYPTION_SECRET), texts, self._in_cluster)

    def _release(
        self,
        name: str,
        addon: Chart,
        values: Mapping[str, Any],
        opts: pulumi.ResourceOptions,
        default_version: pulumi.Input[str] = "",
    ) -> pulumi.Resource:
        """Declare an add-on's Helm release, with the user's values merged over Oxide's."""
        own: pulumi.Input[Mapping[str, Any]] = input_of(addon, lambda chart: chart.values)
        if isinstance(addon, CsiAddon):
            own = computed(with_endpoint, own, self.credentials)
        if "addons" in self._config.secret_keys:
            own = pulumi.Output.secret(own)
        merged: Any = pulumi.Output.all(values, own).apply(lambda both: merge(*both))
        if isinstance(addon, CsiAddon):
            merged = computed(with_reclaim_policies, merged, addon, self._deleting_classes)
        release: pulumi.Resource = helm_release(
            self._scope.name(name),
            # Always name the release after the official chart, even if the user has set a different
            # chart.
            name=type(addon).chart,
            version=addon.version or default_version,
            chart=self._config.stored("addons", addon.chart),
            repository=addon.address and self._config.stored("addons", addon.address),
            values=merged,
            kubeconfig=self._kubeconfig,
            opts=opts,
            take_ownership=bool(self._config.backup.restore_from),
            check=partial(storage_class_list_problems, addon),
        )
        self.rollouts.add_release(type(addon).chart, release)
        return release


def _storage_classes(
    driver: CsiAddon,
    safe_defaults: Sequence[str],
    existing_default: str | None,
    parameters: Mapping[str, str] | None,
) -> list[dict[str, Any]]:
    return storage_classes(with_class_defaults(driver, safe_defaults, existing_default), parameters)


def _objects(
    charts: Sequence[Chart],
    classes: Sequence[Mapping[str, Any]],
    deleting: Sequence[str],
    *user_values: Mapping[str, Any],
    is_secret: bool,
    has_approver: bool,
) -> Any:
    objects: list[ChartObject] = [APPROVER_BINDING] if has_approver else []
    for chart, values in zip(charts, user_values, strict=True):
        has_secret_names = is_secret and "storageClasses" in values
        merged = values
        if isinstance(chart, CsiAddon):
            own = {"storageClasses": classes}
            merged = with_reclaim_policies(merge(own, values), chart, deleting)
        objects += chart_objects(type(chart).chart, merged, is_secret=has_secret_names)
    return dump(objects)


def _crds(charts: Sequence[Chart], *user_values: Mapping[str, Any]) -> Any:
    crds = []
    for chart, values in zip(charts, user_values, strict=True):
        crds += [*needed_crds(f"{SETTING_OF_RELEASE[type(chart).chart]}.values", values)]
    return dump(crds)
