"""
The protections that a new cluster has by default, and that an older cluster must not get unasked.

Their settings are None if they are not set. `ClusterIdentity` records once which of these defaults
apply to a cluster, so the record is only known as an Output.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from .schema.settings import Settings


ENCRYPTED_TRAFFIC: Final = "cilium.encryption"
ENCRYPTED_DISKS: Final = "talos.diskEncryption"
RETAINED_VOLUMES: Final = "addons.csi.reclaimPolicy"

SAFE_DEFAULTS: Final = (ENCRYPTED_TRAFFIC, ENCRYPTED_DISKS, RETAINED_VOLUMES)


def choices(settings: Settings) -> dict[str, bool]:
    """Return whether each protection is on, except for those that the settings leave open."""
    chosen = {}
    if settings.cilium.encryption is not None:
        chosen[ENCRYPTED_TRAFFIC] = settings.cilium.encryption != "none"
    if settings.talos.disk_encryption is not None:
        chosen[ENCRYPTED_DISKS] = settings.talos.disk_encryption
    driver = settings.addons.csi
    if driver is None:
        # Without storage classes, nothing deletes a volume.
        chosen[RETAINED_VOLUMES] = True
    elif driver.reclaim_policy is not None:
        chosen[RETAINED_VOLUMES] = driver.reclaim_policy == "Retain"
    return chosen


def with_encryption[S: Settings](settings: S, safe_defaults: Collection[str]) -> S:
    """Return a copy in which the cluster's recorded defaults fill the encryption settings."""
    cilium = settings.cilium
    if cilium.encryption is None:
        mode = "wireguard" if ENCRYPTED_TRAFFIC in safe_defaults else "none"
        cilium = cilium.with_values(encryption=mode)
    talos = settings.talos
    if talos.disk_encryption is None:
        talos = talos.with_values(disk_encryption=ENCRYPTED_DISKS in safe_defaults)
    return settings.with_values(cilium=cilium, talos=talos)
