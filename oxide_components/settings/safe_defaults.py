"""
The protections that a new cluster has by default, and that an older cluster must not get unasked.

Their settings are None if they are not set. `ClusterIdentity` records once which of these defaults
apply to a cluster, so the record is only known as an Output.
"""

from collections.abc import Collection
from typing import Final

from oxide_components.common.facts.document_kinds import ISOLATION_TALOS, NEWER_TALOS
from oxide_components.common.facts.image_factory import ISCSI_TOOLS
from oxide_components.common.facts.versions import parse_talos

from .chart_lists import mappings_in, uses_own_passphrase
from .schema.charts import ENCRYPTED_VOLUMES, VOLUMES, CsiAddon
from .schema.invalid_values import known
lazy from .schema.settings import Settings

ENCRYPTED_TRAFFIC: Final = "cilium.encryption"
ENCRYPTED_DISKS: Final = "talos.diskEncryption"
RETAINED_VOLUMES: Final = "addons.csi.reclaimPolicy"
ENCRYPTED_CLASS: Final = "addons.csi.encryptedStorageClass"
ENCRYPTED_DEFAULT_CLASS: Final = "addons.csi.defaultStorageClass"
ISOLATED_WORKLOADS: Final = "talos.workloadIsolation"
TRIMMED_FILESYSTEMS: Final = "talos.filesystemTrim"

SAFE_DEFAULTS: Final = (
    ENCRYPTED_TRAFFIC,
    ENCRYPTED_DISKS,
    RETAINED_VOLUMES,
    ENCRYPTED_CLASS,
    ENCRYPTED_DEFAULT_CLASS,
    ISOLATED_WORKLOADS,
    TRIMMED_FILESYSTEMS,
)


def choices(settings: Settings) -> dict[str, bool]:
    """Return whether each protection is on, except for those that the settings leave open."""
    chosen = {
        ENCRYPTED_DISKS: settings.talos.disk_encryption,
        ISOLATED_WORKLOADS: settings.talos.workload_isolation,
        TRIMMED_FILESYSTEMS: settings.talos.filesystem_trim,
    }
    if settings.cilium.encryption is not None:
        chosen[ENCRYPTED_TRAFFIC] = settings.cilium.encryption != "none"
    if driver := settings.addons.csi:
        chosen[ENCRYPTED_CLASS] = encrypted_class_choice(driver)
        if driver.default_storage_class is not None:
            chosen[ENCRYPTED_DEFAULT_CLASS] = driver.default_storage_class == ENCRYPTED_VOLUMES
        if driver.reclaim_policy is not None:
            chosen[RETAINED_VOLUMES] = driver.reclaim_policy == "Retain"
    else:
        # Without storage classes, nothing deletes a volume.
        chosen[RETAINED_VOLUMES] = True
    return {setting: is_on for setting, is_on in chosen.items() if is_on is not None}


def encrypted_class_choice(driver: CsiAddon) -> bool | None:
    """Naming the encrypted class as the default one asks for it too."""
    if driver.encrypted_storage_class is None and driver.default_storage_class == ENCRYPTED_VOLUMES:
        return True
    return driver.encrypted_storage_class


def unsuitable_defaults(settings: Settings) -> list[str]:
    """Return the defaults that a new cluster with these settings does not get."""
    unsuitable = set()
    if settings.talos.given("image"):
        # The image may have a Talos that cannot read their documents, and so would not boot.
        unsuitable |= {ISOLATED_WORKLOADS, TRIMMED_FILESYSTEMS}
    # Isolation breaks iSCSI, which the applications of an earlier cluster may need.
    is_continued = settings.backup.restore_from or settings.backup.moved_from
    if is_continued or ISCSI_TOOLS in settings.talos.extensions:
        unsuitable.add(ISOLATED_WORKLOADS)
    driver = settings.addons.csi
    if driver and known(lambda: _has_other_classes(driver), False):
        unsuitable |= {ENCRYPTED_CLASS, ENCRYPTED_DEFAULT_CLASS}
    return sorted(unsuitable)


def _has_other_classes(driver: CsiAddon) -> bool:
    """Return whether the user's classes replace Oxide's, and none needs Oxide's passphrase."""
    classes = mappings_in(driver.values.get("storageClasses"))
    return "storageClasses" in driver.values and not any(map(uses_own_passphrase, classes))


def defaults_of_new_cluster(talos_version: str, unsuitable: Collection[str]) -> list[str]:
    excluded = set(unsuitable)
    talos = parse_talos(talos_version)
    if not talos or talos.numbers < ISOLATION_TALOS.numbers:
        excluded.add(ISOLATED_WORKLOADS)
    if not talos or talos.series < NEWER_TALOS:
        excluded.add(TRIMMED_FILESYSTEMS)
    return [setting for setting in SAFE_DEFAULTS if setting not in excluded]


def with_node_defaults[S: Settings](settings: S, safe_defaults: Collection[str]) -> S:
    """Return a copy in which the recorded defaults fill the settings of Cilium and Talos."""
    chosen = choices(settings)
    cilium = settings.cilium
    if cilium.encryption is None:
        mode = "wireguard" if ENCRYPTED_TRAFFIC in safe_defaults else "none"
        cilium = cilium.with_values(encryption=mode)

    def is_on(setting: str) -> bool:
        return chosen.get(setting, setting in safe_defaults)

    talos = settings.talos.with_values(
        disk_encryption=is_on(ENCRYPTED_DISKS),
        workload_isolation=is_on(ISOLATED_WORKLOADS),
        filesystem_trim=is_on(TRIMMED_FILESYSTEMS),
    )
    return settings.with_values(cilium=cilium, talos=talos)


def with_class_defaults(
    driver: CsiAddon, safe_defaults: Collection[str], existing_default: str | None = None
) -> CsiAddon:
    """
    Return a copy in which the recorded defaults fill the settings of the storage classes.

    `existing_default` is the default class that the cluster had before Oxide installed the driver.
    """
    has_encrypted = encrypted_class_choice(driver)
    if has_encrypted is None:
        has_encrypted = ENCRYPTED_CLASS in safe_defaults
    default = driver.default_storage_class
    if default is None and ENCRYPTED_DEFAULT_CLASS in safe_defaults:
        default = existing_default or ENCRYPTED_VOLUMES
    if default is None or (default == ENCRYPTED_VOLUMES and not has_encrypted):
        default = VOLUMES
    return driver.with_values(encrypted_storage_class=has_encrypted, default_storage_class=default)
