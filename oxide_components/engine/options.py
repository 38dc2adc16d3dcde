"""Reads the resource options that a program gives to Oxide's components."""

from typing import Final

import pulumi

from oxide_components.common.private_names import require
from oxide_components.settings.policy import never_failing

from .component import title_of

_WITHOUT_EFFECT: Final = {
    "ignore_changes": "to keep a value, leave its argument unchanged",
    "replace_on_changes": "to replace a node, run `oxide replace`",
    "delete_before_replace": "remove it",
    "custom_timeouts": "set the timeouts in the arguments, such as those under `rollout`",
    "import_": "remove it",
}
"""The options that Pulumi accepts for a component and then ignores, each with the fix."""


@never_failing()
def warn_of_ignored_options(
    component: pulumi.ComponentResource, opts: pulumi.ResourceOptions | None
) -> None:
    for name, fix in _WITHOUT_EFFECT.items():
        value = getattr(opts, name, None)
        # A program in another language always has this object, with empty fields.
        if isinstance(value, pulumi.CustomTimeouts):
            value = any(vars(value).values())
        if value:
            reason = f"the resource option {name} has no effect on a component"
            pulumi.log.warn(f"{title_of(component)}: {reason}; {fix}", component)


def is_protected(resource: pulumi.Resource) -> bool:
    """Return whether a resource has the option `protect`, also from one of its parents."""
    require("pulumi", resource, "_protect")
    return bool(resource._protect)
