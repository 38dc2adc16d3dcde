"""All checks of the settings of a stack, alone and against each other."""

from collections.abc import Iterator

from oxide_components.errors import Problem
from oxide_components.facts.image_factory import schematic_id, schematic_of

from . import firewall, groups, ranges, talos, version_skew
from .addons import addon_problems, placement_problems
from .backup import backup_problems
from .catalogue import Catalogue
from .catalogue_checks import catalogue_problems
from .etcd_snapshots import snapshot_source
from .exposure import exposure_problems
from .schema import BackupSettings, Settings, TalosSettings
from .unread import check, known
from .worker_pools import pool_problems


def problems(
    settings: Settings, catalogue: Catalogue | None, *, is_secret: bool
) -> Iterator[Problem]:
    """
    What is wrong with the settings, and what deserves attention.

    Args:
        catalogue: What Hetzner has; None where it could not be asked.
        is_secret: Whether the stack stores the settings of backups encrypted, or a program has them.
    """
    yield from _parity_problems(settings)
    yield from pool_problems(settings)
    yield from groups.location_problems(settings, catalogue.locations if catalogue else None)
    yield from groups.quorum_warning(settings)
    yield from ranges.address_problems(settings)
    yield from version_skew.version_problems(settings)
    yield from talos.extension_problems(settings)
    yield from talos.image_problems(settings)
    yield from firewall.admin_problems(settings)
    yield from firewall.opening_problems(settings)
    yield from exposure_problems(settings)
    yield from addon_problems(settings)
    yield from talos.patch_problems(settings)
    yield from placement_problems(settings)
    yield from groups.long_name_problems(settings)
    yield from groups.size_problems(settings)
    yield from talos.pod_problems(settings)
    yield from groups.generation_problems(settings)
    yield from talos.user_data_problems(settings)
    yield from groups.node_name_problems(settings)
    yield from backup_problems(settings, is_secret=is_secret)
    if catalogue:
        yield from catalogue_problems(settings, catalogue)


def with_defaults(settings: Settings) -> Settings:
    """The settings as they are read, with what follows from others where the stack says nothing."""

    def talos() -> TalosSettings:
        own = settings.talos
        id_ = known(lambda: own.schematic_id or schematic_id(schematic_of(own.extensions)))
        return own.but(schematic_id=id_)

    def backup() -> BackupSettings:
        own = settings.backup
        source = known(lambda: own.restore_from and snapshot_source(own.restore_from, own.bucket))
        return own.but(restore_from=source)

    return settings.but(
        control_plane_locations=known(
            lambda: settings.control_plane_locations or (settings.location,)
        ),
        talos=known(talos),
        backup=known(backup),
    )


@check
def _parity_problems(settings: Settings) -> Iterator[Problem]:
    yield from parity_problems("controlPlanes", settings.control_planes)


def parity_problems(path: str, count: int) -> Iterator[Problem]:
    """A number of control planes that is even."""
    if count % 2 == 0:
        reason = "is even, which tolerates no more failures than one less"
        yield Problem(path, str(count), reason, f"use {count - 1} or {count + 1}")
