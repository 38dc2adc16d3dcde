"""Decides once which of `settings.safe_defaults` apply to a cluster."""

from typing import Final

from oxide_components.cluster.machine_config.config_validation import unpacked_profiles
from oxide_components.settings.patches.combined_patches import by_object, documents_of
from oxide_components.settings.patches.patch_protections import isolates_workloads
from oxide_components.settings.safe_defaults import (
    ENCRYPTED_CLASS,
    ENCRYPTED_DISKS,
    ENCRYPTED_TRAFFIC,
    ISOLATED_WORKLOADS,
    RETAINED_VOLUMES,
    SAFE_DEFAULTS,
    TRIMMED_FILESYSTEMS,
    defaults_of_new_cluster,
)

from .props import IdentityProps
from .protections import has_encryption_setting

_FIRST_DEFAULTS: Final = (ENCRYPTED_TRAFFIC, ENCRYPTED_DISKS, RETAINED_VOLUMES)
"""What a record without `decided_defaults` covers."""


def recorded_defaults(olds: IdentityProps | None, news: IdentityProps) -> list[str]:
    """
    A new cluster gets all that suit it. Of the defaults that its record does not cover, an older
    cluster gets the protections that it has, so that it keeps them if their settings are removed.
    """
    if olds is None:
        return defaults_of_new_cluster(news.talos_version, news.unsuitable_defaults)
    decided = olds.decided_defaults or (() if olds.safe_defaults is None else _FIRST_DEFAULTS)
    undecided = [setting for setting in SAFE_DEFAULTS if setting not in decided]
    had = _protections(olds) if undecided else {}
    chosen = news.choices or {}
    added = [setting for setting in undecided if had.get(setting) or chosen.get(setting)]
    return list(dict.fromkeys([*(olds.safe_defaults or ()), *added]))


def _protections(olds: IdentityProps) -> dict[str, bool]:
    """Return whether the settings of the last update had each protection."""
    profiles = unpacked_profiles(olds.node_profiles)
    own = documents_of([*profile.own_patches for profile in profiles])
    return {
        ENCRYPTED_TRAFFIC: any(profile.has_wireguard for profile in profiles),
        ENCRYPTED_DISKS: has_encryption_setting(olds.node_profiles),
        ENCRYPTED_CLASS: ENCRYPTED_CLASS in olds.history.split(),
        ISOLATED_WORKLOADS: isolates_workloads(own),
        TRIMMED_FILESYSTEMS: ("FilesystemTrimConfig", "") in by_object(own),
    }
