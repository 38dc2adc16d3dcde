"""
Compare two machine configs. Differences are reported as key paths without values, because the
values can be secrets.

A machine config is a multi-document YAML string. Its main (v1alpha1) document has no `kind`. Every
other document has an `apiVersion`, a `kind` and sometimes a `name`.
"""

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from copy import deepcopy
from functools import lru_cache
from typing import Any, Final

from oxide_components.common.facts.document_kinds import MAIN_SECTIONS
from oxide_components.common.facts.kubernetes_labels import argument_taints
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import OxideError

IMMEDIATE_MACHINE_KEYS: Final = (
    "ca",
    "acceptedCAs",
    "time",
    "certSANs",
    "install",
    "network",
    "sysfs",
    "sysctls",
    "logging",
    "controlPlane",
    "kubelet",
    "kernel",
    "registries",
    "pods",
    "seccompProfiles",
    "nodeAnnotations",
    "nodeLabels",
    "nodeTaints",
    "features.kubernetesTalosAPIAccess",
    "features.kubePrism",
    "features.hostDNS",
    "features.imageCache",
    "features.nodeAddressSortAlgorithm",
)
"""The keys under `machine` that Talos applies without a reboot."""

_IMMEDIATE: Final = ("debug", "cluster", *(f"machine.{key}" for key in IMMEDIATE_MACHINE_KEYS))
"""The key paths in the main (v1alpha1) config document that Talos applies without a reboot."""

_PLAIN_KEY: Final = re.compile(r"[\w-]+", re.ASCII)
_PLAIN_NAME: Final = re.compile(r"[\w.:/-]+", re.ASCII)

_COMPONENTS = (
    "machine.kubelet",
    "cluster.apiServer",
    "cluster.controllerManager",
    "cluster.scheduler",
    "cluster.proxy",
)
_TAGGED: Final = re.compile(r"(?P<name>[^@]*):(?P<tag>[^@:/]+)")
"""Matches an image reference with a tag. References pinned by digest do not match."""


def changed_keys(old: str, new: str) -> list[str]:
    """
    Return the sorted key paths whose values differ between two machine configs.

    Paths are dotted, and a key with special characters is in brackets:
    `machine.nodeLabels["oxide/pool"]`. Outside the main (v1alpha1) document, a path starts with the
    document's kind and name: `LinkConfig/eth1.mtu`, or just `StaticHostConfig/10.0.0.12` if the
    whole document is added or removed. Lists are compared as a whole. A missing key counts as equal
    to null, {} and [], but not to false, 0 or an empty string.

    Raises OxideError if either string is not a machine config.
    """
    if old == new:
        return []
    before = documents_by_name(old)
    after = documents_by_name(new)
    # An added or removed document is a single change. Only the main one has an empty name.
    keys = {name for name in before.keys() ^ after.keys() if name}
    for name in (before.keys() | after.keys()) - keys:
        keys.update(_changes(name, before.get(name), after.get(name)))
    return sorted(keys)


def reboot_keys(keys: Iterable[str]) -> list[str]:
    """
    Return those of the changed config `keys` that need a reboot, in their original order.

    Every key of the main (v1alpha1) document needs a reboot, unless `_IMMEDIATE` covers it. This
    rule comes from `CanApplyImmediate` in siderolabs/talos
    (internal/app/machined/pkg/runtime/v1alpha1/v1alpha1_runtime.go), and is the same in Talos 1.12
    and 1.13. Talos 1.14 accepts every change without a reboot, but the reboot is still needed,
    because running services keep their old settings.
    """
    return [key for key in keys if _is_below(key, MAIN_SECTIONS) and not _is_below(key, _IMMEDIATE)]


def taint_objects(config: str) -> list[dict[str, str]]:
    """Return `taints_of` as a Node object lists them."""
    taints = taints_of(config)
    return [{"key": key, "value": value, "effect": effect} for key, value, effect in taints]


def taints_of(config: str) -> list[tuple[str, str, str]]:
    """Return the (key, value, effect) of each taint with which a worker's kubelet registers."""
    kubelet = value_at(documents_by_name(config).get("", {}), "machine.kubelet")
    if argument := value_at(kubelet, "extraArgs.register-with-taints"):
        # The kubelet's flag takes precedence over its config file.
        return argument_taints(argument)
    value = value_at(kubelet, "extraConfig.registerWithTaints")
    taints = value if isinstance(value, list) else []
    return [
        (str(taint.get("key", "")), str(taint.get("value", "")), str(taint.get("effect", "")))
        for taint in taints
        if isinstance(taint, dict)
    ]


