"""
Reads a user's stack from its backend and directory, without changing it or decrypting secrets.
"""

import json
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from lab.errors import LabError
from oxide_components.commands.state.stack import PulumiCli, exported
from oxide_components.provider.identity.cluster_identity import ClusterIdentity
from oxide_components.provider.nodes.kubernetes_version import KubernetesVersion
from oxide_components.provider.nodes.node import Node
from oxide_components.settings.safe_defaults import SAFE_DEFAULTS

Settings = dict[str, Any]

_SUCCESSFUL_UPDATE = ("update", "succeeded")
_SECRET_PLACEHOLDER = "A" * 43 + "="
"""The placeholder for secrets. It is valid both as a string and as a 32-byte Base64 key."""


@dataclass(frozen=True)
class RealStack:
    """
    The stack data that a rehearsal needs. `unknown` lists settings that are secret or not Oxide's.
    """

    name: str
    cluster: str
    recorded: Settings
    wanted: Settings
    versions: Settings
    nodes: set[str]
    unknown: list[str]
    safe_defaults: Collection[str] = SAFE_DEFAULTS


def read(pulumi: PulumiCli) -> RealStack:
    """Reads a stack of the project in the working directory.

    Raises:
        LabError, OxideError: there is no such stack, or nothing to rehearse with.
    """
    name = pulumi.stack_name().rpartition("/")[2]
    history = json.loads(pulumi.read("stack", "history", "--json", "--page-size=100"))
    deployed_configs = [
        update["config"]
        for update in history
        if (update["kind"], update["result"]) == _SUCCESSFUL_UPDATE
    ]
    state = exported(pulumi)
    clusters, nodes, kubernetes = (
        [resource.outputs for resource in state.of(kind.type_token)]
        for kind in (ClusterIdentity, Node, KubernetesVersion)
    )
    if not (deployed_configs and nodes and kubernetes) or len(clusters) != 1:
        cluster_names = (
            ", ".join(identity["cluster_name"] for identity in clusters if deployed_configs)
            or "no deployed cluster"
        )
        raise LabError(f"a rehearsal needs a stack with one cluster: {name} has {cluster_names}")
    project = yaml.safe_load(Path("Pulumi.yaml").read_text())
    file = Path(project.get("stackConfigDir") or "", f"Pulumi.{name}.yaml")
    file_config = (
        (yaml.safe_load(file.read_text()) or {}).get("config", {}) if file.exists() else {}
    )
    unknown: dict[str, None] = {}

    def settings(config: Mapping[str, Any]) -> Settings:
        values = {}
        for key, entry in config.items():
            owner, _, setting = key.partition(":")
            if owner == project["name"]:
                # Pulumi hides the whole mapping that contains a secret. Read its other values from
                # the file.
                value = entry.get("objectValue", entry.get("value"))
                values[setting] = (
                    _without_secrets(file_config.get(key)) if entry["secret"] else value
                )
            if owner not in ("hcloud", "pulumi") and (entry["secret"] or owner != project["name"]):
                unknown[f"secrets in {key}" if entry["secret"] else key] = None
        return values

    recorded = settings(deployed_configs[0])
    wanted = settings(json.loads(pulumi.read("config", "--json")))
    # A paused upgrade can leave nodes on an older version. The copy uses the oldest.
    numbers = {node["talos_version"]: re.findall(r"\d+", node["talos_version"]) for node in nodes}
    talos = min(numbers, key=lambda version: [int(number) for number in numbers[version]])
    versions = {"talosVersion": talos, "kubernetesVersion": kubernetes[0]["version"]}
    cluster = clusters[0]["cluster_name"]
    names = {node["node_name"] for node in nodes}
    safe_defaults = clusters[0].get("safe_defaults") or ()
    return RealStack(name, cluster, recorded, wanted, versions, names, list(unknown), safe_defaults)


def _without_secrets(value: Any) -> Any:
    """
    Replaces the secrets in a value with placeholders. Secret list items are dropped, because no
    placeholder is a valid patch.
    """
    if isinstance(value, list):
        return [_without_secrets(child) for child in value if not _is_secret(child)]
    if isinstance(value, dict) and not _is_secret(value):
        return {
            key: _SECRET_PLACEHOLDER if _is_secret(child) else _without_secrets(child)
            for key, child in value.items()
        }
    return None if _is_secret(value) else value


def _is_secret(value: Any) -> bool:
    return isinstance(value, dict) and value.keys() == {"secure"}
