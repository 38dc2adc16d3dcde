"""
Translates patches in Talos 1.14's new document kinds into patches of the main document.

The main document is the part of a machine config that has `machine` and `cluster`. Oxide generates
its configs in that format, and some of the new kinds conflict with it. Error messages offer the
translation as the fix.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from oxide_components.common.facts.document_kinds import CONFLICTING_KINDS
from oxide_components.common.facts.kubernetes_labels import CONTROL_PLANE
from oxide_components.common.formats.paths import value_at

_DELETE: Final = {"$patch": "delete"}
_HOST_DNS: Final = "machine.features.hostDNS"
_DISCOVERY: Final = "cluster.discovery.enabled"
_LISTS: Final = ("KubeAdmissionControlConfig", "KubeAuthorizerConfig")
"""The document kinds that translate into one item of a list under `cluster.apiServer`."""


def is_conflicting(document: Mapping[str, Any]) -> bool:
    kind = str(document.get("kind"))
    return kind in CONFLICTING_KINDS or (kind == "ResolverConfig" and "hostDNS" in document)


def translations(document: Mapping[str, Any]) -> Iterator[tuple[str, dict[str, Any] | None]]:
    """
    Translate a document whose kind conflicts with Oxide's machine configs into equivalent patches.

    Yield pairs of a key of `document` and the patch that has the same effect as that key. The key
    is "" if the patch replaces the whole document. The patch is None if there is no equivalent.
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
    """
    Return the path under `machine` or `cluster` that is equivalent to `key` in a document of
    `kind`.

    `key` must be one for which `translations` yields a patch.
    """
    paths = CONFLICTING_KINDS.get(kind, _HOST_DNS)
    # The key is "" if a patch deletes the DiscoveryServiceConfig, which disables discovery.
    return paths if isinstance(paths, str) else paths.get(key, _DISCOVERY)


def combined(first: Any, second: Any) -> Any:
    """
    Merge two patches into one that has the effect of applying `first` and then `second`.

    Unlike applying a patch to a config, this keeps `$patch: delete` directives in the result.
    """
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
        # Leave out kube-system. Talos appends these namespaces to a default list that already has
        # it, and the API server does not start if the list has a duplicate.
        namespaces = [name for name in exempt if name != "kube-system"]
        exemptions = {**fields["configuration"]["exemptions"], "namespaces": namespaces}
        fields["configuration"] = {**fields["configuration"], "exemptions": exemptions}
    # Put `name` first: Talos identifies the list item to delete by the first key in the patch.
    return [{"name": fields.get("name"), **fields}]


def _of_key(path: str, value: Any) -> Iterator[dict[str, Any]]:
    if path.endswith(".disabled") and isinstance(value, bool):
        value = not value
    if path in ("machine.nodeLabels", "machine.nodeTaints") and isinstance(value, Mapping):
        # In a config with `machine` and `cluster`, Talos sets the control plane label and taint
        # itself. So drop both, and translate the taint to allowSchedulingOnControlPlanes.
        if path == "machine.nodeTaints" and CONTROL_PLANE in value:
            is_allowed = value[CONTROL_PLANE] == _DELETE
            yield _nested("cluster.allowSchedulingOnControlPlanes", is_allowed)
        value = {key: one for key, one in value.items() if key != CONTROL_PLANE}
    if value != {}:
        yield _nested(path, value)


def _nested(path: str, value: Any) -> dict[str, Any]:
    key, _, rest = path.partition(".")
    return {key: _nested(rest, value) if rest else value}
