"""Warns about values in patches that were written for another tool or another cluster."""

import re
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network
from typing import Any, Final

from oxide_components.errors import WARNING, Problem
from oxide_components.settings.policy import never_failing

from .combined_patches import Document, last_value
from .machine_config_patches import documents
from .standard_images import STANDARD_IMAGES, is_standard_image

type _Keys = tuple[str, ...]

_PLACEHOLDER: Final = re.compile(
    r"(?<!\$)\$\{[A-Za-z_][^{}\n]{0,200}\}"
    r"|(?<![\w$])\$[A-Z][A-Z0-9_]+(?![\w$])"
    r"|\{\{[^{}\n]{1,200}\}\}"
    r"|^<[A-Za-z][\w -]*>$"
)
_EMBEDDED: Final = re.compile(
    r"machine\.(pods|udev)\b|(Container|KubeStaticPod|UdevRules)Config\b"
    r"|.*\.(contents?|manifest)$"
)
"""Matches the paths of files, manifests and commands, which can have variables of their own."""

_DEFAULT_DNS: Final = "10.96.0.10"
"""The address of the cluster DNS in Talos' default service CIDR."""


@never_failing()
def placeholder_warnings(config: Sequence[Document]) -> Iterator[Problem]:
    """Yield a warning for each variable that a tool such as talhelper was meant to fill in."""
    reason = "looks like a placeholder, but Oxide passes patches to Talos unchanged"
    fix = "write the value itself, and store the patch as a secret if the value is one"
    for document in (document for document in config if document.patch.setting):
        for keys, text in _strings(document):
            for placeholder in _placeholders(".".join(keys), text):
                yield document.problem(
                    _path(document, keys), placeholder, reason, fix, level=WARNING
                )


def _placeholders(path: str, text: str) -> list[str]:
    if not _EMBEDDED.match(path):
        return _PLACEHOLDER.findall(text)
    # Neither a whole file nor a whole value of a Secret is a script.
    values = [text]
    for manifest in documents(text):
        if manifest.get("kind") == "Secret":
            values += [value for _, value in _walk(manifest, ())]
    return [value.strip() for value in values if _PLACEHOLDER.fullmatch(value.strip())]


@never_failing()
def cluster_dns_warnings(config: Sequence[Document]) -> Iterator[Problem]:
    """Warn if kubelets give pods Talos' default DNS address, which this cluster does not have."""
    _, subnets = last_value(config, "cluster.network.serviceSubnets")
    if not subnets or IPv4Address(_DEFAULT_DNS) in (services := IPv4Network(subnets[0])):
        return
    reason = f"is Talos' default, but is outside this cluster's serviceCidr {services}"
    fix = f"use {services[10]}, the address of the cluster DNS"
    for document in config:
        for path in ("machine.kubelet.clusterDNS", "machine.kubelet.extraArgs.cluster-dns"):
            if _DEFAULT_DNS in re.findall("[0-9.]+", str(document.at(path))):
                yield document.problem(path, _DEFAULT_DNS, reason, fix, level=WARNING)


@never_failing()
def image_warnings(config: Sequence[Document], kubernetes_version: str) -> Iterator[Problem]:
    """Warn of each standard image that nodes get with another tag than the patch has."""
    # Without the version in the reason, the next upgrade does not repeat the warning.
    reason = "is ignored, because kubernetesVersion selects the image"
    fix = "remove it, and use kubernetesVersion if you want another version"
    for document in config:
        if "image" not in document.piece.text:
            continue
        for path, name in STANDARD_IMAGES.items():
            image = document.at(path)
            if is_standard_image(path, image) and image != f"{name}:v{kubernetes_version}":
                yield document.problem(path, image, reason, fix, level=WARNING)


def _strings(document: Document) -> Iterator[tuple[_Keys, str]]:
    """Yield each key and each string of a document with its path, which begins with the kind."""
    return _walk(document.content, (str(document.kind),) if document.kind else ())


def _walk(value: Any, keys: _Keys) -> Iterator[tuple[_Keys, str]]:
    if isinstance(value, Mapping):
        for key, entry in value.items():
            yield keys, str(key)
            yield from _walk(entry, (*keys, str(key)))
    elif isinstance(value, list):
        for entry in value:
            yield from _walk(entry, keys)
    elif isinstance(value, str):
        yield keys, value


def _path(document: Document, keys: _Keys) -> str:
    return "" if document.patch.is_secret else ".".join(keys)
