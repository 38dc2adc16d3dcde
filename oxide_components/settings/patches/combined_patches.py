"""
Detects patches that pass `talosctl validate`, but keep a node or one of its components from
starting.

The checks read the YAML documents of all patches of a node, in the order in which Talos applies
them. The rules come from siderolabs/talos: pkg/machinery/config/merge, and the controllers and
services in internal/app/machined.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from posixpath import dirname
from typing import Any, Final

from oxide_components.common.facts.document_kinds import (
    ADMISSION,
    AUTHORIZERS,
    NEWER_KINDS,
    NEWER_TALOS,
    PROVIDER_KINDS,
)
from oxide_components.common.facts.versions import Version
from oxide_components.common.formats.paths import list_at, value_at
from oxide_components.errors import ONLY_NEW, WARNING, Level, Problem
from oxide_components.messages.redaction import SECRET_TEXT, show

from .machine_config_patches import documents
from .newer_documents import DELETION, newer_part
from .translation import Piece, translate


@dataclass(frozen=True, kw_only=True)
class Patch:
    """One strategic merge patch."""

    setting: str = ""
    """
    The path of the patch's setting, such as `talos.patches.all[0]`. Empty for Oxide's patches.
    """
    text: str
    is_secret: bool = False
    has_lines: bool = False
    """
    Whether the patch is a secret that the user wrote as a string and not as a mapping. Messages
    cannot show such a patch, but they can cite its line numbers.
    """
    has_secret_values: bool = False
    """Whether the patch is a mapping with plain keys, in which some values may be secrets."""


@dataclass(frozen=True)
class Document:
    """One YAML document of a machine config patch, after its translation."""

    patch: Patch
    piece: Piece
    content: Mapping[str, Any]

    @property
    def kind(self) -> object:
        """The document's `kind`. None for the main document, which has `machine` and `cluster`."""
        return self.content.get("kind")

    def at(self, path: str) -> Any:
        return value_at(self.content, path)

    def entries(self, path: str) -> list[Any]:
        """Return the items of the list at `path`. Empty if that value is not a list."""
        return list_at(self.content, path)

    def problem(
        self, path: str, value: object, reason: str, fix: str, level: Level = ONLY_NEW
    ) -> Problem:
        """
        Return a `Problem` for the key at `path` in this document.

        If the patch is a secret, `value` is hidden in the message. The other arguments are always
        shown, so do not put content from the patch into them.
        """
        shown = SECRET_TEXT if self.patch.is_secret else show(value)
        setting = f"{self.patch.setting} {self.piece.as_written(path)}".strip()
        return Problem(setting, shown, reason, fix, level=level, evidence=str(value))


_EXEMPT_BY_DEFAULT: Final = {"namespaces": ("kube-system",), "usernames": (), "runtimeClasses": ()}

_UNIQUE: Final = {
    AUTHORIZERS: (("name",), "the API server does not start"),
    "cluster.apiServer.extraVolumes": (("mountPath",), "the API server does not start"),
    "cluster.controllerManager.extraVolumes": (("mountPath",), "its pod does not start"),
    "cluster.scheduler.extraVolumes": (("mountPath",), "its pod does not start"),
    "machine.kubelet.extraConfig.registerWithTaints": (("key", "effect"), "no node registers"),
    "machine.kubelet.credentialProviderConfig.providers": (("name",), "kubelets do not start"),
}
"""
The lists in a machine config that must not have duplicates, and to which Talos appends the items of
each patch.

Maps the path of each list to the keys that identify an item, and to the failure that a duplicate
causes.
"""

_DENIED_ARGUMENTS: Final = {
    "cluster.etcd": """
        name auto-tls peer-auto-tls data-dir listen-peer-urls listen-client-urls
        listen-client-http-urls client-cert-auth cert-file key-file trusted-ca-file
        peer-client-cert-auth peer-cert-file peer-key-file peer-trusted-ca-file feature-gates
        watch-progress-notify-interval tls-min-version
    """,
    "cluster.apiServer": """
        etcd-servers client-ca-file requestheader-client-ca-file proxy-client-cert-file
        proxy-client-key-file encryption-provider-config etcd-cafile etcd-certfile etcd-keyfile
        kubelet-client-certificate kubelet-client-key service-account-key-file
        service-account-signing-key-file tls-cert-file tls-min-version tls-private-key-file
        authorization-config
    """,
    "cluster.controllerManager": """
        cluster-signing-cert-file cluster-signing-key-file authentication-kubeconfig
        authorization-kubeconfig root-ca-file service-account-private-key-file
    """,
    "cluster.scheduler": "kubeconfig authentication-kubeconfig authorization-kubeconfig config",
    "machine.kubelet": """
        bootstrap-kubeconfig kubeconfig container-runtime container-runtime-endpoint config cert-dir
    """,
}
"""
The flags that Talos 1.14 and 1.15 reserve, by the config section of each component.

Talos accepts a machine config that has one of them in `extraArgs`, but then does not start the
component.
"""

