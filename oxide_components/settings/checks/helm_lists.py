"""Detects lists in a user's Helm values that drop an entry of Oxide's. Helm replaces lists."""

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from oxide_components.common.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.common.formats.paths import as_text, find, value_at
from oxide_components.errors import ONLY_NEW, WARNING, Level, Problem, show
from oxide_components.settings.chart_lists import (
    TOLERATE_ALL,
    TOLERATE_CONTROL_PLANES,
    TOLERATE_NOT_READY,
    mappings_in,
    storage_classes,
)
from oxide_components.settings.schema.charts import (
    ENCRYPTED_VOLUMES,
    NO_STORAGE_CLASS,
    Chart,
    CiliumSettings,
    CsiAddon,
)


class _Toleration(NamedTuple):
    path: str
    entry: Mapping[str, str]
    harm: str
    level: Level


_TOLERATIONS: Final = {
    "hcloud-cloud-controller-manager": [
        _Toleration(
            "additionalTolerations",
            TOLERATE_NOT_READY,
            "the cloud controller cannot start on a node that has no pod network yet",
            ONLY_NEW,
        )
    ],
    "hcloud-csi": [
        _Toleration(
            "controller.tolerations",
            TOLERATE_CONTROL_PLANES,
            "the CSI controller cannot run on the control planes, which its nodeSelector requires",
            ONLY_NEW,
        ),
        _Toleration(
            "node.tolerations",
            TOLERATE_ALL,
            "pods cannot mount volumes on nodes with other taints",
            WARNING,
        ),
    ],
}
"""The tolerations that Oxide sets in each add-on's chart, by release name."""

_CAPABILITIES: Final = ("ciliumAgent", "cleanCiliumState")
_RETAIN: Final = (
    "Or remove the list, and create your StorageClass separately: docs/storage.md, 'Keeping a "
    "volume when its PVC is deleted'"
)


def dropped_entries(addon: Chart, values: Mapping[str, Any]) -> Iterator[Problem]:
    """Yield a problem for each entry that an add-on needs and that a list in `values` omits."""
    for toleration in _TOLERATIONS.get(type(addon).chart, ()):
        if toleration.entry != TOLERATE_CONTROL_PLANES or _selects_control_planes(values):
            yield from _dropped_toleration(toleration, values)
    if isinstance(addon, CsiAddon) and "storageClasses" in values:
        yield from _dropped_classes(addon, mappings_in(values["storageClasses"]))


def dropped_cilium_entries(cilium: CiliumSettings, own: Mapping[str, Any]) -> Iterator[Problem]:
    """Yield a warning for each list in `cilium.values` that omits a needed entry of `own`."""
    for container in _CAPABILITIES:
        path = f"securityContext.capabilities.{container}"
        given = value_at(cilium.values, path)
        if not isinstance(given, list | tuple) or "ALL" in given:
            continue
        if missing := [name for name in value_at(own, path) if name not in given]:
            reason = "replaces Oxide's list, so Cilium may lack privileges that it needs on Talos"
            fix = f"add {', '.join(missing)} to the list"
            yield Problem(path, show(given), reason, fix, level=WARNING)
    # A selection of metrics is valid, so only an empty list contradicts the setting.
    path = "hubble.metrics.enabled"
    if cilium.hubble == "metrics" and (found := find(cilium.values, path)) and not found[1]:
        reason = "disables all Hubble metrics, although cilium.hubble is metrics"
        fix = "remove it, or set cilium.hubble to off"
        yield Problem(found[0], show(found[1]), reason, fix, level=WARNING)
    if "certgen" in own:
        harm = "the job that creates Hubble Relay's certificates cannot run on some tainted nodes"
        toleration = _Toleration("certgen.tolerations", TOLERATE_ALL, harm, WARNING)
        yield from _dropped_toleration(toleration, cilium.values)


def _selects_control_planes(values: Mapping[str, Any]) -> bool:
    """Return False if a null removes the CSI controller's nodeSelector."""
    found = find(values, "controller.nodeSelector")
    if found is None:
        return True
    selector = found[1]
    return isinstance(selector, Mapping) and selector.get(CONTROL_PLANE, "") is not None


def _dropped_toleration(toleration: _Toleration, values: Mapping[str, Any]) -> Iterator[Problem]:
    if find(values, toleration.path) is None:
        return
    given = mappings_in(value_at(values, toleration.path))
    if not any(_covers(entry, toleration.entry) for entry in given):
        reason = f"replaces Oxide's tolerations, so {toleration.harm}"
        fix = f"add {json.dumps(toleration.entry)} to the list"
        yield Problem(toleration.path, "the list", reason, fix, level=toleration.level)


def _covers(given: Mapping[str, Any], needed: Mapping[str, str]) -> bool:
    """Return whether a toleration matches each taint that `needed` is meant for."""
    if given.get("effect") and given["effect"] != needed.get("effect"):
        return False
    if given.get("key"):
        return given["key"] == needed.get("key") and not given.get("value")
    return given.get("operator") == "Exists"


def _dropped_classes(driver: CsiAddon, given: list[dict[str, Any]]) -> Iterator[Problem]:
    def problem(reason: str, fix: str, level: Level = ONLY_NEW) -> Problem:
        return Problem("storageClasses", "the list", reason, fix, level=level)

    by_name = {str(entry.get("name")): entry for entry in given}
    default = driver.default_storage_class
    for own in storage_classes(driver):
        name = own["name"]
        if name not in by_name:
            reason = f"replaces Oxide's list, so the cluster has no StorageClass {name}"
            fix = f"add {json.dumps(own)} to the list. {_RETAIN}"
            yield problem(
                reason, fix, ONLY_NEW if name in (default, ENCRYPTED_VOLUMES) else WARNING
            )
        elif name == ENCRYPTED_VOLUMES and not _encrypts(by_name[name], own["extraParameters"]):
            reason = f"leaves the volumes of {name} unencrypted"
            yield problem(
                reason, f"add {json.dumps(own['extraParameters'])} to its extraParameters"
            )
    if default == NO_STORAGE_CLASS:
        return
    for name, entry in by_name.items():
        is_default = as_text(entry.get("defaultStorageClass")) == "true"
        if is_default != (name == default):
            what = "the default" if is_default else "not the default"
            reason = f"makes {name} {what}, but addons.csi.defaultStorageClass is {default}"
            fix = (
                f"set defaultStorageClass to {as_text(not is_default)} in that entry, or set "
                f"addons.csi.defaultStorageClass to {NO_STORAGE_CLASS}"
            )
            yield problem(reason, fix)


def _encrypts(storage_class: Mapping[str, Any], secret: Mapping[str, str]) -> bool:
    """A user's own Secret encrypts too."""
    parameters = storage_class.get("extraParameters")
    return isinstance(parameters, Mapping) and all(parameters.get(key) for key in secret)
