"""Classify machine config keys by their effect on a running node."""

from collections.abc import Sequence

from oxide_components.cluster.machine_config.config_diff import reboot_keys
from oxide_components.cluster.machine_config.volume_changes import waits_for_boot
from oxide_components.common.facts.versions import has_etcd_controllers

_OF_THE_INSTALLER = "machine.install"

_OF_THE_NODE_OBJECT = ("machine.nodeLabels", "machine.nodeAnnotations", "machine.nodeTaints")
"""Talos only copies these values to the Node object."""

_OF_THE_KUBELET = (
    "machine.kubelet",
    "cluster.ca",
    "cluster.acceptedCAs",
    "cluster.network",
    "cluster.externalCloudProvider",
    "cluster.allowSchedulingOnControlPlanes",
    "WorkloadResourceConfig",
)
_OF_THE_API_SERVER = (
    "cluster.apiServer",
    "cluster.ca",
    "cluster.acceptedCAs",
    "cluster.aggregatorCA",
    "cluster.serviceAccount",
    "KubeAuthenticationWebhookConfig",
)
_OF_THE_ETCD_PROCESS = ("cluster.etcd.extraArgs", "cluster.etcd.image")
_READ_AT_BOOT = ("SecurityProfileConfig", "CPUPartitionConfig")
_OF_MANIFESTS = (
    "cluster.inlineManifests",
    "cluster.extraManifests",
    "cluster.coreDNS",
    "KubeInlineManifestConfig",
    "KubeExternalManifestConfig",
    "KubeCoreDNSConfig",
)


def is_unnoticed(keys: Sequence[str]) -> bool:
    """Return whether changing these config keys has no effect on a running node."""
    return all(key.startswith(_OF_THE_INSTALLER) for key in keys)


def can_cut_off_kubelet(keys: Sequence[str]) -> bool:
    return not all(key.startswith((_OF_THE_INSTALLER, *_OF_THE_NODE_OBJECT)) for key in keys)


def can_cut_off_etcd(keys: Sequence[str]) -> bool:
    """Return whether a bad value for one of these keys could stop or isolate an etcd member."""
    harmless = (_OF_THE_INSTALLER, *_OF_THE_NODE_OBJECT, *_OF_THE_KUBELET, *_OF_THE_API_SERVER)
    return not all(key.startswith(harmless) for key in keys)


def restarts_kubelet(keys: Sequence[str]) -> bool:
    return any(key.startswith(_OF_THE_KUBELET) for key in keys)


def restarts_api_server(keys: Sequence[str]) -> bool:
    return any(key.startswith(_OF_THE_API_SERVER) for key in keys)


def changes_manifests(keys: Sequence[str]) -> bool:
    return any(key.startswith(_OF_MANIFESTS) for key in keys)


def keys_for_etcd_restart(keys: Sequence[str], talos_version: str | None) -> list[str]:
    """Return the keys for which a control plane with this Talos restarts etcd at once."""
    if not has_etcd_controllers(talos_version):
        return []
    return [key for key in keys if key.startswith(_OF_THE_ETCD_PROCESS)]


def keys_for_reboot(
    keys: Sequence[str], talos_version: str | None, *, is_control_plane: bool
) -> list[str]:
    """
    Return the keys that take effect only after a reboot.

    Talos reads the settings for volumes and workload isolation only at boot, and before 1.15 those
    for etcd, but accepts changes to them without asking for a reboot. Since version 1.14, it asks
    for none at all. Changes of etcd's addresses always wait for a boot, which is safe in any Talos.
    """
    needing_reboot = [*reboot_keys(keys), *filter(waits_for_boot, keys)]
    needing_reboot += [key for key in keys if key.startswith(_READ_AT_BOOT)]
    if is_control_plane:
        live = keys_for_etcd_restart(keys, talos_version)
        of_etcd = [key for key in keys if f"{key}.".startswith("cluster.etcd.")]
        needing_reboot += [key for key in of_etcd if key not in live]
    return needing_reboot
