"""The settings of the run."""

import json
import os

import yaml

from lab.paths import ROOT
from oxide_components.commands.new.first_settings import first_settings
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION, DEFAULT_TALOS_VERSION

NAME = "acceptance"
"""Name of stack and cluster."""

OTHER_TYPES = os.environ.get("ACCEPTANCE_OTHER_TYPE", "cx43,cpx32").split(",")


def stack_settings() -> dict[str, str]:
    """The settings of a new project, with older versions from which to upgrade."""
    talos, _, talos_patch = DEFAULT_TALOS_VERSION.rpartition(".")
    major, minor, patch = DEFAULT_KUBERNETES_VERSION.split(".")
    settings = {
        **first_settings({}),
        **{"controlPlanes": "3", "workers": "1", "deletionProtection": "false"},
        **{"location": "nbg1", "controlPlaneServerType": "cx33", "workerServerType": "cx33"},
        "api.loadBalancer": "private",
        "talosVersion": f"{talos}.{int(talos_patch) - 1}",
        # An older minor has had at least as many patches.
        "kubernetesVersion": f"{major}.{int(minor) - 1}.{patch}",
        **json.loads(os.environ.get("ACCEPTANCE_SETTINGS", "{}")),
    }
    for addon in yaml.safe_load((ROOT / "template" / "Pulumi.yaml").read_text())["config"]:
        # Any setting of an add-on enables it.
        if not any(key.startswith(addon) for key in settings):
            settings[addon] = "true"
    return settings
