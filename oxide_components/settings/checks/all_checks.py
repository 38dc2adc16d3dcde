"""Runs all validation checks on a stack's settings. Each check is a generator of problems."""

from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial

from oxide_components.common.facts.image_factory import schematic_id, schematic_of
from oxide_components.errors import WARNING, Problem
from oxide_components.settings import pool_layout
from oxide_components.settings.catalogue import Catalogue
from oxide_components.settings.etcd_snapshots import snapshot_source
from oxide_components.settings.safe_defaults import with_node_defaults
from oxide_components.settings.schema.invalid_values import known, until_invalid
from oxide_components.settings.schema.settings import BackupSettings, Settings, TalosSettings
from oxide_components.settings.schema.wait_conditions import condition_problems

from . import (
    addons,
    backup,
    exposure,
    firewall,
    helm_values,
    ranges,
    talos,
    version_skew,
    worker_pools,
)
from .autoscaler_flags import autoscaler_flag_problems
from .catalogue_checks import catalogue_problems
from .cilium_encryption import cilium_encryption_problems
from .fallback_types import fallback_problems
from .helm_lists import default_class_warnings
from .hetzner_labels import hetzner_label_problems
from .profile_checks import node_problems, trim_problems


def problems(
    settings: Settings, catalogue: Catalogue | None, *, is_secret: bool
) -> Iterator[Problem]:
    """
    Yield all errors and warnings for the settings.

    A check stops silently if it needs a value that could not be parsed.

    Args:
        catalogue: The server types, locations and existing resources at Hetzner, or None if Hetzner
            could not be queried.
        is_secret: Whether the `backup` setting is protected as a secret. False only if the stack
            file stores it in plain text.
    """
    checks: list[Callable[[Settings], Iterator[Problem]]] = [
        _parity_problems,
        worker_pools.pool_problems,
        autoscaler_flag_problems,
        lambda settings: hetzner_label_problems("hetznerLabels", settings.hetzner_labels),
        partial(pool_layout.location_problems, offered=catalogue.locations if catalogue else None),
        pool_layout.quorum_warning,
        partial(fallback_problems, catalogue=catalogue),
        ranges.address_problems,
        version_skew.version_problems,
        talos.extension_problems,
        talos.image_problems,
        firewall.admin_problems,
        firewall.opening_problems,
        exposure.load_balancer_problems,
        exposure.nat_problems,
        exposure.rdns_problems,
        exposure.needless_setting_problems,
        exposure.metadata_problems,
        addons.addon_problems,
        helm_values.cilium_agent_problems,
        cilium_encryption_problems,
        addons.storage_class_problems,
        addons.node_address_problems,
        addons.cloud_controller_problems,
        talos.patch_problems,
        talos.encryption_problems,
        node_problems,
        trim_problems,
        addons.scheduling_problems,
        pool_layout.long_name_problems,
        pool_layout.size_problems,
        talos.pod_problems,
        pool_layout.generation_problems,
        talos.user_data_problems,
        pool_layout.node_name_problems,
        lambda settings: condition_problems(
            settings.rollout.wait_for, settings.rollout.max_unavailable
        ),
        backup.directory_problems,
        partial(backup.bucket_problems, is_secret=is_secret),
        backup.schedule_problems,
        backup.snapshot_problems,
        backup.file_problems,
    ]
    if catalogue and not catalogue.servers:
        checks.append(firewall.example_address_problems)
    yield from _problems_of(checks, settings)
    if catalogue:
        yield from catalogue_problems(settings, catalogue)


def default_warnings(settings: Settings, safe_defaults: Collection[str]) -> list[Problem]:
    """Return the further warnings for settings that leave a protection to a cluster's record."""
    checks = (
        helm_values.cilium_agent_problems,
        cilium_encryption_problems,
        node_problems,
        talos.extension_problems,
        talos.image_version_problems,
    )

    def warnings(checked: Settings) -> list[Problem]:
        return [problem for problem in _problems_of(checks, checked) if problem.level == WARNING]

    further = warnings(with_node_defaults(settings, safe_defaults))
    # Most clusters have no warning, and so need no second pass.
    reported = warnings(settings) if further else []
    classes = _problems_of([partial(default_class_warnings, safe_defaults=safe_defaults)], settings)
    return [*(problem for problem in further if problem not in reported), *classes]


def _problems_of(
    checks: Iterable[Callable[[Settings], Iterable[Problem]]], settings: Settings
) -> Iterator[Problem]:
    for check in checks:
        with until_invalid():
            yield from check(settings)


def _parity_problems(settings: Settings) -> Iterator[Problem]:
    """Yield an error if the number of control planes is even."""
    count = settings.control_planes
    if count % 2 == 0:
        reason = "is even, so etcd tolerates no more failures than with one control plane fewer"
        yield Problem("controlPlanes", str(count), reason, f"use {count - 1} or {count + 1}")


def with_defaults(settings: Settings) -> Settings:
    """
    Return a copy of the settings in which derived values are filled in.

    These are the defaults of `controlPlaneLocations` and `talos.schematicId`, and the normalized
    form of `backup.restoreFrom`.
    """

    def with_schematic() -> TalosSettings:
        own = settings.talos
        id_ = known(lambda: own.schematic_id or schematic_id(schematic_of(own.extensions)))
        return own.with_values(schematic_id=id_)

    def with_source() -> BackupSettings:
        own = settings.backup
        given = own.given("restore_from")
        source = known(lambda: given and snapshot_source(own.restore_from or "", own.bucket), given)
        return own.with_values(restore_from=source)

    locations = known(lambda: settings.control_plane_locations or (settings.location,))
    return settings.with_values(
        control_plane_locations=locations, talos=known(with_schematic), backup=known(with_source)
    )
