"""Helpers for components: child options, functions on Outputs, and errors without tracebacks."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, ParamSpec, TypeVar

import pulumi

from oxide_components.errors import OxideError
from oxide_components.formats.secret_patches import talos_reason

_LONGEST = 400

_P = ParamSpec("_P")
_R = TypeVar("_R")


def child_options(
    parent: pulumi.Resource, opts: pulumi.ResourceOptions | None, **options: Any
) -> pulumi.ResourceOptions:
    """
    Return the options for a child of the component `parent`, which was created with `opts`.

    The child inherits `depends_on`, which Pulumi does not pass down. A failed check of
    `ClusterIdentity` therefore stops all children.
    """
    own = pulumi.ResourceOptions(parent=parent, **options)
    inherited = pulumi.ResourceOptions(depends_on=opts.depends_on if opts else None)
    return pulumi.ResourceOptions.merge(inherited, own)


def computed(function: Callable[..., _R], *inputs: Any) -> "pulumi.Output[_R] | _R":
    """
    Call `function` on Pulumi inputs. Return an Output only if an input is an Output.

    A plain result can be used in resource names.
    """
    if any(isinstance(one, pulumi.Output) for one in inputs):
        return apply_all(function, *inputs)
    return function(*inputs)


def apply_all(
    function: "Callable[..., pulumi.Output[_R] | _R]", *inputs: Any
) -> "pulumi.Output[_R]":
    """
    Return an Output of `function`, called with the inputs once they have resolved.

    This replaces `Output.all`, which wraps every nested value in an Output and took half of the
    program's run time.
    """

    def bound(known: Sequence[Any], left: Sequence[Any]) -> Any:
        index = next((index for index, one in enumerate(left) if _holds_output(one)), None)
        if index is None:
            return function(*known, *left)
        first, before, after = left[index], [*known, *left[:index]], left[index + 1 :]
        output = first if isinstance(first, pulumi.Output) else pulumi.Output.from_input(first)
        return output.apply(lambda value: bound([*before, value], after))

    found = bound([], inputs)
    return found if isinstance(found, pulumi.Output) else pulumi.Output.from_input(found)


def _holds_output(value: Any) -> bool:
    if isinstance(value, Mapping):
        return any(map(_holds_output, value.values()))
    if isinstance(value, list | tuple):
        return any(map(_holds_output, value))
    return isinstance(value, pulumi.Output)


def unknown_if_skipped(resource: pulumi.CustomResource, *outputs: str) -> None:
    """
    Make these outputs of a resource unknown if the engine skips its creation, as with `--target`.

    Pulumi makes only the ID of such a resource unknown. Its other outputs are None.
    """
    if pulumi.runtime.is_dry_run():
        return
    for name in outputs:
        vars(resource)[name] = resource.id.apply(partial(_first, getattr(resource, name)))


def without_skipped(
    addresses: Sequence[pulumi.Input[str]],
) -> "pulumi.Output[list[str]] | list[str]":
    """
    Return the IP addresses, leaving out those of resources that the engine skipped (`--target`).

    Otherwise the credentials that contain these addresses would become unknown. The engine updates
    providers and stack outputs in every run, so they need known values.
    """
    return computed(lambda *known: [one for one in known if one], *addresses)


def _first(value: _R, _other: object) -> _R:
    return value


def secret_after(
    resources: Sequence[pulumi.Resource], text: pulumi.Input[str]
) -> pulumi.Output[str]:
    """Return `text` as a secret Output that resolves after these resources have been created."""
    ids = [resource.id for resource in resources if isinstance(resource, pulumi.CustomResource)]
    return pulumi.Output.secret(pulumi.Output.all(text, *ids).apply(lambda values: values[0]))


def with_run_error(function: Callable[_P, _R]) -> Callable[_P, _R]:
    """Wrap an `apply` callback so that its OxideError is shown without a traceback."""

    def wrapper(*args: _P.args, **kwargs: _P.kwargs) -> _R:
        try:
            return function(*args, **kwargs)
        except OxideError as error:
            raise pulumi.RunError(str(error)) from None

    return wrapper


def with_explanation(
    output: "pulumi.Output[_R]", what: str, fix: str, patches: Sequence[str] = ()
) -> "pulumi.Output[_R]":
    """
    Wrap the Output of a provider function so that a failure reads `what: reason; fix`.

    The values in `patches` are redacted from the reason. They are parsed only after a failure.
    """

    def fail(error: Exception) -> _R:
        reason = talos_reason(str(error), patches)
        if len(reason) > _LONGEST:
            reason = f"{reason[:_LONGEST]}..."
        raise pulumi.RunError(f"{what}: {reason}; {fix}") from None

    return output.recover(fail)
