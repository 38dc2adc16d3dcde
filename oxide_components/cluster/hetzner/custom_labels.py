"""
The Hetzner labels that the setting `hetznerLabels` or a transformation adds to Oxide's own.

A resource records the custom labels that it has set. That is how a later run tells a label that was
removed from the setting from one that a user added at Hetzner.
"""

from collections.abc import Mapping
from typing import Any

import pulumi

from oxide_components.common.facts.naming import is_reserved_label
from oxide_components.engine.component import computed

Labels = Mapping[str, str]


def without_reserved(labels: Labels | None) -> dict[str, str]:
    return {key: value for key, value in (labels or {}).items() if not is_reserved_label(key)}


def with_custom(
    labels: pulumi.Input[Labels], custom: pulumi.Input[Labels | None]
) -> pulumi.Input[Labels]:
    """Add the `custom` labels whose keys are neither reserved nor in `labels`."""
    if isinstance(custom, Mapping | None) and not custom:
        return labels
    return computed(lambda own, other: {**without_reserved(other), **own}, labels, custom)


def needs_relabelling(resource: Any, recorded: Labels | None, desired: Labels | None) -> bool:
    """Return whether `relabel` would change an object of the hcloud client."""
    return _relabelled(resource.labels, recorded, desired) != dict(resource.labels)


def relabel(resource: Any, recorded: Labels | None, desired: Labels | None) -> Any:
    """
    Replace an object's `recorded` custom labels with the `desired` ones, and return the object.

    Pass a fresh object: Hetzner replaces all labels at once.
    """
    labels = _relabelled(resource.labels, recorded, desired)
    return resource if labels == resource.labels else resource.update(labels=labels)


def _relabelled(actual: Labels, recorded: Labels | None, desired: Labels | None) -> dict[str, str]:
    old = without_reserved(recorded)
    kept = {key: value for key, value in actual.items() if key not in old}
    return kept | without_reserved(desired)
