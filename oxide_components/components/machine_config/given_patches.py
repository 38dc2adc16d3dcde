"""Lists of config patches in which one entry can be an Output with several patches."""

from collections.abc import Sequence

import pulumi

type GivenPatches = pulumi.Input[str] | pulumi.Output[Sequence[str]]
"""One patch, or an Output with any number of them."""


def patch_entries(patches: pulumi.Input[Sequence[str]]) -> list[GivenPatches]:
    """Return the entries of a list of patches. An Output with the whole list is one entry."""
    return list(patches) if isinstance(patches, Sequence) else [pulumi.Output.from_input(patches)]


def patch_texts(resolved: Sequence[str | Sequence[str]]) -> list[str]:
    """Return the patches in resolved entries."""
    texts = []
    for entry in resolved:
        if isinstance(entry, str):
            texts.append(entry)
        else:
            texts.extend(entry)
    return texts
