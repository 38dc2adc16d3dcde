"""
Trims real previews for `tests/golden/previews`.

To regenerate them, start the lab with `talosVersion` v1.14.6 (`make up`). For each file, apply the
settings in `SETTINGS` and run:

    OXIDE_FACTS=true pulumi preview --json --show-sames |
        .venv/bin/python -m tests.support.previews > tests/golden/previews/NAME.json
"""

import json
import re
import sys
from collections.abc import Mapping
from typing import Any

from oxide_components.commands.plan.node_steps import READERS
from tests.support import GOLDEN

FOLDER = GOLDEN / "previews"

SETTINGS = {
    "scale": {"workers": 3},
    "generation": {"rollout.workersGeneration": 2},
    "label": {"talos.patches.workers": [{"machine": {"nodeLabels": {"example.com/disk": "fast"}}}]},
    "talos": {"talosVersion": "v1.14.8"},
    "canary": {"talosVersion": "v1.14.8", "rollout.canary": ["lab-worker-2"]},
    "server-type": {"workerServerType": "cx43"},
    "together": {
        "talosVersion": "v1.14.8",
        "workerServerType": "cx43",
        "talos.patches.all": [{"machine": {"udev": {"rules": ["SUBSYSTEM"]}}}],
    },
    "control-planes": {"controlPlanes": 1},
    "refused": {"podCidr": "10.0.64.0/20"},
}
"""Each preview's changes to a running cluster of three control planes and two workers."""

_KEPT = {*READERS, "hcloud:index/server:Server", "oxide:index:ClusterIdentity"}

_DROPPED = re.compile(
    r"control_planes|machine_configuration|.*(_address|_timeout|_directory)|labels|networks|public.*|firewall.*|ip.*|__.*"
)


def trim_preview(digest: Mapping[str, Any]) -> dict[str, Any]:
    """Remove the parts of a preview that do not concern nodes."""
    kept = {step["urn"] for step in digest["steps"] if step["op"] != "same" or _kind(step) in _KEPT}
    steps = []
    for step in digest["steps"]:
        if step["urn"] in kept:
            old = step.get("oldState")
            new = step.get("newState")
            state = new or old
            dependencies = [urn for urn in state.get("dependencies", ()) if urn in kept]
            common = {
                "type": state["type"],
                "custom": state.get("custom"),
                "dependencies": dependencies,
            }
            trimmed = {"op": step["op"], "urn": step["urn"]}
            if old:
                recorded = {**old.get("inputs", {}), **old.get("outputs", {})}
                trimmed["oldState"] = {
                    **({} if new else common),
                    "outputs": _trim_properties(step, recorded),
                }
            if new:
                trimmed["newState"] = {
                    **common,
                    "inputs": _trim_properties(step, new.get("inputs", {})),
                }
            steps.append(trimmed)
    return {"steps": steps, "diagnostics": digest["diagnostics"]}


def _trim_properties(step: Mapping[str, Any], properties: Mapping[str, Any]) -> dict[str, Any]:
    return {
        key: value
        for key, value in properties.items()
        if _kind(step) in _KEPT and value not in ("", None, []) and not _DROPPED.fullmatch(key)
    }


def _kind(step: Mapping[str, Any]) -> str:
    return str((step.get("newState") or step["oldState"])["type"])


if __name__ == "__main__":
    print(json.dumps(trim_preview(json.load(sys.stdin)), separators=(",", ":")))
