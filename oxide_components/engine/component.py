"""Helpers for components: child options, functions on Outputs, and errors without tracebacks."""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

import pulumi

from oxide_components.common.private_names import replace_output
from oxide_components.errors import OxideError
from oxide_components.settings.patches.secret_patches import talos_reason

from .wording import worded_for

_LONGEST = 400

_NO_PROVIDER = re.compile(r"failed: Invoke: |rpc error: code = (Unavailable|Canceled)")
"""Matches the engine's errors about a provider that did not start, or that has exited."""


def options_under(
    parent: pulumi.Resource, *, protect: bool = False, **options: Any
) -> pulumi.ResourceOptions:
    """Return options with this parent. An explicit `protect=False` would override the parent's."""
    return pulumi.ResourceOptions(parent=parent, protect=protect or None, **options)


def child_options(
    parent: pulumi.Resource, opts: pulumi.ResourceOptions | None, **options: Any
) -> pulumi.ResourceOptions:
    """
    Return the resource options for a child of the component `parent`.

    `opts` are the component's own options. Their `depends_on` is copied to the child, because
    Pulumi does not pass it down. So if a dependency of the component fails, as `ClusterIdentity`
    does when an immutable setting was changed, no child is created or updated.
    """
    own = options_under(parent, **options)
    inherited = pulumi.ResourceOptions(depends_on=opts.depends_on if opts else None)
    return pulumi.ResourceOptions.merge(inherited, own)


def title_of(component: pulumi.Resource) -> str:
    """Return a component's type and name, such as `Network main`."""
    return f"{component.pulumi_resource_type.rpartition(':')[2]} {component.pulumi_resource_name}"


def computed[R](function: Callable[..., R], *inputs: Any) -> pulumi.Output[R] | R:
    """
    Call `function` with the values of `inputs`, which can be plain values or Outputs.

    If any input is an Output, the result is an Output too. Otherwise it is a plain value, which the
    caller can use where Pulumi accepts no Output, such as in a resource name.
    """
    if any(isinstance(value, pulumi.Output) for value in inputs):
        return apply_all(function, *inputs)
    return function(*inputs)


def apply_all[R](function: Callable[..., pulumi.Output[R] | R], *inputs: Any) -> pulumi.Output[R]:
    """
    Call `function` with the resolved values of `inputs`, and return its result as an Output.

    Use this instead of `Output.all(...).apply(...)`. `Output.all` wraps every nested value in an
    Output, which took half of the program's run time.
    """

    def bound(known: Sequence[Any], left: Sequence[Any]) -> Any:
        index = next((index for index, value in enumerate(left) if _holds_output(value)), None)
        if index is None:
            return function(*known, *left)
        first = left[index]
        before = [*known, *left[:index]]
        after = left[index + 1 :]
        output = first if isinstance(first, pulumi.Output) else pulumi.Output.from_input(first)
        return output.apply(lambda value: bound([*before, value], after))

    result = bound([], inputs)
    return result if isinstance(result, pulumi.Output) else pulumi.Output.from_input(result)


def _holds_output(value: Any) -> bool:
    if isinstance(value, Mapping):
        return any(map(_holds_output, value.values()))
    if isinstance(value, list | tuple):
        return any(map(_holds_output, value))
    return isinstance(value, pulumi.Output)


def unknown_if_skipped(resource: pulumi.CustomResource, *outputs: str) -> None:
    """
    Make the named outputs of a resource unknown if the engine skips its creation, as with
    `--target`.

    Pulumi marks the ID of a skipped resource as unknown, but can resolve other outputs to None.
    """
    if pulumi.runtime.is_dry_run():
        return
    for name in outputs:
        output = resource.id.apply(partial(_first, getattr(resource, name)))
        replace_output(resource, name, output)


def none_if_skipped(value: Any) -> Any:
    """
    Return the value with None in place of each output of a resource that the engine has skipped.

    Use this for credentials and stack outputs. They must stay known, because the engine updates
    providers and stack outputs in every run, even with `--target`.
    """
    if isinstance(value, Mapping):
        return {key: none_if_skipped(entry) for key, entry in value.items()}
    if isinstance(value, list | tuple):
        return [none_if_skipped(entry) for entry in value]
    if not isinstance(value, pulumi.Output) or pulumi.runtime.is_dry_run():
        return value
    return none_if_unknown(value)


def none_if_unknown(output: pulumi.Output[Any]) -> pulumi.Output[Any]:
    """
    Replace an unknown value with None.

    A preview also treats an output that its resource has not set as unknown.
    """
    is_known: pulumi.Output[Any] = pulumi.Output.from_input(output.is_known())
    return is_known.apply(lambda known: output if known else None)


def without_skipped(
    addresses: Sequence[pulumi.Input[str]],
) -> pulumi.Output[list[str]] | list[str]:
    """Return the IP addresses of the resources that the engine has not skipped."""
    optional = none_if_skipped(addresses)
    return computed(lambda *known: [address for address in known if address], *optional)


def _first[R](value: R, _other: object) -> R:
    return value


def secret_after(
    resources: Sequence[pulumi.Resource], text: pulumi.Input[str]
) -> pulumi.Output[str]:
    """Return `text` as a secret Output that resolves after these resources have been created."""
    ids = [resource.id for resource in resources if isinstance(resource, pulumi.CustomResource)]
    return pulumi.Output.secret(pulumi.Output.all(text, *ids).apply(lambda values: values[0]))


def with_run_error[**P, R](
    function: Callable[P, R], component: pulumi.Resource | None = None
) -> Callable[P, R]:
    """
    Wrap an `apply` callback so that an OxideError from it becomes a `pulumi.RunError`, which Pulumi
    shows without a traceback. Pass the `component` if the error can name a setting.
    """

    def wrapper(*args: P.args, **kwargs: P.kwargs) -> R:
        try:
            return function(*args, **kwargs)
        except OxideError as error:
            text = worded_for(component, str(error)) if component else str(error)
            raise pulumi.RunError(text) from None

    return wrapper


def with_explanation[R](
    output: pulumi.Output[R], token: str, what: str, fix: str, patches: Sequence[str] = ()
) -> pulumi.Output[R]:
    """
    Wrap the Output of a provider function (an invoke) to give its failure a readable message.

    The message has the form `<what>: <provider's error>; <fix>`. `patches` are Talos config patches
    whose values are redacted from the provider's error. The patches are parsed only if the call
    fails.

    `token` is the function's type token. Errors that do not name it, such as those of the inputs,
    are raised unchanged.
    """

    def fail(error: Exception) -> R:
        if token not in str(error):
            raise error
        if _NO_PROVIDER.search(str(error)):
            raise pulumi.RunError(str(error)) from None
        reason = talos_reason(str(error), patches)
        if len(reason) > _LONGEST:
            reason = f"{reason[:_LONGEST]}..."
        raise pulumi.RunError(f"{what}: {reason}; {fix}") from None

    return output.recover(fail)
