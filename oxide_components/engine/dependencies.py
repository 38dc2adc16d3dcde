"""
Limits the resource dependencies in the state to those that Pulumi needs to order deletions.

After a failed deletion, the engine walks every path in the dependency graph, which takes
exponential time in a dense graph. To keep the graph sparse, Oxide passes values between resources
through `without_dependencies`. A resource that must wait for a chain of resources depends only on
the last resource of the chain.
"""

from collections.abc import Callable, Coroutine, Generator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

import pulumi

from oxide_components.common.private_names import UnsupportedVersionError


def without_dependencies[T](value: T) -> T:
    """
    Return the value with its Pulumi dependencies removed. A resource that uses the result as an
    input still waits for it to resolve.

    If the resource that produces the value has failed, the dependencies are kept. With
    `--continue-on-error`, the engine then skips the resources that use the value, instead of
    creating them without it.
    """
    detached: Any = value
    if isinstance(value, Mapping):
        detached = {key: without_dependencies(entry) for key, entry in value.items()}
    elif isinstance(value, list | tuple):
        detached = [without_dependencies(entry) for entry in value]
    elif isinstance(value, pulumi.Output):

        async def failed() -> set[pulumi.Resource]:
            is_missing = not pulumi.runtime.is_dry_run() and not await value.is_known()
            return await value.resources() if is_missing else set()

        try:
            # No public function creates an output with fewer dependencies than its source.
            detached = pulumi.Output(
                _Awaited(failed),
                _Awaited(partial(value.future, with_unknowns=True)),
                _Awaited(value.is_known),
                _Awaited(value.is_secret),
            )
        except TypeError as error:
            raise UnsupportedVersionError("pulumi", "the constructor of Output") from error
    return detached  # type: ignore[no-any-return]


def waits_for(resources: Sequence[pulumi.Resource]) -> list[pulumi.Input[pulumi.Resource]]:
    """
    Return a `depends_on` value that makes a resource wait for `resources`, but records no
    dependency in the state.
    """
    finished = pulumi.Output.all(*map(_any_output, resources))
    nothing: pulumi.Output[Any] = finished.apply(lambda _: None)
    return [without_dependencies(nothing)]


def _any_output(resource: pulumi.Resource) -> pulumi.Output[Any]:
    """
    Return an output that becomes unknown if the resource fails.

    That is true of every output except the URN and the ID. If a component has no outputs, return
    its URN.
    """
    others = (
        value
        for name, value in vars(resource).items()
        if isinstance(value, pulumi.Output) and name not in ("urn", "id")
    )
    output = next(others, None)
    if output is not None:
        return output
    # Each input of a custom resource is also an output.
    if isinstance(resource, pulumi.CustomResource):
        raise UnsupportedVersionError("pulumi", "the storage of a resource's outputs")
    return resource.urn


@dataclass(frozen=True)
class _Awaited:
    """
    An awaitable that calls `function` only when it is awaited. Unlike a coroutine, it causes no
    warning if it is never awaited.
    """

    function: Callable[[], Coroutine[Any, Any, Any]]

    def __await__(self) -> Generator[Any, None, Any]:
        return self.function().__await__()
