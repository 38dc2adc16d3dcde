"""
Maps the arguments of components such as `Network` and `ControlPlane` to the stack settings.

Every setting is an argument of one component, so a cluster that is composed of these components has
the same defaults and validation as `Cluster`. A new setting needs an entry here only if it belongs
to a different component than the rest of its group, or has a different name as an argument.
"""

import re
from collections.abc import Iterator
from functools import cache
from typing import Any, Final, NamedTuple

from oxide_components.settings.schema.declaration import Setting, settings_of
from oxide_components.settings.schema.settings import Settings

_GROUPS: Final = {
    "": "ControlPlane",
    "api": "ControlPlane",
    "cilium": "CiliumRelease",
    "firewall": "Firewall",
    "network": "Network",
    "talos": "ControlPlane",
    "talos.patches": "ControlPlane",
}
"""
Maps the path of a group of settings to the component that accepts each setting of the group as a
separate argument. "" is the top level.
"""

_MOVED: Final = {
    "adminCidrs": ("Firewall", "admin_cidrs"),
    "api.access": ("ControlPlane", "api_access"),
    "api.allowPublic": ("Firewall", "allow_public_api"),
    "backup.secretsFile": ("TalosSecrets", "secrets_file"),
    "controlPlaneLocations": ("ControlPlane", "locations"),
    "controlPlaneServerType": ("ControlPlane", "server_type"),
    "controlPlanes": ("ControlPlane", "count"),
    "firewall.metadataAccess": ("CiliumRelease", "metadata_access"),
    "firewall.rules": ("Firewall", "extra_rules"),
    "firewall.workerPorts": ("Firewall", "worker_ingress_ports"),
    "network.controlPlaneSubnet": ("Network", "control_subnet_cidr"),
    "network.id": ("Network", "network_id"),
    "network.workerSubnet": ("Network", "worker_subnet_cidr"),
    "podCidr": ("Network", "pod_cidr"),
    "serviceCidr": ("Network", "service_cidr"),
    "talos.extensions": ("Image", "extensions"),
    "talos.image": ("Image", "snapshot"),
    "talos.patches.all": ("ControlPlane", "cluster_config_patches"),
    "talos.patches.controlPlanes": ("ControlPlane", "config_patches"),
    "talos.patches.workers": ("ControlPlane", "worker_config_patches"),
    "talos.schematicId": ("Image", "schematic_id"),
    "talosVersion": ("Image", "talos_version"),
}
"""
The component and argument name of each setting that does not follow `_GROUPS`, because it belongs
to a different component or has a different name.
"""

NESTED_GROUPS: Final = ("talos", "api")
"""The groups whose settings `ControlPlane` accepts both as separate arguments and nested."""

POOL_SETTINGS: Final = frozenset({"workers", "workersWithout", "workerServerType", "workerPools"})
"""
The stack settings that define workers. Components have no arguments for them, because a program
declares `WorkerPool` components instead.
"""


class Argument(NamedTuple):
    """One argument of a component, and the stack setting that it corresponds to."""

    component: str
    name: str
    path: str
    """The setting's path in the stack configuration, such as `network.cidr`."""
    setting: Setting
    group: Any
    """The settings class that has this setting as a field."""


@cache
def all_arguments() -> tuple[Argument, ...]:
    """Return the arguments of all components except `WorkerPool`, in the order of the settings."""

    def walk(group: Any, above: str) -> Iterator[Argument]:
        for setting in settings_of(group):
            path = f"{above}.{setting.key}".lstrip(".")
            if path in _MOVED:
                yield Argument(*_MOVED[path], path, setting, group)
            elif above in _GROUPS and path not in (*_GROUPS, *POOL_SETTINGS):
                yield Argument(_GROUPS[above], setting.name, path, setting, group)
            if setting.members:
                yield from walk(setting.type, path)

    return tuple(walk(Settings, ""))


def is_group(path: str) -> bool:
    """Return whether the settings below `path` are separate arguments."""
    return path in _GROUPS


def arguments_of(component: str) -> dict[str, Argument]:
    """Return the arguments of one component by their names."""
    return {
        argument.name: argument for argument in all_arguments() if argument.component == component
    }


def argument_at(path: str) -> Argument | None:
    """
    Return the argument for the setting at `path`, or for the closest setting that contains it. For
    example, `firewall.rules[0].port` gives `extra_rules`. None if there is no such argument.
    """
    around = (
        argument for argument in all_arguments() if re.match(rf"{re.escape(argument.path)}\b", path)
    )
    return max(around, key=lambda argument: len(argument.path), default=None)


def owner_advice() -> dict[str, str]:
    """
    Return the advice to print if an argument is passed to the wrong component, by argument name. An
    example is "pass it to the Network".
    """
    return {argument.name: f"pass it to the {argument.component}" for argument in all_arguments()}
