"""The settings of the run's stack, and the user's changes to them."""

import json
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Self

import yaml

from lab.paths import ROOT
from oxide_components.commands.new.first_settings import first_settings
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, DEFAULT_TALOS_VERSION
from oxide_components.errors import OxideError

NAME = "acceptance"
"""The name of the stack and the cluster."""

_FIXED = {
    "clusterName": NAME,
    "controlPlanes": "3",
    "workers": "1",
    "deletionProtection": "false",
    # Otherwise the destroy would keep a retained volume, and stop to save its passphrase.
    "deleteVolumes": "true",
}


@dataclass(frozen=True)
class Options:
    """The values of ACCEPTANCE_SETTINGS and ACCEPTANCE_OTHER_TYPE."""

    settings: Mapping[str, str] = field(default_factory=dict)
    later_types: tuple[str, ...] = ()

    @classmethod
    def from_environment(cls) -> Self:
        settings = _parsed(os.environ.get("ACCEPTANCE_SETTINGS") or "{}")
        for key, value in settings.items():
            differs = key in _FIXED and value.lower() != _FIXED[key]
            if differs or key.startswith("workerPools"):
                raise OxideError(
                    f"ACCEPTANCE_SETTINGS: {key}: {value}: the run's steps and price depend on "
                    "this setting; remove it"
                )
        return cls(settings, _type_names(os.environ.get("ACCEPTANCE_OTHER_TYPE", "")))

    def types(self, *keys: str) -> tuple[str, ...]:
        """Return the server types that the user has set in these settings."""
        values = [value for path, value in self.settings.items() if path.startswith(keys)]
        return _type_names(" ".join(values))

    def stack_settings(self) -> dict[str, str]:
        """Return the settings of a new project, with older versions from which to upgrade."""
        talos, _, talos_patch = DEFAULT_TALOS_VERSION.rpartition(".")
        major, minor, patch = DEFAULT_KUBERNETES_VERSION.split(".")
        settings = {
            **first_settings({}),
            **_FIXED,
            "api.loadBalancer": "private",
            # With IPv6, five servers use all ten primary IPs of a new account.
            "network.ipv6": "false",
            "talosVersion": f"{talos}.{int(talos_patch) - 1}",
            # An older minor has had at least as many patches.
            "kubernetesVersion": f"{major}.{int(minor) - 1}.{patch}",
            **self.settings,
        }
        template = yaml.safe_load((ROOT / "template" / "Pulumi.yaml").read_text())
        settings.setdefault("podCidr", template["config"]["podCidr"])
        for addon in (key for key in template["config"] if key.startswith("addons.")):
            # Any setting of an add-on enables it.
            if not any(key.startswith(addon) for key in settings):
                settings[addon] = "true"
        return settings


def _parsed(text: str) -> dict[str, str]:
    try:
        return {key.removeprefix("oxide:"): str(value) for key, value in json.loads(text).items()}
    except ValueError, AttributeError:
        raise OxideError(
            'ACCEPTANCE_SETTINGS is not a JSON object; write it like {"location": "hel1"}'
        ) from None


def _type_names(text: str) -> tuple[str, ...]:
    return tuple(re.findall(r"\w+", text.lower()))