DIRECTORY_VOLUMES: Final = ("ETCD", "CRI", "KUBELET", "LOG")
"""
The names of the Talos volumes that are directories on the EPHEMERAL partition by default. A
`VolumeConfig` document with `provisioning` turns such a volume into a partition of its own.
"""

HETZNER_VOLUME: Final = "/dev/disk/by-id/scsi-0HC_Volume_"
_USER_VOLUME: Final = "use a UserVolumeConfig document (docs/storage.md)"

_SETTING_OF: Final = {
    "SecurityProfileConfig": "talos.workloadIsolation",
    "FilesystemTrimConfig": "talos.filesystemTrim",
}
"""
Maps each document kind that Oxide generates and that needs Talos 1.14 to the setting that enables
it.
"""


def documents_of(patches: Sequence[Patch], *, is_worker: bool = False) -> list[Document]:
    translations = translate([patch.text for patch in patches], is_worker=is_worker)
    return [
        Document(patch, piece, content)
        for patch, pieces in zip(patches, translations, strict=True)
        for piece in pieces
        for content in documents(piece.text)
    ]


def startup_problems(
    config: Sequence[Document], *, is_worker: bool, talos: Version | None
) -> Iterator[Problem]:
    """
    Yield problems for patch documents that would keep a node or one of its components from
    starting, or that would endanger its data.

    `config` has the documents of all patches of the node, in order. `talos` is None if the
    version is unknown.
    """
    main = [document for document in config if document.kind is None]
    yield from _main_problems(main, is_worker=is_worker)
    for document in config:
        if document.kind == "VolumeConfig" and document.at("name") in DIRECTORY_VOLUMES:
            yield from _volume_problems(document, talos, is_worker=is_worker)
        yield from _version_problems(document, talos)


def _main_problems(main: Sequence[Document], *, is_worker: bool) -> Iterator[Problem]:
    for path in _UNIQUE:
        if not (is_worker and path.startswith("cluster.")):
            yield from _duplicates(main, path)
    if not is_worker:
        for key in _EXEMPT_BY_DEFAULT:
            yield from _repeated_exemptions(main, key)
    for document in main:
        yield from _component_problems(document, is_worker=is_worker)
        yield from _boot_problems(document)
        if not is_worker:
            yield from _authorizer_problems(document)


def _authorizer_problems(document: Document) -> Iterator[Problem]:
    if document.piece.has_no_equivalent:
        types = [value_at(entry, "type") for entry in document.entries(AUTHORIZERS)]
        reason = "are the remaining authorizers, but the cluster needs both Node and RBAC"
        fix = "keep one authorizer of each of these types"
        yield document.problem("KubeAuthorizerConfig.type", types, reason, fix, level="refused")


def _version_problems(document: Document, talos: Version | None) -> Iterator[Problem]:
    if not (talos and (part := newer_part(document.content)) and part.is_too_new_for(talos)):
        return
    current = talos if talos.series == part.since.series else talos.series
    reason = f"needs Talos {part.talos} or newer, and talosVersion is {current}"
    if document.patch.setting:
        if document.kind not in (*NEWER_KINDS, *PROVIDER_KINDS):
            reason = f"is not a kind of document that Talos {current} knows"
        fix = f"remove it, or use Talos {part.talos}"
        yield document.problem("kind", part.name, reason, fix, level="refused")
    elif setting := _SETTING_OF.get(part.name):
        yield Problem(setting, "true", reason, "disable it", correction=(setting, "false"))


def deletes(document: Document, path: str) -> bool:
    """Whether a document deletes the value at a path, or a mapping above it."""
    value: Any = document.content
    for key in path.split("."):
        if not isinstance(value, dict):
            return False
        value = value.get(key)
        if value == DELETION:
            return True
    return False


def by_object(config: Sequence[Document]) -> dict[tuple[str, str], list[Document]]:
    """Group the documents that Talos merges, by kind and name. Deleted ones are left out."""
    objects: dict[tuple[str, str], list[Document]] = {}
    for document in (document for document in config if document.kind is not None):
        key = str(document.kind), str(document.at("name") or "")
        if document.content.get("$patch") == "delete":
            objects.pop(key, None)
        else:
            objects.setdefault(key, []).append(document)
    return objects


def last_value(documents: Sequence[Document], path: str) -> tuple[Document | None, Any]:
    """Return the last document that sets or deletes a path, and the value that results."""
    key = path.rpartition(".")[2]
    for document in reversed(documents):
        # A shortcut, because many checks search hundreds of documents for each pool.
        if key not in document.piece.text and "$patch" not in document.piece.text:
            continue
        if deletes(document, path):
            return document, None
        if (value := document.at(path)) is not None:
            return document, value
    return None, None


