"""
Translates the documents of newer Talos that conflict with Oxide's configs into main documents.

The main document has `machine` and `cluster`. A translation has the effect that its document has on
a config that Talos 1.14 generates, so it can depend on the node's role and on the other patches.
Settings and the state keep the user's text, which messages refer to.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from oxide_components.common.facts.document_kinds import (
    ADMISSION,
    AUTHORIZERS,
    CONFLICTING_KINDS,
    DISCOVERY_KIND,
    OLD_FORM_KEYS,
)
from oxide_components.common.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from oxide_components.common.formats import go_yaml
from oxide_components.common.formats.paths import value_at

from .newer_documents import DELETION, document_texts, is_deletion, is_empty, merged
from .standard_images import without_standard_images

type _Document = Mapping[str, Any]

_HOST_DNS: Final = "machine.features.hostDNS"
_API_ACCESS: Final = "machine.features.kubernetesTalosAPIAccess"
_EXEMPTIONS: Final = "configuration.exemptions.namespaces"
_KIND: Final = re.compile("|".join((*CONFLICTING_KINDS, DISCOVERY_KIND, "ResolverConfig")))

_DEFAULT_AUTHORIZERS: Final = [{"name": "node", "type": "Node"}, {"name": "rbac", "type": "RBAC"}]
_DEFAULT_DISCOVERY: Final = {"name": "default", "endpoint": "https://discovery.talos.dev/"}


@dataclass(frozen=True, repr=False)
class Piece:
    """A patch for Talos: either the user's text, or the translation of one document or field."""

    text: str
    source: str = ""
    """The translated kind or field, such as `KubeletConfig.config`. Empty for unchanged text."""
    path: str = ""
    """The equivalent of `source` in the main document."""
    value: Any = None
    """The value of `source`."""

    @property
    def has_no_equivalent(self) -> bool:
        return bool(self.source) and not self.path

    def as_written(self, text: str) -> str:
        """Return a config path or a message with the name that the user wrote."""
        return text.replace(self.path, self.source) if self.path else text


def translate(patches: Sequence[str], *, is_worker: bool = False) -> list[Sequence[Piece]]:
    """Return the pieces of each of a node's patches."""
    if not any(map(_has_conflict, patches)):
        return [[Piece(patch)] for patch in patches]
    first, *others = patches
    if _has_conflict(first):
        return list(_translate(*patches, is_worker=is_worker))
    # The nodes of a pool differ only in the hostname in the first patch, which is Oxide's own. A
    # translation depends on no more than its main document, so they can share one.
    main = "".join(filter(_is_main, document_texts(first)))
    return [[Piece(first)], *_translate(main, *others, is_worker=is_worker)[1:]]


@lru_cache(maxsize=1024, typed=True)
def _translate(*patches: str, is_worker: bool) -> Sequence[Sequence[Piece]]:
    translator = _Translator(patches, is_worker=is_worker)
    return [translator.pieces(patch) for patch in patches]


def pieces_of(*patches: str, is_worker: bool = False) -> list[Piece]:
    return [*pieces for pieces in translate(patches, is_worker=is_worker)]


def translated_patches(patches: Sequence[str], *, is_worker: bool = False) -> list[str]:
    """Return a node's patches for Talos. Translating the result again changes nothing."""
    pieces = pieces_of(*patches, is_worker=is_worker)
    return [*without_standard_images(piece.text) for piece in pieces]


