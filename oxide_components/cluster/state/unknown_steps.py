"""
Finds the steps of a preview that do not say what the update will do.

Pulumi does not render a chart or manifest whose inputs or provider are unknown. The preview then
has a `delete` step for each of its objects.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from oxide_components.clients.pulumi_errors import is_incomplete_preview, is_unknown_provider

_Entry = Mapping[str, Any]

_RELEASE: Final = "kubernetes:helm.sh/v3:Release"

_RENDERED_BY_PROVIDER: Final = (
    "kubernetes:helm.sh/v4:Chart",
    "kubernetes:kustomize/v2:Directory",
    "kubernetes:yaml/v2:ConfigFile",
    "kubernetes:yaml/v2:ConfigGroup",
)
"""These warn of unknown inputs. Their predecessors render in the program, and do not."""


def unknown_steps(entries: Sequence[_Entry], diagnostics: Sequence[_Entry]) -> dict[str, str]:
    """Map the URN of each such step to its chart, manifest or release, such as `Chart shop`."""
    staying = {entry["urn"]: entry["newState"] for entry in entries if "newState" in entry}
    parents = {state.get("parent") for state in staying.values()}
    empty = {
        urn: state["type"]
        for urn, state in staying.items()
        if state["type"].startswith("kubernetes:") and not state.get("custom")
        if urn not in parents
    }
    old_states = {entry["urn"]: entry.get("oldState", {}) for entry in entries}
    unchanged = {entry["urn"] for entry in entries if entry["op"] == "same"}

    unknown = {}
    for urn in old_states.keys() - staying.keys():
        owner = urn
        while owner and owner not in staying:
            owner = old_states.get(owner, {}).get("parent", "")
        if owner not in empty:
            continue
        # The preview masks the kubeconfig, so any changed provider may be unknown.
        has_known_provider = old_states[urn].get("provider", "").rpartition("::")[0] in unchanged
        if not (has_known_provider and _has_known_inputs(owner, empty[owner], diagnostics)):
            unknown[urn] = f"{empty[owner].rpartition(':')[2]} {_name(owner)}"
    for entry in diagnostics:
        urn = entry.get("urn", "")
        if staying.get(urn, {}).get("type") == _RELEASE and is_unknown_provider(entry["message"]):
            unknown[urn] = f"Helm release {_name(urn)}"
    return unknown


def _has_known_inputs(urn: str, kind: str, diagnostics: Sequence[_Entry]) -> bool:
    # The warning of a manifest has no URN, but names it.
    return kind in _RENDERED_BY_PROVIDER and not any(
        entry.get("urn") == urn or f"{kind}:{_name(urn)} " in entry["message"]
        for entry in diagnostics
        if is_incomplete_preview(entry["message"])
    )


def _name(urn: str) -> str:
    return urn.split("::", 3)[3]
