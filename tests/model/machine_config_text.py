"""
Generates the model's machine configs like the Talos provider, as far as a rollout depends on them.
"""

import functools
import re
from collections.abc import Sequence
from typing import Any

import yaml

# libyaml where there is one: parsing is most of a test's time.
_Loader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_Dumper: Any = getattr(yaml, "CSafeDumper", yaml.SafeDumper)

_NEW_IN_1_14 = ("SecurityProfileConfig", "FilesystemTrimConfig", "SysctlConfig", "allowDiscards")
_NEW_IN_1_15 = ("DiskSMARTConfig", "CPUPartitionConfig")


def generate_config(machine_type: str, kubernetes: str, patches: Sequence[str]) -> str:
    """Config of a machine type with strategic merge patches, as several YAML documents."""
    control_plane = machine_type == "controlplane"
    documents: dict[tuple[str, str], dict[str, Any]] = {
        ("", ""): {
            "version": "v1alpha1",
            "machine": {
                "type": machine_type,
                "token": "planted-token",
                "kubelet": {"image": f"kubelet:v{kubernetes}"},
            },
            "cluster": {"apiServer": {"image": f"kube-apiserver:v{kubernetes}"}}
            if control_plane
            else {},
        }
    }
    for patch in patches:
        assert not needs_1_14(patch), "the provider's library is that of Talos 1.13"
        for document in yaml.load_all(patch, _Loader):
            if document is not None:
                key = (str(document.get("kind", "")), str(document.get("name", "")))
                documents[key] = _merged(documents.get(key, {}), document)
    return yaml.dump_all(documents.values(), Dumper=_Dumper, sort_keys=True)


@functools.lru_cache(maxsize=4096)
def main_document(config: str) -> dict[str, Any]:
    """The document without a kind."""
    return next(d for d in yaml.load_all(config, _Loader) if d and "kind" not in d)


def needs_1_14(config: str) -> bool:
    """Whether a config has a kind or key that the tests use, and that Talos 1.13 lacks."""
    return any(word in config for word in (*_NEW_IN_1_14, *_NEW_IN_1_15))


def is_unreadable(config: str, talos: str) -> bool:
    if talos.startswith("v1.13."):
        return needs_1_14(config)
    return talos.startswith("v1.14.") and any(word in config for word in _NEW_IN_1_15)


def is_encrypted(config: str) -> bool:
    return "luks2" in config


def with_kubernetes(config: str, version: str) -> str:
    """The config as `talosctl upgrade-k8s` leaves it."""
    return re.sub(r"image: (kubelet|kube-apiserver):\S+", rf"image: \1:v{version}", config)


@functools.lru_cache(maxsize=4096)
def kubelet_version(config: str) -> str:
    """Version of the kubelet that the config makes a node run."""
    image: str = main_document(config)["machine"]["kubelet"]["image"]
    return image.rpartition(":")[2]


def needs_reboot(old: str, new: str) -> bool:
    """
    Whether Talos rejects the change without a reboot. `machine.udev` stands for all such changes.
    """
    return _udev(old) != _udev(new)


def etcd_arguments(config: str | None) -> object:
    return (main_document(config)["cluster"].get("etcd") or {}).get("extraArgs") if config else None


def _udev(config: str) -> object:
    return main_document(config)["machine"].get("udev")


def _merged(old: dict[str, Any], patch: dict[str, Any]) -> dict[str, Any]:
    merged = dict(old)
    for key, value in patch.items():
        if isinstance(value, dict):
            if value.get("$patch") == "delete":
                merged.pop(key, None)
                continue
            before = merged.get(key)
            merged[key] = _merged(before if isinstance(before, dict) else {}, value)
        else:
            merged[key] = value
    return merged
