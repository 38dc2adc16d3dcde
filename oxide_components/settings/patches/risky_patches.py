"""Warns about patches that Talos accepts, but that endanger data or remove a protection."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final
lazy import tomllib

from oxide_components.common.facts.document_kinds import (
    ADDED_VOLUME_KINDS,
    ADMISSION,
    CONTAINERD_4_TALOS,
    ISOLATION_TALOS,
)
from oxide_components.common.facts.versions import TALOS_RELEASES, Version
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import ONLY_NEW, WARNING, Problem
from oxide_components.settings.policy import never_failing

from .combined_patches import (
    HETZNER_VOLUME,
    Document,
    by_object,
    deletes,
    last_value,
    pod_security_plugins,
)

type _Objects = Mapping[tuple[str, str], Sequence[Document]]

_DISK: Final = "provisioning.diskSelector.match"
_MEMBERS: Final = "provisioning.volumeSelector.match"
_SELECTORS: Final = {
    **dict.fromkeys((*ADDED_VOLUME_KINDS, "VolumeConfig"), _DISK),
    **dict.fromkeys(("LVMVolumeGroupConfig", "RAIDArrayConfig"), _MEMBERS),
}
"""The kinds that write to a disk which matches a selector, even one that is attached later."""

_NEGATION: Final = re.compile(r"![\s(]*system_disk|system_disk\s*(==\s*false|!=\s*true)")
_ANY_OTHER_DISK: Final = re.compile(rf"{_NEGATION.pattern}|/dev/sd[b-z]")
_SYSTEM_DISK: Final = re.compile(r"""system_disk|==\s*['"]/dev/sda['"]""")
_NAMED_DISK: Final = re.compile(rf"{HETZNER_VOLUME}[0-9]|partition_label|disk\.(serial|wwid)\s*==")

_MOVED_IN_CONTAINERD_4: Final = {
    "metrics.address": "io.containerd.server.v1.metrics",
    "metrics.grpc_histogram": "io.containerd.metrics.v1.grpc-prometheus",
    "grpc": "io.containerd.server.v1.grpc",
    "ttrpc": "io.containerd.server.v1.ttrpc",
    **dict.fromkeys(("debug.address", "debug.uid", "debug.gid"), "io.containerd.server.v1.debug"),
}
"""The plugin that has taken over each key. Source: the release notes of Talos 1.15."""

MATCHES_PVC: Final = "may also match the volume of a PVC, which Hetzner attaches as one more disk"


def patch_warnings(
    config: Sequence[Document], talos: Version | None, *, is_worker: bool, has_csi: bool
) -> Iterator[Problem]:
    """Yield the warnings for the documents of all patches of a node, in order."""
    objects = by_object(config)
    ephemeral = objects.get(("VolumeConfig", "EPHEMERAL"), [])
    for documents in objects.values():
        yield from _volume_warnings(documents, ephemeral, has_csi=has_csi)
    yield from _isolation_warning(objects.get(("SecurityProfileConfig", ""), []), talos)
    yield from _link_filter_warnings(objects)
    yield from _pull_policy_warning(objects.get(("ImagePullConfig", ""), []))
    if talos and talos.series >= CONTAINERD_4_TALOS:
        yield from _containerd_warnings(config, objects)
    if not is_worker:
        main = [document for document in config if document.kind is None]
        yield from _pod_security_warnings(main)
        yield from _dns_warnings(main, objects.get(("KubeCoreDNSConfig", ""), []))


@never_failing()
def _volume_warnings(
    volume: Sequence[Document], ephemeral: Sequence[Document], *, has_csi: bool
) -> Iterator[Problem]:
    kind = str(volume[0].kind)
    if kind not in _SELECTORS:
        return
    document, selector = last_value(volume, _SELECTORS[kind])
    if not (document and selector):
        return
    path = f"{kind}.{_SELECTORS[kind]}"
    alternatives = _NEGATION.sub("", str(selector)).split("||")
    if not all(_SYSTEM_DISK.search(term) or _NAMED_DISK.search(term) for term in alternatives):
        fix = f"select each disk by its id: '{HETZNER_VOLUME}ID' in disk.symlinks"
        is_certain = has_csi and _ANY_OTHER_DISK.search(str(selector))
        yield document.problem(
            path, selector, MATCHES_PVC, fix, ONLY_NEW if is_certain else WARNING
        )
    if kind not in ADDED_VOLUME_KINDS:
        return
    if all(map(_SYSTEM_DISK.search, alternatives)) and _fills_system_disk(ephemeral):
        reason = "selects the system disk, which EPHEMERAL fills, so the volume is never created"
        fix = (
            "set provisioning.maxSize in a VolumeConfig named EPHEMERAL, which only new servers "
            "apply, or use a Hetzner volume (docs/storage.md)"
        )
        yield document.problem(path, selector, reason, fix, level=WARNING)
    if last_value(ephemeral, "encryption")[1] and not last_value(volume, "encryption")[1]:
        reason = "is not encrypted: the encryption of the system disk does not cover other volumes"
        fix = "add `encryption: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}` to a new volume"
        if HETZNER_VOLUME in str(selector):
            # A nodeID key would lock the volume when its server is replaced.
            fix = "add `encryption` with a static or kms key to a new volume (docs/storage.md)"
        yield document.problem(kind, document.at("name"), reason, fix, level=WARNING)


