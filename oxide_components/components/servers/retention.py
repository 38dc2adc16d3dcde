"""Tells a `Deletion` whether a transformation has set `retain_on_delete` on its Hetzner object."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pulumi

from oxide_components.common.private_names import UnsupportedVersionError

from .transformations import run_last


@contextmanager
def retention() -> Iterator[tuple[pulumi.Output[bool], pulumi.ResourceTransformation]]:
    """
    Yield an output, and a transformation for one resource that the `with` block declares.

    The output resolves to that resource's final `retain_on_delete`. It is deferred because a
    `Deletion` is declared before its object.
    """
    noted: list[bool] = []
    errors: list[Exception] = []

    def note(args: pulumi.ResourceTransformationArgs) -> None:
        noted.append(bool(args.opts.retain_on_delete))

    def note_last(args: pulumi.ResourceTransformationArgs) -> None:
        run_last(args.resource, note)

    async def outcome() -> bool:
        # Fail, so that the `Deletion` does not record a guess.
        if errors:
            raise errors[0]
        return any(noted)

    is_retained: pulumi.Output[bool]
    resolve: Callable[[pulumi.Output[bool]], None]
    is_retained, resolve = pulumi.deferred_output()
    try:
        yield is_retained, note_last
        _require_noted(noted)
    except Exception as error:
        errors.append(error)
        raise
    finally:
        resolve(pulumi.Output.from_input(outcome()))


def _require_noted(noted: list[bool]) -> None:
    if not noted:
        raise UnsupportedVersionError("pulumi", "the way in which it reads _transformations")
