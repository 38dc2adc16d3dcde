"""Detects lists in a user's Helm values that drop something needed. Helm replaces lists."""

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from oxide_components.clients.kubernetes.scheduling import tolerates
from oxide_components.common.formats.paths import find, value_at
from oxide_components.errors import ONLY_NEW, WARNING, Problem
from oxide_components.messages.redaction import show
from oxide_components.settings.chart_lists import (
    ENCRYPTION_PARAMETERS,
    TOLERATE_ALL,
    TOLERATE_NOT_READY,
    is_encrypted,
    mappings_in,
    storage_classes,
)
from oxide_components.settings.policy import never_failing
from oxide_components.settings.safe_defaults import with_class_defaults
from oxide_components.settings.schema.charts import (
    ENCRYPTED_VOLUMES,
    NO_STORAGE_CLASS,
    Chart,
    CiliumSettings,
    CloudController,
    CsiAddon,
)
lazy from oxide_components.settings.schema.settings import Settings

_CAPABILITIES: Final = ("ciliumAgent", "cleanCiliumState")


def storage_class_list_problems(addon: Chart, values: Mapping[str, Any]) -> Iterator[Problem]:
    if isinstance(addon, CsiAddon) and "storageClasses" in values:
        classes = mappings_in(values["storageClasses"])
        yield from _unencrypted_classes(addon, classes)
        if addon.default_storage_class is not None:
            yield from _missing_classes(with_class_defaults(addon, ()), classes)


def default_class_warnings(settings: Settings, safe_defaults: Collection[str]) -> Iterator[Problem]:
    """Name the classes that a user's list drops, if the cluster's record decides them."""
    driver = settings.addons.csi
    if driver and "storageClasses" in driver.values:
        classes = mappings_in(driver.values["storageClasses"])
        reported = [*storage_class_list_problems(driver, driver.values)]
        for problem in _missing_classes(with_class_defaults(driver, safe_defaults), classes):
            if problem not in reported:
                yield replace(problem, setting=f"addons.csi.values.{problem.setting}")


def _unencrypted_classes(
    driver: CsiAddon, classes: Sequence[Mapping[str, Any]]
) -> Iterator[Problem]:
    """Reject a class whose volumes the settings promise to encrypt, and which does not."""
    for index, entry in enumerate(classes):
        if is_encrypted(entry) or driver.encrypted_storage_class is False:
            continue
        fix = f"add {json.dumps(ENCRYPTION_PARAMETERS)} to its extraParameters"
        if entry.get("name") == ENCRYPTED_VOLUMES:
            reason = f"leaves the volumes of {ENCRYPTED_VOLUMES} unencrypted"
        elif entry.get("defaultStorageClass") and driver.default_storage_class == ENCRYPTED_VOLUMES:
            setting = "addons.csi.defaultStorageClass"
            reason = f"is an unencrypted default, but {setting} is {ENCRYPTED_VOLUMES}"
            fix += f", or set {setting} to {NO_STORAGE_CLASS}"
        else:
            continue
        name = show(entry.get("name"))
        yield Problem(f"storageClasses[{index}]", name, reason, fix, level=ONLY_NEW)


@never_failing()
def _missing_classes(driver: CsiAddon, classes: Sequence[Mapping[str, Any]]) -> Iterator[Problem]:
    names = [entry.get("name") for entry in classes]
    # An empty list says that the classes come from elsewhere.
    lacks_default = classes and not any(entry.get("defaultStorageClass") for entry in classes)
    for own in storage_classes(driver):
        lacks_encryption = is_encrypted(own) and not any(map(is_encrypted, classes))
        is_needed = lacks_encryption or (lacks_default and own["defaultStorageClass"])
        if is_needed and own["name"] not in names:
            reason = f"replaces Oxide's list, so the chart creates no StorageClass {own['name']}"
            fix = f"unless you create it separately, add {json.dumps(own)} to the list"
            yield Problem("storageClasses", "the list", reason, fix, level=WARNING)


@never_failing()
def toleration_warnings(addon: Chart, settings: Settings) -> Iterator[Problem]:
    """Warn if the user's tolerations miss a taint that the nodes of this cluster have."""

    def dropped(
        path: str, taints: Sequence[Mapping[str, str]], own: Mapping[str, str], harm: str
    ) -> Iterator[Problem]:
        given = mappings_in(value_at(addon.values, path))
        missed = [taint for taint in taints if not any(tolerates(entry, taint) for entry in given)]
        if missed and find(addon.values, path):
            reason = f"replaces Oxide's tolerations, so {harm}"
            fix = f"add {json.dumps(own)} to the list"
            yield Problem(path, "the list", reason, fix, level=WARNING, evidence=str(missed))

    if isinstance(addon, CloudController):
        harm = "the cloud controller cannot start on a node that has no pod network yet"
        yield from dropped("additionalTolerations", [TOLERATE_NOT_READY], TOLERATE_NOT_READY, harm)
    if not isinstance(addon, CsiAddon):
        return
    taints = [vars(taint) for pool in settings.pools if pool.most for taint in pool.taints]
    blocking = [taint for taint in taints if taint["effect"] != "PreferNoSchedule"]
    harm = "pods cannot mount volumes in a pool with other taints"
    yield from dropped("node.tolerations", blocking, TOLERATE_ALL, harm)


@never_failing()
def capability_warnings(cilium: CiliumSettings, own: Mapping[str, Any]) -> Iterator[Problem]:
    if value_at(cilium.values, "securityContext.privileged") is True:
        return
    for container in _CAPABILITIES:
        path = f"securityContext.capabilities.{container}"
        given = value_at(cilium.values, path)
        if not isinstance(given, list | tuple) or "ALL" in given:
            continue
        if missing := [name for name in value_at(own, path) if name not in given]:
            reason = "replaces Oxide's list, so Cilium may lack privileges that it needs on Talos"
            fix = f"add {', '.join(missing)} to the list"
            yield Problem(path, show(given), reason, fix, level=WARNING, evidence=str(missing))
