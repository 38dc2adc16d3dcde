"""
What Pulumi records as dependencies: only what has to be deleted in order.

After a refused deletion, the engine follows every path through them, and each dense part of the graph multiplies the paths of those behind
it. So data is handed on as `fact`, and what has to wait for a resource names the last one of a chain.
"""

from collections.abc import Callable, Coroutine, Generator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

import pulumi

from oxide_components.private_names import UnsupportedVersionError

_T = TypeVar("_T")


def fact(value: _T) -> _T:
    """
    The same value without the resources that it comes from: what uses it waits for it, and does not depend on them.

    With `--continue-on-error`, a run continues without the values of what has failed. Those keep their resources, because the engine leaves out
    what depends on them, and would make all else without the values.
    """
    found: Any = value
    if isinstance(value, Mapping):
        found = {key: fact(entry) for key, entry in value.items()}
    elif isinstance(value, list | tuple):
        found = [fact(entry) for entry in value]
    elif isinstance(value, pulumi.Output):

        async def failed() -> set[pulumi.Resource]:
            is_missing = not pulumi.runtime.is_dry_run() and not await value.is_known()
            return await value.resources() if is_missing else set()

        try:
            # No public function creates an output with fewer dependencies than its source.
            found = pulumi.Output(
                _Awaited(failed),
                _Awaited(partial(value.future, with_unknowns=True)),
                _Awaited(value.is_known),
                _Awaited(value.is_secret),
            )
        except TypeError as error:
            raise UnsupportedVersionError("pulumi", "the constructor of Output") from error
    return found  # type: ignore[no-any-return]


def waits_for(resources: Sequence[pulumi.Resource]) -> list[pulumi.Input[pulumi.Resource]]:
    """The value of `depends_on` for what is to wait for resources, and may be deleted without regard to them."""
    finished = pulumi.Output.all(*map(_any_output, resources))
    nothing: pulumi.Output[Any] = finished.apply(lambda _: None)
    return [fact(nothing)]


def _any_output(resource: pulumi.Resource) -> pulumi.Output[Any]:
    """An output that is missing where the resource has failed, as its URN and its id are not. The URN of one without any other."""
    others = (
        one
        for name, one in vars(resource).items()
        if isinstance(one, pulumi.Output) and name not in ("urn", "id")
    )
    return next(others, resource.urn)


@dataclass(frozen=True)
class _Awaited:
    """What a function gives. Unlike a coroutine, nobody has to await it, as where another part has failed."""

    function: Callable[[], Coroutine[Any, Any, Any]]

    def __await__(self) -> Generator[Any, None, Any]:
        return self.function().__await__()
