"""The state of `ClusterIdentity`, and which of its properties are immutable."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, Final

from oxide_components.cluster.machine_config.config_validation import ValidatedProps
from oxide_components.engine.properties import record

SETTING: Final = "setting"


def _fixed(setting: str, **options: Any) -> Any:
    """Return a field that cannot change after creation. Errors call it `setting`."""
    return field(metadata={SETTING: setting}, **options)


@record
class IdentityProps(ValidatedProps):
    """The inputs of `ClusterIdentity`, and the values that its creation determines."""

    cluster_name: str = _fixed("clusterName")
    network_cidr: str = _fixed("network.cidr")
    control_subnet_cidr: str = _fixed("network.controlPlaneSubnet")
    worker_subnet_cidr: str = _fixed("network.workerSubnet")
    pod_cidr: str = _fixed("podCidr")
    service_cidr: str = _fixed("serviceCidr")
    node_cidr_mask_size: int = _fixed("network.nodeCidrMaskSize")
    network_zone: str = _fixed("location")
    routing_mode: str = _fixed("cilium.routingMode", default="tunnel")
    access: str = _fixed("network.publicNodes (control planes)", default="public")
    worker_access: str = _fixed("network.publicNodes (workers)", default="public")
    network_id: int = _fixed("network.id", default=0)
    kubernetes_version: str = ""
    cilium_version: str = ""
    unpinned: Mapping[str, str] | None = None
    """The version in use for each version setting that is not set. `oxide status` reports them."""
    untested_versions: bool = False
    has_private_access: bool = False
    """From `api.access`. Unlike `access`, it can change."""
    detect_admin_cidrs: bool = False
    allows_current: bool = False
    generation: int | None = None
    first_generation: int | None = None
    secrets_file: str | None = None
    fixed_addresses: Mapping[str, str] | None = None
    gateway_api: str | None = None
    admin_cidrs: Sequence[str] | None = None
    uid: str | None = None
    empty_pools: Sequence[str] | None = None
    """The pools that a composed cluster declares with a count of 0."""
    unsuitable_defaults: Sequence[str] = ()
    """The safe defaults that the settings rule out. Only the creation reads them."""
    decided_defaults: Sequence[str] | None = None
    """The safe defaults that `safe_defaults` has decided, whether for or against."""

    @property
    def id(self) -> str:
        return self.cluster_name

    @property
    def versions(self) -> tuple[str, str, str]:
        """Versions of Talos, Cilium and Kubernetes."""
        return self.talos_version, self.cilium_version, self.kubernetes_version
