"""Replaces the external dependencies of a user's cluster with the lab's stand-ins."""

import re
from collections.abc import Callable, Collection
from copy import deepcopy
from pathlib import Path
from typing import Any

import yaml

from lab import paths
from lab.errors import LabError
from lab.kernel import has_wireguard
from lab.rehearsal.real_stack import RealStack, Settings
from oxide_components.common.formats.paths import value_at
from oxide_components.settings.safe_defaults import (
    ENCRYPTED_DISKS,
    ENCRYPTED_TRAFFIC,
    ISOLATED_WORKLOADS,
    TRIMMED_FILESYSTEMS,
)

Object = dict[str, Any]

_CHARTS = {
    "cloudController": "hcloud-cloud-controller-manager",
    "csi": "hcloud-csi",
    "metricsServer": "metrics-server",
}
_OMITTED_SETTINGS = {
    "talos": ("image", "schematicId"),
    "cilium": ("gatewayApi", "gatewayApiManifest", "repository"),
    "backup": ("bucket", "schedule", "restoreFrom", "ageKeyFile", "secretsFile"),
    "network": ("id", "publicNodes", "natGateway"),
}
"""Omitted settings: they need external services, secret files or an internet gateway."""

_FIXED_ON_REAL_NODES = ("version", "encryption", "hubble")
"""
Settings that real nodes cannot follow: they have fixed images and use the host's kernel modules.
"""

_KINDS = ("Deployment", "StatefulSet", "PodDisruptionBudget")
_SCHEDULING_FIELDS = ("affinity", "nodeSelector", "tolerations", "topologySpreadConstraints")
"""
The pod fields that affect scheduling. The lab lacks the pod's service account, priority class and
volumes.
"""


def adapt_to_lab(
    settings: Settings, unknown: list[str], *, has_real_nodes: bool = False
) -> Settings:
    """Returns the settings for the lab, and adds the names of omitted settings to `unknown`."""
    adapted = deepcopy(settings)
    omitted = {
        **_OMITTED_SETTINGS,
        "cilium": (*_OMITTED_SETTINGS["cilium"], *has_real_nodes * _FIXED_ON_REAL_NODES),
    }
    for group in (*omitted, "addons", "rollout"):
        value = adapted.get(group)
        value = yaml.safe_load(value) if isinstance(value, str) else value
        adapted[group] = value if isinstance(value, dict) else {}
        for key in omitted.get(group, ()):
            if adapted[group].pop(key, None) and f"{group}.{key}" not in unknown:
                unknown.append(f"{group}.{key}")
    chart = paths.REAL_NODES / "chart" if has_real_nodes else "./lab/charts/cilium"
    adapted["cilium"]["chart"] = str(chart)
    if has_real_nodes and not has_wireguard():
        adapted["cilium"]["encryption"] = "none"
    adapted["backup"]["directory"] = "etcd-snapshots"
    for name, chart in _CHARTS.items():
        addon = adapted["addons"].get(name)
        if isinstance(addon, dict) or str(addon).lower() in ("true", "yes", "on"):
            addon_settings = addon if isinstance(addon, dict) else {}
            adapted["addons"][name] = {
                **addon_settings,
                "repository": "",
                "chart": f"./lab/charts/{chart}",
            }
    # Limit the drain to 60 s. Pods are Ready within seconds here, so a PDB that blocks longer
    # blocks forever.
    drain = str(adapted["rollout"].get("drainTimeout"))
    adapted["rollout"]["drainTimeout"] = min(int(drain) if drain.isdigit() else 60, 60)
    return {**adapted, "adminCidrs": ["127.0.0.0/8"]}


def keep_unencrypted(adapted: Settings, safe_defaults: Collection[str]) -> None:
    """Turns off the defaults that the copy would get as a new cluster, and the real one lacks."""
    has_own_switch = value_at(adapted, "cilium.values.encryption.enabled") is not None
    if ENCRYPTED_TRAFFIC not in safe_defaults and not has_own_switch:
        adapted["cilium"].setdefault("encryption", "none")
    for setting in (ENCRYPTED_DISKS, ISOLATED_WORKLOADS, TRIMMED_FILESYSTEMS):
        if setting not in safe_defaults:
            adapted["talos"].setdefault(setting.removeprefix("talos."), False)


def place_kubernetes(directory: Path, real: RealStack) -> None:
    """
    Provides every Kubernetes patch version in a directory, using the lab's build of its minor
    version.

    Raises:
        LabError: the lab lacks the cluster's current or desired minor version.
    """
    # Small files are placeholder scripts for versions that are not installed yet.
    files = [f for f in paths.KUBERNETES.glob("*/kube-apiserver") if f.stat().st_size > 10_000]
    installed = {file.parent.name[1:].rpartition(".")[0]: file.parent for file in files}
    for version in (real.versions["kubernetesVersion"], real.wanted.get("kubernetesVersion")):
        minor = re.search(r"\d+\.\d+", str(version))
        if minor and minor[0] not in installed:
            raise LabError(f"the lab has no Kubernetes {minor[0]}: try make install-all")
    directory.mkdir(parents=True)
    for name, build_directory in installed.items():
        for patch in range(50):
            (directory / f"v{name}.{patch}").symlink_to(build_directory)


def objects(file: Path, adapt: Callable[[Object], Object] | None = None) -> list[Object]:
    """
    Reads workloads and PDBs from kubectl's output. With `adapt`, converts every object with it
    instead.

    Raises:
        LabError: the file is not kubectl output.
    """
    try:
        documents = filter(None, yaml.safe_load_all(file.read_text()))
        manifests = [
            manifest for document in documents for manifest in document.get("items", [document])
        ]
        return [
            adapted for manifest in manifests if (adapted := (adapt or _scheduling_only)(manifest))
        ]
    except ValueError, yaml.YAMLError, AttributeError, KeyError, TypeError:
        raise LabError(f"{file} is not valid output of `kubectl get -o yaml`") from None


def _scheduling_only(manifest: Object) -> Object:
    """
    Reduces an object to the fields that matter for scheduling and drains. Empty for other kinds.
    """
    metadata = manifest["metadata"]
    if manifest["kind"] not in _KINDS or metadata.get("namespace") == "kube-system":
        return {}
    spec = manifest["spec"]
    if "template" in spec:
        pod = spec["template"]["spec"]
        spec["template"]["spec"] = {key: pod[key] for key in _SCHEDULING_FIELDS if key in pod}
        spec["template"]["spec"]["containers"] = [
            {
                "name": container["name"],
                "image": container["image"],
                "resources": container.get("resources"),
            }
            for container in pod["containers"]
        ]
        spec.pop("volumeClaimTemplates", None)
    identity = {"name": metadata["name"], "namespace": metadata.get("namespace", "default")}
    return {
        "apiVersion": manifest["apiVersion"],
        "kind": manifest["kind"],
        "metadata": identity,
        "spec": spec,
    }