class _Translator:
    """Translates a node's patches in order, and tracks the values that a translation depends on."""

    def __init__(self, patches: Sequence[str], *, is_worker: bool) -> None:
        documents = _documents(*patches)
        self._is_worker = is_worker
        self._has_old_discovery = any(value_at(main, "cluster.discovery") for main in documents)
        self._kinds = [document["kind"] for document in filter(_is_conflicting, documents)]
        self._deletions_ahead = [
            document["kind"]
            for document in filter(_is_conflicting, documents)
            if is_deletion(document) and document["kind"] in OLD_FORM_KEYS
        ]
        """Such a deletion undoes the earlier documents of its kind, and leaves the old form."""
        self._entries: dict[str, list[_Document]] = {}
        self._plugins: dict[str, list[Any]] = {} if is_worker else {"PodSecurity": ["kube-system"]}
        """The exempt namespaces of each configured admission plugin."""
        self._has_host_dns = True
        self._has_exclusion_label = not is_worker
        self._has_custom_taint = False
        self._rewrites_node = "KubeNodeConfig" in self._deletions_ahead and not is_worker

    def pieces(self, patch: str) -> list[Piece]:
        texts = [patch]
        if _has_conflict(patch):
            texts = [text for text in document_texts(patch) if not is_empty(text)]
        pieces = []
        for text in texts:
            needs_translation = _has_conflict(text) and len(_documents(text)) == 1
            translation = self._document(text) if needs_translation else [Piece(text)]
            for piece in translation:
                pieces.append(piece)
                for document in _documents(piece.text):
                    self._track(document)
        return pieces

    def _track(self, main: _Document) -> None:
        if (host_dns := value_at(main, _HOST_DNS)) is not None:
            self._has_host_dns = not is_deletion(host_dns)
        labels = value_at(main, "machine.nodeLabels")
        if isinstance(labels, Mapping) and NOT_A_LOAD_BALANCER_TARGET in labels:
            self._has_exclusion_label = not is_deletion(labels[NOT_A_LOAD_BALANCER_TARGET])
        taints = value_at(main, "machine.nodeTaints")
        if isinstance(taints, Mapping) and (CONTROL_PLANE in taints or is_deletion(taints)):
            self._has_custom_taint = isinstance(taints.get(CONTROL_PLANE), str)
        if is_deletion(plugins := value_at(main, ADMISSION)):
            self._plugins.clear()
        for plugin in _as_list(plugins):
            name = str(value_at(plugin, "name"))
            if is_deletion(plugin):
                self._plugins.pop(name, None)
            else:
                self._plugins.setdefault(name, []).extend(_as_list(value_at(plugin, _EXEMPTIONS)))

    def _document(self, text: str) -> Iterator[Piece]:
        fields = deepcopy(_documents(text)[0])
        kind = fields.pop("kind")
        del fields["apiVersion"]
        if kind == "ResolverConfig":
            yield from _resolver(text, fields) if self._has_host_dns else [Piece(text)]
        elif kind == DISCOVERY_KIND and self._has_old_discovery:
            # Talos itself rejects a mix of both forms.
            yield Piece(text)
        elif kind in (DISCOVERY_KIND, "KubeAuthorizerConfig"):
            # These documents form one list, which takes the place of the last of them.
            entries = self._entries.setdefault(kind, [])
            yield from _untranslatable(text, kind, fields, "kubeconfig")
            entries.append(fields)
            if len(entries) == self._kinds.count(kind):
                yield from _discovery(entries) if kind == DISCOVERY_KIND else _authorizers(entries)
        elif kind == "KubeAdmissionControlConfig":
            yield from self._plugin(text, kind, fields)
        elif is_deletion(fields):
            yield from self._deletion(text, kind)
        elif kind not in self._deletions_ahead:
            yield from self._fields(text, kind, self._without_deleted_defaults(kind, fields))

    def _without_deleted_defaults(self, kind: str, fields: dict[str, Any]) -> dict[str, Any]:
        """A KubeNodeConfig that is deleted and written again has lost Talos' taint and label."""
        if kind == "KubeNodeConfig" and self._rewrites_node:
            self._rewrites_node = False
            for key, default in (("taints", CONTROL_PLANE), ("labels", NOT_A_LOAD_BALANCER_TARGET)):
                if isinstance(given := fields.get(key) or {}, dict):
                    fields[key] = {default: DELETION, **given}
        return fields

    def _plugin(self, text: str, kind: str, fields: dict[str, Any]) -> Iterator[Piece]:
        name = fields.get("name")
        if is_deletion(fields):
            if str(name) in self._plugins:
                # Talos finds the entry to delete by the first key.
                yield _piece(kind, ADMISSION, [{"name": name, **DELETION}])
        elif _has_deletion(fields):
            yield Piece(text, f"{kind}.configuration")
        else:
            # Talos appends namespaces, and the API server does not start with a duplicate.
            exempt = self._plugins.get(str(name), [])
            namespaces = _as_list(value_at(fields, _EXEMPTIONS))
            if "kube-system" in namespaces and "kube-system" in exempt:
                namespaces.remove("kube-system")
            yield _piece(kind, ADMISSION, [fields])

    def _deletion(self, text: str, kind: str) -> Iterator[Piece]:
        if kind in self._deletions_ahead:
            self._deletions_ahead.remove(kind)
        elif kind == "KubeTalosAPIAccessConfig":
            yield _piece(kind, _API_ACCESS, DELETION)
        elif kind in ("KubeAuditPolicyConfig", "KubeCredentialProviderConfig"):
            path = CONFLICTING_KINDS[kind]["configuration"]
            if not (self._is_worker and path.startswith("cluster.")):
                yield _piece(kind, path, DELETION)
        elif kind not in ("KubeFlannelCNIConfig", "KubeProxyConfig", "UnattendedInstallConfig"):
            yield Piece(text, kind, value=DELETION)

    def _fields(self, text: str, kind: str, fields: _Document) -> Iterator[Piece]:
        if not (paths := CONFLICTING_KINDS[kind]):
            yield Piece(text, kind)
            return
        if kind == "KubeTalosAPIAccessConfig":
            if self._is_worker:
                return
            yield _piece(kind, f"{_API_ACCESS}.enabled", True)
        for key, value in fields.items():
            source = f"{kind}.{key}"
            if source == "KubeAPIServerConfig.startupProbes" and value is False:
                continue
            if key not in paths or (key == "labels" and _deletes_role(value)):
                yield Piece(text, source)
            elif paths[key] and value not in (None, "", {}):
                yield from self._field(source, paths[key], value)

    def _field(self, source: str, path: str, value: Any) -> Iterator[Piece]:
        if path.endswith(".disabled"):
            yield Piece(_main_text(path, _negated(value)), source, path, value)
        elif path == "machine.nodeLabels" and isinstance(value, dict):
            yield from self._labels(source, path, dict(value))
        elif path == "machine.nodeTaints" and isinstance(value, dict):
            yield from self._taints(source, path, dict(value))
        else:
            if path.endswith(".credentialProviderConfig") and not _has_deletion(value):
                # Talos replaces the new field, but merges the old one.
                yield _piece(source, path, DELETION)
            yield _piece(source, path, value)

    def _labels(self, source: str, path: str, labels: dict[str, Any]) -> Iterator[Piece]:
        if not self._is_worker:
            # With a main document, Talos adds this label itself.
            labels.pop(CONTROL_PLANE, None)
        if is_deletion(labels.get(NOT_A_LOAD_BALANCER_TARGET)) and not self._has_exclusion_label:
            del labels[NOT_A_LOAD_BALANCER_TARGET]
        if labels:
            yield _piece(source, path, labels)

    def _taints(self, source: str, path: str, taints: dict[str, Any]) -> Iterator[Piece]:
        """With a main document, a switch decides whether Talos adds the control plane's taint."""
        taint = DELETION if is_deletion(taints) else taints.get(CONTROL_PLANE)
        is_default = taint in ("NoSchedule", ":NoSchedule") and not self._is_worker
        if taint is not None:
            yield _piece(source, "cluster.allowSchedulingOnControlPlanes", not is_default)
        if (is_default or is_deletion(taint)) and not self._has_custom_taint:
            taints.pop(CONTROL_PLANE, None)
        if taints:
            yield _piece(source, path, taints)


