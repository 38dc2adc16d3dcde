"""
Limits an update to the steps of a preview that has failed at a chart.

Pulumi plans deletions last, so such a preview has none. Which other steps it reaches differs from
run to run, so the plan that the user confirms and the update's limits must come from the same run.
"""

from collections.abc import Iterable, Sequence

from oxide_components.commands.plan.preview import Preview
from oxide_components.commands.state.deployment import TYPE_PREFIX, Resource
from oxide_components.common.facts.naming import KUBERNETES_OBJECTS
from oxide_components.engine.command_line import matches_urn


def excluded_patterns(preview: Preview, resources: Iterable[Resource]) -> list[str]:
    """
    Return the values of `--exclude` for the applications, and for what the preview has omitted.

    A pattern for a whole type keeps the command short, and also matches a renamed resource. It is
    not used where it would exclude a part of the cluster that the preview has reached.
    """
    cluster_types = {_type_pattern(urn) for urn in preview.urns if TYPE_PREFIX in urn}
    objects = (urn for urn in preview.urns if matches_urn([KUBERNETES_OBJECTS], urn))
    patterns = set(map(_type_pattern, objects)) - cluster_types
    for resource in resources:
        urn = resource["urn"]
        # `delete` marks the old object of an unfinished replacement.
        if urn not in preview.urns or resource.get("delete"):
            pattern = _type_pattern(urn)
            patterns.add(urn if pattern in cluster_types else pattern)
    return sorted(patterns)


def partial_plan(preview: Preview, excludes: Sequence[str]) -> str:
    """Describe the changes that an update with these exclusions makes."""
    changes = [
        f"  {step.op} {step.kind} {_name(urn)}"
        for urn, step in preview.steps.items()
        if step.op not in ("same", "read") and not matches_urn(excludes, urn)
    ]
    messages = [f"  {_name(urn)}: {text}" if urn else f"  {text}" for urn, text in preview.messages]
    lines = [
        "The preview stops at the program's charts, which need the Kubernetes API. A first update "
        "repairs the cluster with these changes:",
        *(changes or ["  none"]),
        *messages,
        "A second update, with its own preview, then applies all other changes.",
    ]
    return "\n".join(lines)


def _type_pattern(urn: str) -> str:
    return f"{urn.removesuffix(_name(urn))}**"


def _name(urn: str) -> str:
    return urn.split("::", 3)[-1]
