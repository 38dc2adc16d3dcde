"""
What differs between two machine configs, as paths without any value, because values may be secrets.

A config is a text of several YAML documents: the main one, which has no kind, and others with apiVersion, kind and maybe a name.
"""

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from oxide_components.errors import OxideError
from oxide_components.facts.kubernetes_labels import argument_taints
from oxide_components.formats import go_yaml
from oxide_components.formats.paths import value_at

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
"""What Talos takes over at once below `machine`."""

_MAIN_SECTIONS: Final = ("version", "debug", "persist", "machine", "cluster")
_IMMEDIATE: Final = ("debug", "cluster", *(f"machine.{key}" for key in IMMEDIATE_MACHINE_KEYS))
"""What it takes over at once in the main document, whatever changes in it."""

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
"""An image with a tag; one that is pinned by digest has none to change."""


def changed_keys(old: str, new: str) -> list[str]:
    """Sorted paths that differ between two configs; never a value.

    A path is dotted, with keys that are no plain words in brackets: `machine.nodeLabels["oxide/pool"]`. Other documents begin with
    their kind and name: `LinkConfig/eth1.mtu`, and `StaticHostConfig/10.0.0.12` where the whole document comes or goes. Lists are
    compared as a whole. A missing key equals an empty one: null, {} and [], but not false, 0 or an empty text.

    Raises OxideError if a text is no machine config.
    """
    if old == new:
        return []
    before, after = documents_by_name(old), documents_by_name(new)
    # Documents that come or go count as one; only the main one has no name.
    found = {name for name in before.keys() ^ after.keys() if name}
    for name in (before.keys() | after.keys()) - found:
        found.update(_changes(name, before.get(name), after.get(name)))
    return sorted(found)


def reboot_keys(keys: Iterable[str]) -> list[str]:
    """Those of the changed keys that take effect with a reboot, in the given order.

    The rule is `CanApplyImmediate` of siderolabs/talos, internal/app/machined/pkg/runtime/v1alpha1/v1alpha1_runtime.go, which is
    the same in release-1.12 and release-1.13: everything in the main document but the keys above. Documents other than the main
    one need no reboot. Talos 1.14 has no such rule: it takes every change, and services that run stay as they were started.
    """
    return [
        key for key in keys if _is_below(key, _MAIN_SECTIONS) and not _is_below(key, _IMMEDIATE)
    ]


def taints_of(config: str) -> list[tuple[str, str, str]]:
    """Taints with which a worker registers: key, value and effect of each. Raises as `changed_keys` does."""
    kubelet = value_at(documents_by_name(config).get("", {}), "machine.kubelet")
    if argument := value_at(kubelet, "extraArgs.register-with-taints"):
        # A kubelet prefers its arguments to its configuration.
        return argument_taints(argument)
    value = value_at(kubelet, "extraConfig.registerWithTaints")
    taints = value if isinstance(value, list) else []
    return [
        (str(taint.get("key", "")), str(taint.get("value", "")), str(taint.get("effect", "")))
        for taint in taints
        if isinstance(taint, dict)
    ]


def summary(keys: Sequence[str], most: int = 6) -> str:
    """Changed keys as part of a sentence: the first `most` and the number of the others. Empty without keys."""
    shown = list(keys[:most])
    if len(keys) > most:
        return f"{', '.join(shown)} and {len(keys) - most} more"
    return " and ".join(filter(None, (", ".join(shown[:-1]), *shown[-1:])))


def load_documents(config: str) -> list[Any]:
    """The documents of a machine config, read as Talos reads them. Raises OxideError if it is no YAML."""
    try:
        documents = go_yaml.load_all(config)
        # A text that holds itself is valid YAML.
        json.dumps(documents, default=str)
    except (go_yaml.YAMLError, ValueError, RecursionError):
        # The parser quotes the place where it stopped, which may be a secret.
        raise OxideError("a machine config is not valid YAML; correct the config patches") from None
    return documents


def documents_by_name(config: str) -> dict[str, Any]:
    """Documents by kind and name, without their empty values; the main one is under the empty text. Raises as `changed_keys` does."""
    found: dict[str, Any] = {}
    for document in map(_without_empty, load_documents(config)):
        if document is None:
            continue
        if not isinstance(document, dict):
            raise OxideError(
                "a machine config holds a document that is no mapping; correct the config patches"
            )
        # Talos refuses two documents of the same kind and name, so no one is lost here.
        found[_identity(document)] = document
    return found


def _identity(document: dict[Any, Any]) -> str:
    kind, name = document.get("kind"), document.get("name")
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
    """A value without the keys that are empty, at any depth; elements of lists stay."""
    if isinstance(value, list):
        return [_without_empty(item) for item in value]
    if not isinstance(value, dict):
        return value
    kept = {str(key): _without_empty(item) for key, item in value.items()}
    return {key: item for key, item in kept.items() if item is not None and item not in ({}, [])}


def _canonical(value: Any) -> str:
    """A text that tells true from 1 and 1 from 1.0, which are equal in Python and different to a kubelet."""
    return json.dumps(value, sort_keys=True, default=str)


def _is_below(key: str, paths: Iterable[str]) -> bool:
    return any(key == path or key.startswith((f"{path}.", f"{path}[")) for path in paths)


def with_versions_of(live: str, wanted: str) -> str:
    """
    The wanted config with the component versions of the live one.

    Other versions in a config would move all components of a node at once, without the checks, the order and the
    pulls of an upgrade. A changed registry or repository is kept.
    """
    documents = load_documents(wanted)
    main, running = _main(documents), _main(load_documents(live))
    changed = False
    for path in _COMPONENTS:
        new = _TAGGED.fullmatch(str(value_at(main, f"{path}.image")))
        old = _TAGGED.fullmatch(str(value_at(running, f"{path}.image")))
        if new and old and new["tag"] != old["tag"]:
            value_at(main, path)["image"] = f"{new['name']}:{old['tag']}"
            changed = True
    return go_yaml.dump_all(documents) if changed else wanted


def api_server_tag(config: str) -> str:
    """Return the tag of the API server's image, such as v1.35.4. Empty if it has none."""
    image = _TAGGED.fullmatch(
        str(value_at(_main(load_documents(config)), "cluster.apiServer.image"))
    )
    return image["tag"] if image else ""


def _main(documents: Iterable[Any]) -> dict[str, Any]:
    return next((one for one in documents if isinstance(one, dict) and "kind" not in one), {})