def _untranslatable(text: str, source: str, fields: Any, key: str) -> Iterator[Piece]:
    """Take out a key that the main document lacks."""
    if isinstance(fields, dict) and fields.pop(key, None):
        yield Piece(text, f"{source}.{key}")


def _resolver(text: str, fields: dict[str, Any]) -> Iterator[Piece]:
    if (host_dns := fields.pop("hostDNS")) is not None:
        yield from _untranslatable(text, "ResolverConfig.hostDNS", host_dns, "logLevel")
        yield _piece("ResolverConfig.hostDNS", _HOST_DNS, host_dns)
    if fields:
        yield Piece(_kind_text("ResolverConfig", fields))


def _discovery(documents: Sequence[_Document]) -> Iterator[Piece]:
    services = _merged_by_name([_DEFAULT_DISCOVERY, *documents])
    if not services:
        yield _piece(DISCOVERY_KIND, "cluster.discovery.enabled", False)
    elif len(services) > 1 or services[0].keys() != _DEFAULT_DISCOVERY.keys():
        # The old section has room for one endpoint. Without it, Talos 1.14 reads the documents.
        yield _piece(DISCOVERY_KIND, "cluster.discovery", DELETION)
        yield from (Piece(_kind_text(DISCOVERY_KIND, service)) for service in services)
    else:
        path = "cluster.discovery.registries.service.endpoint"
        yield _piece(f"{DISCOVERY_KIND}.endpoint", path, services[0]["endpoint"])


