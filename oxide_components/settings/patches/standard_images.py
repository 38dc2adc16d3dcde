"""Removes Talos' standard Kubernetes images from patches, where they would pin a version."""

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, Final

from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at

from .newer_documents import document_texts, is_empty

STANDARD_IMAGES: Final = {
    "machine.kubelet.image": "ghcr.io/siderolabs/kubelet",
    "cluster.apiServer.image": "registry.k8s.io/kube-apiserver",
    "cluster.controllerManager.image": "registry.k8s.io/kube-controller-manager",
    "cluster.scheduler.image": "registry.k8s.io/kube-scheduler",
    "cluster.proxy.image": "registry.k8s.io/kube-proxy",
}


def is_standard_image(path: str, value: object) -> bool:
    return isinstance(value, str) and re.split("[:@]", value)[0] == STANDARD_IMAGES.get(path)


def without_standard_images(patch: str) -> list[str]:
    """Return the remainder of a translated patch, or no patch if it has only such images."""
    if "image" not in patch:
        return [patch]
    remainder = "".join(map(_document_without_images, document_texts(patch)))
    if remainder == patch:
        return [patch]
    return [] if is_empty(remainder) else [remainder]


@lru_cache(maxsize=512)
def _document_without_images(text: str) -> str:
    try:
        document = next(iter(go_yaml.load_verbatim(text)), None)
    except go_yaml.YAMLError:
        # The checks of patches report it.
        return text
    paths = [path for path in STANDARD_IMAGES if is_standard_image(path, value_at(document, path))]
    if not (document and paths):
        return text
    for path in paths:
        document = _without(document, path.split("."))
    return f"---\n{go_yaml.dump_verbatim(document)}" if document else ""


def _without(mapping: Mapping[str, Any], keys: Sequence[str]) -> dict[str, Any]:
    """Return a copy without a nested key, and without the mappings that this leaves empty."""
    key, *inner_keys = keys
    if inner_keys and (inner := _without(mapping[key], inner_keys)):
        return {**mapping, key: inner}
    return {name: value for name, value in mapping.items() if name != key}
