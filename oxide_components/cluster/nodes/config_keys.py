"""Classify machine config keys by their effect on a running node."""

from collections.abc import Sequence

from oxide_components.cluster.machine_config.config_diff import reboot_keys
from oxide_components.cluster.machine_config.volume_changes import waits_for_boot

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
)
_OF_THE_API_SERVER = (
    "cluster.apiServer",
    "cluster.ca",
    "cluster.acceptedCAs",
    "cluster.aggregatorCA",
    "cluster.serviceAccount",
)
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


def keys_for_reboot(keys: Sequence[str], *, is_control_plane: bool) -> list[str]:
    """
    Return the keys that take effect only after a reboot.

    Talos reads the settings for etcd, volumes and workload isolation only at boot, but accepts
    changes to them without asking for a reboot. Since version 1.14, it asks for none at all.
    """
    needing_reboot = [*reboot_keys(keys), *filter(waits_for_boot, keys)]
    needing_reboot += [key for key in keys if key.startswith("SecurityProfileConfig")]
    if is_control_plane:
        needing_reboot += [key for key in keys if f"{key}.".startswith("cluster.etcd.")]
    return needing_reboot
