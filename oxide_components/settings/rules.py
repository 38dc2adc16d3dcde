"""All checks of the settings of a stack, alone and against each other."""

import difflib
from collections.abc import Iterator
from dataclasses import replace

from oxide_components.errors import WARNING, Problem, show
from oxide_components.facts import versions
from oxide_components.facts.image_factory import schematic_id, schematic_of
from oxide_components.facts.naming import CONTROL_PLANE_POOL

from .addons import addon_problems
from .backup import backup_problems
from .catalogue import Catalogue
from .catalogue_checks import catalogue_problems
from .etcd_snapshots import snapshot_source
from .exposure import exposure_problems
from .groups import patches, server_names
from .limits import limit_problems
from .machine_config_patches import user_patch_problems
from .placement import location_problems, placement_problems, quorum_warning
from .ranges import range_problems, range_warnings
from .schema import BackupSettings, Settings, TalosSettings
from .unread import check, known
from .version_skew import skew_problems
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
    yield from location_problems(settings, catalogue.locations if catalogue else None)
    yield from quorum_warning(settings)
    yield from _range_problems(settings)
    yield from _version_problems(settings)
    yield from _extension_problems(settings)
    yield from _image_problems(settings)
    yield from exposure_problems(settings)
    yield from addon_problems(settings)
    yield from _patch_problems(settings)
    yield from placement_problems(settings)
    yield from limit_problems(settings)
    yield from _node_name_problems(settings)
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


@check
def _range_problems(settings: Settings) -> Iterator[Problem]:
    plan = settings.address_plan
    # Ranges are checked for an empty cluster where its size cannot be read.
    control_planes, workers = known(
        lambda: (settings.control_planes, settings.most_workers), (0, 0)
    )
    yield from range_problems(plan, control_planes=control_planes, workers=workers)
    for warning in range_warnings(plan, control_planes=control_planes, workers=workers):
        yield replace(warning, level=WARNING)


@check
def _version_problems(settings: Settings) -> Iterator[Problem]:
    """Versions that do not fit together. The identity fills in those that are not set, and checks them all."""
    yield from skew_problems(
        versions.parse_talos(settings.talos_version),
        versions.parse(settings.kubernetes_version),
        versions.parse(settings.cilium.version),
        untested=settings.rollout.untested_versions,
    )


@check
def _extension_problems(settings: Settings) -> Iterator[Problem]:
    talos, extensions = settings.talos, list(settings.talos.extensions)
    if extensions and talos.image:
        reason = "is for images that Oxide makes, and talos.image names one of yours"
        fix = "remove talos.image, or make your image with these extensions and set talos.schematicId to its schematic instead"
        yield Problem("talos.extensions", show(extensions), reason, fix)
    elif extensions and talos.schematic_id != schematic_id(schematic_of(extensions)):
        reason = "makes a schematic, and talos.schematicId names another one"
        fix = "remove talos.schematicId, or choose the extensions for that schematic at factory.talos.dev instead"
        yield Problem("talos.extensions", show(extensions), reason, fix)


@check
def _image_problems(settings: Settings) -> Iterator[Problem]:
    if settings.talos.image_id is not None and len(settings.architectures) > 1:
        reason = "is one image and the server types need both x86 and arm"
        fix = "remove it, and Oxide makes an image per architecture, or use a label selector, which finds one for each"
        yield Problem("talos.image", str(settings.talos.image_id), reason, fix)


@check
def _patch_problems(settings: Settings) -> Iterator[Problem]:
    for path, texts in patches(settings).items():
        is_for_workers = path != "talos.patches.controlPlanes"
        cluster = str(settings.given("cluster_name"))
        yield from user_patch_problems(path, texts, cluster, worker=is_for_workers)


@check
def _node_name_problems(settings: Settings) -> Iterator[Problem]:
    """Names that are no nodes of the cluster."""
    nodes = sorted(server_names(settings))
    pools = [CONTROL_PLANE_POOL, *(pool.name for pool in settings.pools)]
    for key, names, there, noun in (
        ("rollout.skipNodes", settings.rollout.skip_nodes, nodes, "node"),
        ("rollout.canary", settings.rollout.canary, [*nodes, *pools], "node or pool"),
    ):
        for index, name in enumerate(names):
            if name not in there:
                fix = "remove it"
                for nearest in difflib.get_close_matches(name, there, n=1):
                    fix = f"did you mean {nearest}? If not, remove it"
                yield Problem(f"{key}[{index}]", show(name), f"is no {noun} of this cluster", fix)