def summary(keys: Sequence[str], most: int = 6) -> str:
    """
    Format config keys for a message, such as `a, b and 3 more`. At most `most` keys are named.
    """
    shown = list(keys[:most])
    if len(keys) > most:
        return f"{', '.join(shown)} and {len(keys) - most} more"
    return " and ".join(filter(None, (", ".join(shown[:-1]), *shown[-1:])))


def load_documents(config: str) -> list[Any]:
    """Parse a machine config into documents as Talos does. Raise OxideError on invalid YAML."""
    return deepcopy(_parsed(config))


@lru_cache(maxsize=256)
def _parsed(config: str) -> list[Any]:
    """Cached, because each decision about a node reads its two configs many times."""
    try:
        documents = go_yaml.load_all(config)
        # Reject recursive anchors, which are valid YAML.
        json.dumps(documents, default=str)
    except go_yaml.YAMLError, ValueError, RecursionError:
        # Omit the parser's message: it quotes the input, which may be a secret.
        raise OxideError("a machine config is not valid YAML; correct the config patches") from None
    return documents


def documents_by_name(config: str) -> dict[str, Any]:
    """
    Parse a machine config, and return its documents by `kind/name`, or by `kind` if they have no
    name.

    The main (v1alpha1) document is stored under the empty string. Keys whose value is null, {} or
    [] are removed from the documents. Raises OxideError if the config is invalid.
    """
    by_name: dict[str, Any] = {}
    for document in map(_without_empty, _parsed(config)):
        if document is None:
            continue
        if not isinstance(document, dict):
            raise OxideError(
                "a machine config contains a document that is not a mapping; correct the config "
                "patches"
            )
        # Keys are unique, because Talos rejects two documents with the same kind and name.
        by_name[_identity(document)] = document
    return by_name


def _identity(document: dict[Any, Any]) -> str:
    kind = document.get("kind")
    name = document.get("name")
    if kind is None:
        return ""
    text = str(kind) if name is None else f"{kind}/{name}"
    return text if _PLAIN_NAME.fullmatch(text) else json.dumps(text)


def _changes(path: str, old: Any, new: Any) -> Iterator[str]:
    if all(value is None or isinstance(value, dict) for value in (old, new)):
        old, new = old or {}, new or {}
        for key in old.keys() | new.keys():
            yield from _changes(_join(path, key), old.get(key), new.get(key))
    elif _canonical(old) != _canonical(new):
        yield path


def _join(path: str, key: str) -> str:
    if not _PLAIN_KEY.fullmatch(key):
        return f"{path}[{json.dumps(key)}]"
    return f"{path}.{key}" if path else key


def _without_empty(value: Any) -> Any:
    """
    Recursively remove the mapping keys whose value is null, {} or []. Empty list elements are kept.
    """
    if isinstance(value, list):
        return [_without_empty(item) for item in value]
    if not isinstance(value, dict):
        return value
    kept = {str(key): _without_empty(item) for key, item in value.items()}
    return {key: item for key, item in kept.items() if item is not None and item not in ({}, [])}


def _canonical(value: Any) -> str:
    """
    Serialize a value as JSON for comparison.

    Python considers `True`, `1` and `1.0` equal, but a kubelet does not. Their JSON forms differ
    too.
    """
    return json.dumps(value, sort_keys=True, default=str)


def _is_below(key: str, paths: Iterable[str]) -> bool:
    return any(key == path or key.startswith((f"{path}.", f"{path}[")) for path in paths)


def with_versions_of(live: str, wanted: str) -> str:
    """
    Return the `wanted` machine config, with the Kubernetes image tags taken from the node's `live`
    config.

    Applying a config with new tags would upgrade all Kubernetes components of the node at once,
    without the checks, ordering and image pre-pulls of `talosctl upgrade-k8s`. Only the tags are
    replaced: each image's registry and repository still come from `wanted`.
    """
    documents = load_documents(wanted)
    main = _main(documents)
    running = _main(load_documents(live))
    changed = False
    for path in _COMPONENTS:
        new = _TAGGED.fullmatch(str(value_at(main, f"{path}.image")))
        old = _TAGGED.fullmatch(str(value_at(running, f"{path}.image")))
        if new and old and new["tag"] != old["tag"]:
            value_at(main, path)["image"] = f"{new['name']}:{old['tag']}"
            changed = True
    return go_yaml.dump_all(documents) if changed else wanted


def api_server_tag(config: str) -> str:
    """
    Return the tag of the API server image in a machine config, such as v1.35.4.

    Return an empty string if the config has no such image, or if the image is not referenced by tag
    alone.
    """
    image = _TAGGED.fullmatch(
        str(value_at(_main(load_documents(config)), "cluster.apiServer.image"))
    )
    return image["tag"] if image else ""


def _main(documents: Iterable[Any]) -> dict[str, Any]:
    for document in documents:
        if isinstance(document, dict) and "kind" not in document:
            return document
    return {}
