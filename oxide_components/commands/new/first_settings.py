"""
The settings of a new project's stack.

They are not in the template, which has to work with the last release too. They cannot be defaults
in Pulumi.yaml either: Pulumi would then fail on `addons.csi: false`, and silently drop a `talos`
that a stack stores as one string or secret.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from oxide_components.common.facts import versions
from oxide_components.common.facts.document_kinds import NEWER_TALOS
from oxide_components.common.formats.spellings import SWITCHES

SECURE_SETTINGS: Final = {
    "addons.csi.encryptedStorageClass": "true",
    "addons.csi.defaultStorageClass": "hcloud-volumes-encrypted",
    "talos.workloadIsolation": "true",
    "talos.filesystemTrim": "true",
}

_VERSIONS: Final = {
    "talosVersion": versions.DEFAULT_TALOS_VERSION,
    "kubernetesVersion": versions.DEFAULT_KUBERNETES_VERSION,
    "cilium.version": versions.DEFAULT_CILIUM_VERSION,
}

_POD_CIDR: Final = "10.0.128.0/17"
"""Room for 256 nodes. The default of `podCidr` has room for 32, and cannot change."""


def first_settings(given: Mapping[str, str]) -> dict[str, str]:
    """Return Oxide's values by config path, followed by those that the user has given."""
    own = SECURE_SETTINGS | _VERSIONS
    # The user's CIDRs could overlap it.
    if not (is_given("network.cidr", given) or is_given("serviceCidr", given)):
        own["podCidr"] = _POD_CIDR
    if SWITCHES.get(given.get("addons.csi.encryptedStorageClass", "").lower()) is False:
        del own["addons.csi.defaultStorageClass"]
    talos = versions.parse(given.get("talosVersion", "").removeprefix("v"))
    if talos and talos.series < NEWER_TALOS:
        del own["talos.workloadIsolation"]
        del own["talos.filesystemTrim"]
    return {**{path: value for path, value in own.items() if not is_given(path, given)}, **given}


def is_given(path: str, given: Iterable[str]) -> bool:
    """Return whether the keys set this path or a parent of it."""
    return any(f"{path}.".startswith(f"{key}.") for key in given)