def pod_security_plugins(document: Document) -> list[Document]:
    """Return the entries of `admissionControl` that configure Pod Security."""
    plugins = (replace(document, content=entry) for entry in document.entries(ADMISSION))
    return [plugin for plugin in plugins if plugin.at("name") == "PodSecurity"]


def _duplicates(main: Sequence[Document], path: str) -> Iterator[Problem]:
    keys, effect = _UNIQUE[path]
    seen: set[str] = set()
    for document in main:
        entries = [entry for entry in document.entries(path) if isinstance(entry, Mapping)]
        # After a deletion, forget all items seen so far. A patch may select the item to delete by a
        # key that is not in `keys`, so it is unknown which item is gone.
        if deletes(document, path) or any("$patch" in entry for entry in entries):
            seen.clear()
        for entry in (entry for entry in entries if "$patch" not in entry):
            name = ":".join(str(entry.get(key)) for key in keys)
            if name in seen:
                reason = (
                    "is in the list already: Talos would append it a second time, and then "
                    f"{effect}"
                )
                yield document.problem(path, name, reason, "remove the duplicate")
            seen.add(name)


def _repeated_exemptions(main: Sequence[Document], key: str) -> Iterator[Problem]:
    seen = set(_EXEMPT_BY_DEFAULT[key])
    inner = f"configuration.exemptions.{key}"
    reason = (
        "is exempt from Pod Security already: Talos would append it a second time, and then the "
        "API server does not start"
    )
    for document in main:
        plugins = pod_security_plugins(document)
        is_reset = any("$patch" in plugin.content or deletes(plugin, inner) for plugin in plugins)
        if is_reset or deletes(document, ADMISSION):
            seen.clear()
        for name in (str(name) for plugin in plugins for name in plugin.entries(inner)):
            if name in seen:
                path = f"{ADMISSION}.{inner}"
                yield document.problem(path, name, reason, "remove it from the list")
            seen.add(name)


def _component_problems(document: Document, *, is_worker: bool) -> Iterator[Problem]:
    for component, flags in _DENIED_ARGUMENTS.items():
        arguments = document.at(f"{component}.extraArgs")
        if not isinstance(arguments, Mapping) or (is_worker and component.startswith("cluster.")):
            continue
        for flag in flags.split():
            if flag in arguments and arguments[flag] != DELETION:
                reason = (
                    "overrides a flag that Talos reserves, so Talos would not start the component"
                )
                path = f"{component}.extraArgs.{flag}"
                yield document.problem(path, arguments[flag], reason, "remove it")
    if not is_worker and isinstance(image := document.at("cluster.etcd.image"), str) and image:
        reason = (
            "pins etcd's version, but Talos upgrades and rollbacks need the etcd version that "
            "comes with Talos"
        )
        fix = "remove it; to pull from another registry, use machine.registries.mirrors"
        yield document.problem("cluster.etcd.image", image, reason, fix)


def _boot_problems(document: Document) -> Iterator[Problem]:
    for disk in document.entries("machine.disks"):
        device = value_at(disk, "device")
        if not isinstance(device, str) or "$patch" in disk:
            continue
        if device.startswith(HETZNER_VOLUME):
            reason = "stops the boot of every node that does not have this volume attached"
            yield document.problem("machine.disks", device, reason, _USER_VOLUME, level=WARNING)
        else:
            reason = "stops the boot of a new server, which has no disk other than its system disk"
            yield document.problem("machine.disks", device, reason, _USER_VOLUME)
    for file in document.entries("machine.files"):
        path = value_at(file, "path")
        if isinstance(path, str) and file.get("op") == "create" and not _can_be_created(path):
            reason = "stops the boot, because Talos creates files only below /var"
            fix = "use a path below /var, or op: overwrite for a file that exists"
            yield document.problem("machine.files", path, reason, fix)


def _can_be_created(path: str) -> bool:
    return (
        path.lstrip("/").startswith("var/")
        or dirname(path) == "/etc/kubernetes/manifests"
        or path == "/etc/cri/conf.d/20-customization.part"
    )


def _volume_problems(
    document: Document, talos: Version | None, *, is_worker: bool
) -> Iterator[Problem]:
    name = document.at("name")
    if "$patch" in document.content:
        return
    if talos and talos.series < NEWER_TALOS:
        reason = (
            f"is a volume of Talos {NEWER_TALOS} and newer, so Talos {talos.series} rejects the "
            "config"
        )
        yield document.problem("VolumeConfig", name, reason, "remove it, or upgrade Talos first")
    elif name == "ETCD" and document.at("provisioning") and not is_worker:
        reason = (
            "moves etcd's data off EPHEMERAL, the partition that is wiped before a restore and "
            "when a control plane is removed"
        )
        yield document.problem("VolumeConfig", name, reason, "remove it")
