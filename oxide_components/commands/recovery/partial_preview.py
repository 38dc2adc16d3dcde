"""
Limits an update to the steps of a preview that has failed at a chart.

Pulumi plans deletions last, so such a preview has none. Which other steps it reaches differs from
run to run, so the plan that the user confirms and the update's limits must come from the same run.

`--target` would not do: Pulumi then tests a replacement of every server that depends on a target.
"""

from collections.abc import Sequence
from functools import cache

from oxide_components.cluster.state.preview import Preview
from oxide_components.cluster.state.resource_types import TYPE_PREFIX
from oxide_components.cluster.state.state import State
from oxide_components.common.facts.naming import KUBERNETES_OBJECTS
from oxide_components.common.formats.urns import is_in_oxide, name_of, type_of
from oxide_components.engine.command_line import matches_urn


def excluded_patterns(preview: Preview, state: State) -> list[str]:
    """
    Return the values of `--exclude` for everything but the previewed changes of the clusters.

    The patterns are as wide as possible, because an unreached resource can have a new URN by now.
    """
    needed = _needed_urns(preview)

    @cache
    def spares_cluster(pattern: str) -> bool:
        return not any(matches_urn([pattern], urn) for urn in needed)

    unreached = {resource.urn for resource in state.resources}.difference(preview.urns)
    postponed = {urn for urn in preview.steps if not is_in_oxide(urn)} - needed
    replaced = {resource.urn for resource in state.resources if resource.is_replaced}
    patterns = set(filter(spares_cluster, [KUBERNETES_OBJECTS]))
    for urn in unreached | postponed | replaced:
        of_type = f"**{type_of(urn)}::**"
        renamed = f"{urn.removesuffix(name_of(urn))}**"
        moved = f"**{type_of(urn)}::{name_of(urn)}"
        if spares_cluster(of_type):
            patterns.add(of_type)
        else:
            patterns.update(list(filter(spares_cluster, [renamed, moved])) or [urn])
    return sorted(patterns)


def _needed_urns(preview: Preview) -> set[str]:
    """Return Oxide's own resources, which check the cluster, and the changes that they need."""
    own = {urn for urn in preview.urns if type_of(urn).startswith(TYPE_PREFIX)}
    upstream = set(filter(is_in_oxide, preview.steps))
    for urn, step in reversed(list(preview.steps.items())):
        if urn in upstream:
            upstream.update(step.dependencies)
    changed = {urn for urn, step in preview.steps.items() if step.op != "same"}
    return own | (upstream & changed)


def partial_plan(preview: Preview, excludes: Sequence[str]) -> str:
    """Describe the changes that an update with these exclusions makes."""
    changes = [
        f"  {step.op} {step.kind} {name_of(urn)}"
        for urn, step in preview.steps.items()
        if step.op not in ("same", "read") and not matches_urn(excludes, urn)
    ]
    messages = [
        f"  {name_of(urn)}: {text}" if urn else f"  {text}" for urn, text in preview.messages
    ]
    lines = [
        "The preview stops at the program's charts or lookups, which need the Kubernetes API. "
        "A first update repairs the cluster with these changes:",
        *(changes or ["  none"]),
        *messages,
        "A second update, with its own preview, then applies all other changes. If you have just "
        "added, renamed or moved resources, revert that first: Oxide cannot exclude every new URN, "
        "so the first update may create or replace them.",
    ]
    return "\n".join(lines)
