"""Tells a `Deletion` whether a transformation has set `retain_on_delete` on its Hetzner object."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pulumi

from .transformations import run_last


@contextmanager
def retention() -> Iterator[tuple[pulumi.Output[bool], pulumi.ResourceTransformation]]:
    """
    Yield an output, and a transformation for one resource that the `with` block declares.

    The output resolves to that resource's final `retain_on_delete`. It is deferred because a
    `Deletion` is declared before its object.
    """
    found = [False]

    def note(args: pulumi.ResourceTransformationArgs) -> None:
        found[0] = bool(args.opts.retain_on_delete)

    def note_last(args: pulumi.ResourceTransformationArgs) -> None:
        run_last(args.resource, note)

    is_retained: pulumi.Output[bool]
    resolve: Callable[[pulumi.Output[bool]], None]
    is_retained, resolve = pulumi.deferred_output()
    try:
        yield is_retained, note_last
    finally:
        resolve(pulumi.Output.from_input(found[0]))
