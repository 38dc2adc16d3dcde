"""Declares and validates the entries of `rollout.waitFor`."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Annotated

from oxide_components.common.formats import json_path
from oxide_components.errors import WARNING, Problem

from . import kinds
from .declaration import Between, Format, key_of
from .invalid_values import SettingsGroup

_RESOURCE = Format(
    lambda text: text.lower() if re.fullmatch(r"\w[\w.-]*", text, re.ASCII) else None,
    "is not a resource type",
    "write one like statefulsets or volumes.longhorn.io, and select objects with name or selector",
)
_NAME = Format(
    lambda text: text if re.fullmatch(r"[\w.:-]+", text, re.ASCII) else None,
    "is not the name of an object",
    "write one name, or use selector for several objects",
)
_JSON_PATH = Format(
    json_path.normalised,
    "is not a supported JSONPath expression",
    """write one like '{.status.phase}' or '{.status.conditions[?(@.type=="Ready")].status}'""",
)


@dataclass(frozen=True, kw_only=True)
class WaitCondition(SettingsGroup):
    """A condition that Kubernetes objects must meet before a node is drained."""

    resource: Annotated[str, _RESOURCE] = ""
    """Required. Resource type as kubectl accepts it, such as `volumes.longhorn.io`."""
    namespace: kinds.Name = ""
    """Namespace of the objects. Default: all namespaces."""
    name: Annotated[str, _NAME] = ""
    """Name of one object. Default: all objects."""
    selector: str = ""
    """Label selector, such as `app=db`. Default: all objects."""
    json_path: Annotated[str, _JSON_PATH] = ""
    """Required. JSONPath of the field to compare with `value`, such as `.status.phase`."""
    value: kinds.AnyText = ""
    """Required. The value that the field at `jsonPath` must have in every selected object."""
    other_values: tuple[kinds.AnyText, ...] = ()
    """Values of the field at `jsonPath` that are accepted in addition to `value`."""
    stable_for: Annotated[int, Between(0, 86400), kinds.DURATION] = 30
    """
    Seconds for which the condition must hold without interruption. This matters because an object
    can still report its old status for a while after a node has rebooted.
    """
    timeout: kinds.Seconds = 3600
    """Seconds to wait for the condition before each node is drained, in addition to `stableFor`."""


def condition_problems(
    conditions: Sequence[WaitCondition], max_unavailable: int
) -> Iterator[Problem]:
    """Yield errors for incomplete conditions, and a warning if `maxUnavailable` is above 1."""
    examples = {"resource": "statefulsets", "json_path": ".status.readyReplicas", "value": "3"}
    for index, condition in enumerate(conditions):
        path = f"rollout.waitFor[{index}]"
        for name, example in examples.items():
            if not condition.given(name):
                fix = f"set it, for example to {example}"
                yield Problem(f"{path}.{key_of(name)}", "null", "is missing", fix)
        if str(condition.given("json_path")).startswith("{.items["):
            reason = "starts with .items, but Oxide applies it to each object and not to the list"
            yield Problem(f"{path}.jsonPath", condition.json_path, reason, "remove .items[...]")
    if conditions and max_unavailable > 1:
        reason = (
            "lets several workers go down at the same time, because each finds rollout.waitFor "
            "met before the others are drained"
        )
        fix = "use 1, unless your storage tolerates that"
        yield Problem("rollout.maxUnavailable", str(max_unavailable), reason, fix, level=WARNING)
