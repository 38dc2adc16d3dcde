"""Decides once which of `settings.safe_defaults` apply to a cluster."""

from collections.abc import Sequence

from oxide_components.provider.machine_config.config_validation import unpacked_profiles
from oxide_components.settings.safe_defaults import (
    ENCRYPTED_DISKS,
    ENCRYPTED_TRAFFIC,
    SAFE_DEFAULTS,
)

from .props import IdentityProps
from .protections import has_encryption_setting


def recorded_defaults(olds: IdentityProps | None, news: IdentityProps) -> Sequence[str]:
    """
    A new cluster gets all of them. A cluster without a record gets the protections that it has, so
    that it keeps them if their settings are removed.
    """
    if olds is None:
        return SAFE_DEFAULTS
    if olds.safe_defaults is not None:
        return olds.safe_defaults
    profiles = unpacked_profiles(olds.node_profiles)
    had = {
        ENCRYPTED_TRAFFIC: any(profile.has_wireguard for profile in profiles),
        ENCRYPTED_DISKS: has_encryption_setting(olds.node_profiles),
    }
    chosen = news.choices or {}
    return [setting for setting in SAFE_DEFAULTS if had.get(setting) or chosen.get(setting)]
