"""
The settings of a new project's first stack.

They are not in the template, which has to work with the last release too.
"""

from collections.abc import Mapping
from typing import Final

from oxide_components.common.facts import versions

_VERSIONS: Final = {
    "talosVersion": versions.DEFAULT_TALOS_VERSION,
    "kubernetesVersion": versions.DEFAULT_KUBERNETES_VERSION,
    "cilium.version": versions.DEFAULT_CILIUM_VERSION,
}


def first_settings(given: Mapping[str, str]) -> dict[str, str]:
    """Return Oxide's values by config path, followed by those that the user has given."""
    own = {path: value for path, value in _VERSIONS.items() if not _is_given(path, given)}
    return {**own, **given}


def _is_given(path: str, given: Mapping[str, str]) -> bool:
    """Return whether the keys set this path or a parent of it."""
    return any(f"{path}.".startswith(f"{key}.") for key in given)