def _authorizers(documents: Sequence[_Document]) -> Iterator[Piece]:
    """Talos puts its default authorizers into the old list, unless it has others of their type."""
    kind = "KubeAuthorizerConfig"
    authorizers = _merged_by_name([*_DEFAULT_AUTHORIZERS, *documents])
    types = [authorizer.get("type") for authorizer in authorizers]
    if "Node" not in types or "RBAC" not in types:
        yield Piece(_main_text(AUTHORIZERS, authorizers), kind)
        return
    repeats_default = any(document.get("type") in ("Node", "RBAC") for document in documents)
    if authorizers[:2] == _DEFAULT_AUTHORIZERS and not repeats_default:
        del authorizers[:2]
    if authorizers:
        yield _piece(kind, AUTHORIZERS, authorizers)


def _merged_by_name(documents: Sequence[_Document]) -> list[_Document]:
    entries: dict[str, _Document] = {}
    for document in documents:
        name = str(document.get("name"))
        if is_deletion(document):
            entries.pop(name, None)
        else:
            entries[name] = merged(entries.get(name), document)
    return list(entries.values())


def _negated(value: Any) -> Any:
    """Negate what Talos reads as a boolean, and leave any other value for Talos to judge."""
    word = str(value).lower()
    if word in ("true", "yes", "y", "on"):
        return False
    return True if word in ("false", "no", "n", "off") else value


def _deletes_role(labels: Any) -> bool:
    if not isinstance(labels, Mapping):
        return False
    return is_deletion(labels) or is_deletion(labels.get(CONTROL_PLANE))


def _has_deletion(value: Any) -> bool:
    children = value.values() if isinstance(value, Mapping) else _as_list(value)
    return is_deletion(value) or any(map(_has_deletion, children))


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else []


def _piece(source: str, path: str, value: Any) -> Piece:
    return Piece(_main_text(path, value), source, path, value)


def _main_text(path: str, value: Any) -> str:
    for key in reversed(path.split(".")):
        value = {key: value}
    return go_yaml.dump_verbatim(value)


def _kind_text(kind: str, fields: _Document) -> str:
    return go_yaml.dump_verbatim({"apiVersion": "v1alpha1", "kind": kind, **fields})


@lru_cache(maxsize=512)
def _has_conflict(patch: str) -> bool:
    return bool(_KIND.search(patch)) and any(map(_is_conflicting, _documents(patch)))


def _is_main(text: str) -> bool:
    return not any(value_at(document, "kind") for document in _documents(text))


def _is_conflicting(document: Any) -> bool:
    if value_at(document, "apiVersion") != "v1alpha1":
        return False
    if document.get("kind") == "ResolverConfig":
        return "hostDNS" in document and not is_deletion(document)
    return document.get("kind") in (*CONFLICTING_KINDS, DISCOVERY_KIND)


def _documents(*patches: str) -> list[Any]:
    """The documents are cached, so copy one before you change it."""
    return [document for patch in patches for document in _parsed(patch) if document is not None]


@lru_cache(maxsize=2048)
def _parsed(patch: str) -> list[Any]:
    # Invalid YAML is passed on unchanged, and the checks of patches report it.
    with suppress(go_yaml.YAMLError):
        return go_yaml.load_verbatim(patch)
    return []
