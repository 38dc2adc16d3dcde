"""Warns about values in patches that were written for another tool or another cluster."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network
from typing import Any, Final

from oxide_components.errors import WARNING, Problem
from oxide_components.settings.policy import only_warns

from .combined_patches import Document, last_value
from .machine_config_patches import documents

_Keys = tuple[str, ...]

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

_ADDRESS: Final = re.compile(r"(?<![\w.])[0-9]{1,3}(?:\.[0-9]{1,3}){3}(?:/[0-9]{1,2}\b)?(?!\.?\w)")
_LINKS: Final = re.compile(
    r"(Link|DummyLink|Bond|Bridge|VLAN|Veth|VRF|Wireguard|BlackholeRoute|RoutingRule)Config\."
)
"""Matches the paths whose addresses define a network of the user, such as a VPN."""

_TALOS_DEFAULTS: Final = {
    "podCidr": ("cluster.network.podSubnets", IPv4Network("10.244.0.0/16")),
    "serviceCidr": ("cluster.network.serviceSubnets", IPv4Network("10.96.0.0/12")),
}
"""The machine config path and Talos' default of each CIDR, by its setting."""

_SERVICES: Final = {1: "the Kubernetes API", 10: "the cluster DNS"}
"""The Services that have a fixed offset in the service CIDR."""


@only_warns
def placeholder_warnings(config: Sequence[Document]) -> Iterator[Problem]:
    """Yield a warning for each variable that a tool such as talhelper was meant to fill in."""
    reason = "looks like a placeholder, but Oxide passes patches to Talos unchanged"
    fix = "write the value itself, and store the patch as a secret if the value is one"
    for document in (one for one in config if one.patch.setting):
        for keys, text in _strings(document):
            for placeholder in _placeholders(".".join(keys), text):
                yield document.problem(_path(document, keys), placeholder, reason, fix, WARNING)


def _placeholders(path: str, text: str) -> list[str]:
    if not _EMBEDDED.match(path):
        return _PLACEHOLDER.findall(text)
    # Neither a whole file nor a whole value of a Secret is a script.
    values = [text]
    for manifest in documents(text):
        if manifest.get("kind") == "Secret":
            values += [value for _, value in _walk(manifest, ())]
    return [value.strip() for value in values if _PLACEHOLDER.fullmatch(value.strip())]


def address_warnings(config: Sequence[Document]) -> Iterator[Problem]:
    """Yield a warning for each address in Talos' default CIDRs that this cluster does not have."""
    own = [document for document in config if not document.patch.setting]
    cidrs = {
        setting: cidr
        for setting, (path, _) in _TALOS_DEFAULTS.items()
        for cidr in _networks(str(last_value(own, path)[1])).values()
    }
    addresses = [
        (document, keys, written, network)
        for document in config
        for keys, text in _strings(document)
        for written, network in _networks(text).items()
    ]
    existing = {
        network for document, keys, _, network in addresses if _exists(network, document, keys)
    }
    for document, keys, written, network in addresses:
        if any(network.overlaps(one) for one in existing):
            continue
        for setting, cidr in cidrs.items():
            if network.subnet_of(default := _TALOS_DEFAULTS[setting][1]):
                reason = (
                    f"belongs to Talos' default {setting}, but this cluster's is {cidr}, so no "
                    "pod or Service has such an address"
                )
                fix = f"use an address in {setting}"
                if network == default:
                    fix = f"use {cidr}"
                elif setting == "serviceCidr":
                    fix = _service_fix(network, default, cidr) or fix
                yield document.problem(_path(document, keys), written, reason, fix, WARNING)


def _exists(network: IPv4Network, document: Document, keys: _Keys) -> bool:
    """Whether a network at this path belongs to the cluster, or to a link of the node."""
    if _LINKS.match(".".join(keys)):
        # A route as wide as 10.0.0.0/8 does not show that an address is in use.
        return not any(default.subnet_of(network) for _, default in _TALOS_DEFAULTS.values())
    return not document.patch.setting


def _service_fix(address: IPv4Network, default: IPv4Network, cidr: IPv4Network) -> str | None:
    offset = int(address.network_address) - int(default.network_address)
    if offset not in _SERVICES:
        return None
    return f"use {cidr.network_address + offset}, the address of {_SERVICES[offset]}"


def _networks(text: str) -> dict[str, IPv4Network]:
    networks = {}
    for written in _ADDRESS.findall(text):
        with suppress(ValueError):
            networks[written] = IPv4Network(written, strict=False)
    return networks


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
    # Keys below the second level can be chosen by the user, and so be a part of the secret.
    return ".".join(keys[:2] if document.patch.is_secret else keys)
