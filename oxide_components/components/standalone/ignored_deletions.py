"""
Keeps the machine configs of standalone components as release 0.7 generated them.

Of the documents that Oxide translates, that release accepted only deletions, and ignored them. An
update of Oxide must not suddenly disable Pod Security or discovery.
"""

from collections.abc import Mapping, Sequence
from typing import Any, TypeVar, cast

import pulumi

from oxide_components.common.formats.translation import without_conflicting_deletions
from oxide_components.engine.component import computed

_Args = TypeVar("_Args", bound=Mapping[str, Any])


def without_ignored_deletions(args: _Args) -> _Args:
    patches = args.get("config_patches")
    if patches is None:
        return args
    if not (isinstance(patches, Sequence) and all(isinstance(patch, str) for patch in patches)):
        patches = pulumi.Output.from_input(patches)
    remainder = computed(lambda texts: without_conflicting_deletions(texts or []), patches)
    return cast("_Args", {**args, "config_patches": remainder})
