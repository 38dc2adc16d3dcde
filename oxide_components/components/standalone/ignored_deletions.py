"""
Keeps the machine configs of standalone components as release 0.7 generated them.

Of the documents that Oxide translates, that release accepted only deletions, and ignored them. An
update of Oxide must not suddenly disable Pod Security or discovery.
"""

from collections.abc import Mapping, Sequence
from typing import Any, TypeVar, cast

import pulumi

from oxide_components.common.formats.translation import (
    StandalonePatch,
    without_conflicting_deletions,
)
from oxide_components.engine.component import computed

_Args = TypeVar("_Args", bound=Mapping[str, Any])


def without_ignored_deletions(args: _Args) -> _Args:
    patches = args.get("config_patches")
    if patches is None:
        return args
    if not (isinstance(patches, Sequence) and all(isinstance(patch, str) for patch in patches)):
        patches = pulumi.Output.from_input(patches)
    remainder = computed(_standalone_patches, patches)
    return cast("_Args", {**args, "config_patches": remainder})


def _standalone_patches(patches: Sequence[str] | None) -> list[str]:
    remainder = without_conflicting_deletions(patches or [])
    # A subclass marks a secret, and comes from validated settings.
    return [StandalonePatch(patch) if type(patch) is str else patch for patch in remainder]
