"""Translates documents of Talos 1.14 that conflict with Oxide's configs into the main document."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from oxide_components.facts.document_kinds import CONFLICTING_KINDS
from oxide_components.formats.paths import value_at

_DELETE: Final = {"$patch": "delete"}
_CONTROL_PLANE: Final = "node-role.kubernetes.io/control-plane"
_HOST_DNS: Final = "machine.features.hostDNS"
_DISCOVERY: Final = "cluster.discovery.enabled"
_LISTS: Final = ("KubeAdmissionControlConfig", "KubeAuthorizerConfig")
"""Kinds whose documents are entries of a list in the main document."""


def is_conflicting(document: Mapping[str, Any]) -> bool:
    kind = str(document.get("kind"))
    return kind in CONFLICTING_KINDS or (kind == "ResolverConfig" and "hostDNS" in document)


def translations(document: Mapping[str, Any]) -> Iterator[tuple[str, dict[str, Any] | None]]:
    """
    Yield each key of a conflicting document with a patch that has the same effect.

    The key is empty for the whole document. The patch is None if the main document has no such key.
    """
    kind = str(document["kind"])
    fields = {key: one for key, one in document.items() if key not in ("apiVersion", "kind")}
    if kind == "ResolverConfig":
        yield "hostDNS", _nested(_HOST_DNS, fields.pop("hostDNS"))
        if fields:
            yield "", {key: one for key, one in document.items() if key != "hostDNS"}
        return
    paths = CONFLICTING_KINDS[kind]
    if isinstance(paths, str):
        yield "", _nested(paths, _whole(kind, fields))
    elif "$patch" in fields or not paths:
        is_discovery = kind == "DiscoveryServiceConfig"
        yield "", _nested(_DISCOVERY, False) if is_discovery else None
    else:
        for key, value in fields.items():
            if key in paths:
                yield from ((key, one) for one in _of_key(paths[key], value))
            elif key != "name":
                yield str(key), None


def main_path(kind: str, key: str) -> str:
    """Return the path in the main document for a key that `translations` has a patch for."""
    paths = CONFLICTING_KINDS.get(kind, _HOST_DNS)
    # The deletion of a DiscoveryServiceConfig has no key.
    return paths if isinstance(paths, str) else paths.get(key, _DISCOVERY)


def combined(first: Any, second: Any) -> Any:
    """Return one patch with the effect of two. Unlike a merge into a config, it keeps deletions."""
    if isinstance(first, Mapping) and isinstance(second, Mapping):
        return {**first, **{key: combined(first.get(key), one) for key, one in second.items()}}
    return first + second if isinstance(first, list) and isinstance(second, list) else second


def _whole(kind: str, fields: dict[str, Any]) -> Any:
    if kind == "KubeTalosAPIAccessConfig":
        return {"enabled": False} if "$patch" in fields else {"enabled": True, **fields}
    if kind not in _LISTS:
        return fields
    exempt = value_at(fields, "configuration.exemptions.namespaces")
    if fields.get("name") == "PodSecurity" and isinstance(exempt, list):
        # Talos appends to a list that has kube-system, and a duplicate stops the API server.
        namespaces = [name for name in exempt if name != "kube-system"]
        exemptions = {**fields["configuration"]["exemptions"], "namespaces": namespaces}
        fields["configuration"] = {**fields["configuration"], "exemptions": exemptions}
    # A deletion selects its entry by the first key.
    return [{"name": fields.get("name"), **fields}]


def _of_key(path: str, value: Any) -> Iterator[dict[str, Any]]:
    if path.endswith(".disabled") and isinstance(value, bool):
        value = not value
    if path in ("machine.nodeLabels", "machine.nodeTaints") and isinstance(value, Mapping):
        # With a main document, Talos sets the label and the taint of control planes itself.
        if path == "machine.nodeTaints" and _CONTROL_PLANE in value:
            is_allowed = value[_CONTROL_PLANE] == _DELETE
            yield _nested("cluster.allowSchedulingOnControlPlanes", is_allowed)
        value = {key: one for key, one in value.items() if key != _CONTROL_PLANE}
    if value != {}:
        yield _nested(path, value)


def _nested(path: str, value: Any) -> dict[str, Any]:
    key, _, rest = path.partition(".")
    return {key: _nested(rest, value) if rest else value}
