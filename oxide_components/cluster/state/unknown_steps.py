"""
Finds the steps of a preview that do not say what the update will do.

Pulumi does not render a chart or manifest whose inputs or provider are unknown. The preview then
has a `delete` step for each of its objects.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from oxide_components.clients.pulumi_errors import is_incomplete_preview, is_unknown_provider
from oxide_components.common.formats.urns import name_of

from .records import HelmReleaseRecord
from .resource import RecordedResource

type _Diagnostic = Mapping[str, Any]

_RENDERED_BY_PROVIDER: Final = (
    "kubernetes:helm.sh/v4:Chart",
    "kubernetes:kustomize/v2:Directory",
    "kubernetes:yaml/v2:ConfigFile",
    "kubernetes:yaml/v2:ConfigGroup",
)
"""These warn of unknown inputs. Their predecessors render in the program, and do not."""


def unknown_steps(
    olds: Mapping[str, RecordedResource],
    news: Mapping[str, RecordedResource],
    unchanged: Collection[str],
    diagnostics: Sequence[_Diagnostic],
) -> dict[str, str]:
    """Map the URN of each such step to its chart, manifest or release, such as `Chart shop`."""
    parents = {resource.parent for resource in news.values()}
    empty = {
        urn: resource
        for urn, resource in news.items()
        if resource.type.startswith("kubernetes:") and not resource.is_custom
        if urn not in parents
    }
    unknown = {}
    for urn in olds.keys() - news.keys():
        owner = urn
        while owner in olds and owner not in news:
            owner = olds[owner].parent
        if owner not in empty:
            continue
        kind = empty[owner].type
        # The preview masks the kubeconfig, so any changed provider may be unknown.
        has_known_provider = olds[urn].provider_urn in unchanged
        if not (has_known_provider and _has_known_inputs(owner, kind, diagnostics)):
            unknown[urn] = f"{kind.rpartition(':')[2]} {name_of(owner)}"
    for entry in diagnostics:
        urn = entry.get("urn", "")
        is_release = urn in news and news[urn].type == HelmReleaseRecord.type_token
        if is_release and is_unknown_provider(entry["message"]):
            unknown[urn] = f"Helm release {name_of(urn)}"
    return unknown


def _has_known_inputs(urn: str, kind: str, diagnostics: Sequence[_Diagnostic]) -> bool:
    # The warning of a manifest has no URN, but names it.
    return kind in _RENDERED_BY_PROVIDER and not any(
        entry.get("urn") == urn or f"{kind}:{name_of(urn)} " in entry["message"]
        for entry in diagnostics
        if is_incomplete_preview(entry["message"])
    )