def _fills_system_disk(ephemeral: Sequence[Document]) -> bool:
    _, disk = last_value(ephemeral, _DISK)
    is_elsewhere = disk and not _SYSTEM_DISK.search(_NEGATION.sub("", str(disk)))
    return not (is_elsewhere or last_value(ephemeral, "provisioning.maxSize")[1])


@never_failing()
def _isolation_warning(profile: Sequence[Document], talos: Version | None) -> Iterator[Problem]:
    fixed = ISOLATION_TALOS
    is_affected = talos and talos.series == fixed.series and talos.numbers < fixed.numbers
    if is_affected and last_value(profile, "workloadIsolation")[1] is True:
        reason = (
            "restarts containerd for minutes at each boot with workload isolation, and the node "
            "is NotReady meanwhile"
        )
        correction = "talosVersion", f"v{TALOS_RELEASES[fixed.series]}"
        yield Problem(
            "talosVersion",
            f"v{talos}",
            reason,
            f"use v{fixed} or newer",
            correction=correction,
            level=WARNING,
        )


@never_failing()
def _link_filter_warnings(objects: _Objects) -> Iterator[Problem]:
    reason = (
        "filters packets by destination, which Talos advises against if Cilium replaces kube-proxy"
    )
    for (kind, name), documents in objects.items():
        if kind == "NetworkLinkIngressConfig":
            fix = "use firewall.rules or a NetworkRuleConfig"
            yield documents[-1].problem(kind, name, reason, fix, level=WARNING)


@never_failing()
def _pull_policy_warning(policy: Sequence[Document]) -> Iterator[Problem]:
    document, value = last_value(policy, "enforceDestinationPolicy")
    if document and value is False:
        reason = "lets a registry redirect Talos' image pulls to private addresses and plain HTTP"
        path = "ImagePullConfig.enforceDestinationPolicy"
        yield document.problem(path, value, reason, "remove it", level=WARNING)


@never_failing()
def _containerd_warnings(config: Sequence[Document], objects: _Objects) -> Iterator[Problem]:
    reason = f"is ignored by containerd since Talos {CONTAINERD_4_TALOS}"
    for document, path, text in _containerd_parts(config, objects):
        with suppress(tomllib.TOMLDecodeError):
            tables = tomllib.loads(str(text))
            for key, plugin in _MOVED_IN_CONTAINERD_4.items():
                if value_at(tables, key) is not None:
                    fix = f"move it to the table of the plugin {plugin}"
                    yield document.problem(path, key, reason, fix, level=WARNING)


def _containerd_parts(
    config: Sequence[Document], objects: _Objects
) -> Iterator[tuple[Document, str, Any]]:
    """Yield each part of containerd's config, with its document and path."""
    for (kind, _), documents in objects.items():
        if kind == "CRICustomizationConfig":
            document, text = last_value(documents, "content")
            if document:
                yield document, f"{kind}.content", text
    for document in config:
        for file in document.entries("machine.files"):
            if str(value_at(file, "path")).startswith("/etc/cri/conf.d/"):
                yield document, "machine.files", value_at(file, "content")


@never_failing()
def _pod_security_warnings(main: Sequence[Document]) -> Iterator[Problem]:
    reason = (
        "disables Pod Security, so anyone who can create a pod can take over its node and read "
        "the secrets in the machine config"
    )
    fix = (
        "remove it, and label the namespaces that need it with "
        "pod-security.kubernetes.io/enforce=privileged"
    )
    path = "cluster.apiServer.extraArgs.disable-admission-plugins"
    document, plugins = last_value(main, path)
    if document and re.search(r"\bPodSecurity\b", str(plugins)):
        yield document.problem(path, plugins, reason, fix, level=WARNING)
    # Without its configuration, the plugin enforces the level `privileged`.
    for document, level in list(_enforced_levels(main))[-1:]:
        if level in (None, "privileged"):
            yield document.problem(ADMISSION, level or "delete", reason, fix, level=WARNING)


def _enforced_levels(main: Sequence[Document]) -> Iterator[tuple[Document, Any]]:
    """Yield each document that sets Pod Security's default level, with None if it deletes it."""
    for document in main:
        if deletes(document, ADMISSION):
            yield document, None
        for plugin in pod_security_plugins(document):
            is_set, level = last_value([plugin], "configuration.defaults.enforce")
            if is_set or "$patch" in plugin.content:
                yield document, level


@never_failing()
def _dns_warnings(main: Sequence[Document], own: Sequence[Document]) -> Iterator[Problem]:
    reason = "disables CoreDNS, and Oxide installs no other DNS server, so pods resolve no names"
    fix = "install a cluster DNS server yourself, or leave CoreDNS enabled"
    running_fix = (
        "a CoreDNS that already runs stays and keeps resolving them, so maintain it yourself"
    )
    for documents, path, off in ((main, "cluster.coreDNS.disabled", True), (own, "enabled", False)):
        document, value = last_value(documents, path)
        if document and value is off:
            name = f"{document.kind}.{path}" if document.kind else path
            problem = document.problem(name, value, reason, fix, level=WARNING)
            yield replace(problem, running_fix=running_fix)
