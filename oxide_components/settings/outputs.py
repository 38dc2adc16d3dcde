"""
Lets the settings that are marked `INPUT` be Pulumi Outputs.

A component's arguments are validated twice. The first pass runs in the constructor. It leaves a
`Pending` in each setting that has an Output, and skips the checks that need that setting. The
second pass runs once all Outputs have resolved, and no resource gets any of their values before it
has succeeded. A setting with an unknown Output is still pending after that. In an update, an Output
is unknown if its resource has failed, or if `--target` skips its creation.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from ipaddress import IPv4Network
from typing import Any, Final, cast

import pulumi

from oxide_components.clients.hetzner.api import NETWORK
from oxide_components.common.formats.wire_values import with_integers, with_sorted_keys
from oxide_components.errors import OxideError, listed, snake_case

from .schema.declaration import Unresolved
from .schema.invalid_values import (
    DeclaredNetwork,
    InvalidSettingError,
    Pending,
    Resolved,
    SettingsGroup,
)
from .schema.settings import Settings, WorkerPoolConfig

HINT_AFTER: Final = 30.0
"""Seconds after which a preview names the Outputs that it still waits for."""


def validated_later[P: SettingsGroup](
    early: P,
    given: Mapping[str, Any],
    read: Callable[[Mapping[str, Any], Mapping[str, Resolved]], P],
    title: str,
    argument_of: Callable[[str], str] = snake_case,
) -> pulumi.Output[P] | None:
    """
    Start the second pass, and return its result. Return None if no argument has an Output.

    Args:
        early: The result of the first pass over the arguments `given`.
        read: Validates the resolved arguments. It also gets `Reader.had_outputs`.
    """
    if not (pending_values := list(_pending(early))):
        return None
    outputs = {
        unresolved: _output(unresolved)
        for pending in pending_values
        for unresolved in pending.outputs
    }

    async def second_pass() -> P:
        if late_paths := await _late_paths(outputs, pending_values):
            # Pulumi cannot detect such a cycle.
            pulumi.log.warn(
                f"{title} still waits for the Output in {listed([*map(argument_of, late_paths)])}. "
                "An Output that depends on the same cluster, such as on one of its servers, never "
                "resolves. In that case, press Ctrl-C twice and remove the dependency"
            )
        known = {
            unresolved: await _literal(out)
            for unresolved, out in outputs.items()
            if await out.is_known()
        }
        secret = {unresolved for unresolved, out in outputs.items() if await out.is_secret()}
        empty = {unresolved for unresolved, value in known.items() if value is None}
        paths = {
            pending.path: Resolved(
                bool(secret & {*pending.outputs}),
                bool(empty & {*pending.outputs}),
                pending.given,
                await _declared_network(pending, outputs),
            )
            for pending in pending_values
        }
        try:
            return read(_replaced(given, known), paths)
        except OxideError as error:
            raise pulumi.RunError(str(error)) from None

    late: pulumi.Output[P] = pulumi.Output.from_input(second_pass())
    for pending in pending_values:
        own = [outputs[unresolved] for unresolved in pending.outputs]
        pending.value = _value_of(pending, own, early, late)
        pending.dependencies = [output.apply(lambda _: None) for output in (late, *own)]
    return late


def input_of[P: SettingsGroup, R](settings: P, read: Callable[[P], R]) -> pulumi.Output[R] | R:
    """
    Return `read(settings)`, as an Output if it reads a setting that has an Output.

    The result is secret or unknown only if a setting that it reads is. It has no dependencies:
    Pulumi would otherwise delete a server together with a resource that its config came from.
    Only a result that is unknown in an update has them, so that the engine does not apply it.
    """
    try:
        result = read(settings)
        pending = next(_pending(result), None)
        if pending is None:
            return result
    except InvalidSettingError as error:
        pending = cast(Pending, error.placeholder)
    if pending.value is None:
        raise InvalidSettingError(pending.path, pending)
    output: pulumi.Output[R] = pending.value.apply(
        lambda value: input_of(_replaced(settings, {pending: value}), read)
    )
    return output


def hetzner_labels(settings: Settings | WorkerPoolConfig) -> pulumi.Input[Mapping[str, str]]:
    return input_of(settings, lambda own: own.hetzner_labels)


def after_outputs(settings: SettingsGroup) -> list[pulumi.Input[pulumi.Resource]]:
    """Return a `depends_on` value that waits for the second pass and the Outputs' resources."""
    return [*pending.dependencies for pending in _pending(settings)]


def pending_paths(settings: SettingsGroup) -> list[str]:
    return [pending.path for pending in _pending(settings)]


def _output(argument: Unresolved) -> pulumi.Output[Any]:
    """
    Return an argument's Output, which is unknown if the engine has skipped one of its resources.

    Older versions of Pulumi mark only the ID of such a resource as unknown. Its other outputs are
    None, which the program may have formatted into a string.
    """
    output: pulumi.Output[Any] = pulumi.Output.from_input(argument.source)

    async def after_ids() -> pulumi.Output[Any]:
        # Components have no ID, and neither have the resources of other languages.
        ids = [vars(resource).get("id") for resource in await output.resources()]
        is_created = all([await id_.is_known() for id_ in ids if isinstance(id_, pulumi.Output)])
        return output if is_created else output.apply(lambda _: pulumi.UNKNOWN)

    return output if pulumi.runtime.is_dry_run() else pulumi.Output.from_input(after_ids())


async def _literal(output: pulumi.Output[Any]) -> Any:
    """Return the value of a known Output, as a program would have written it."""
    value = with_integers(await output.future())
    # Only the output of a resource can have passed through the engine.
    return with_sorted_keys(value) if await output.resources() else value


async def _declared_network(
    pending: Pending, outputs: Mapping[Unresolved, pulumi.Output[Any]]
) -> DeclaredNetwork | None:
    """Return the source of `network.id`, whose CIDR is known even before its creation."""
    if pending.path != "network.id":
        return None
    for resource in await outputs[pending.outputs[0]].resources():
        # The resources of other languages have neither outputs nor a type.
        ip_range = getattr(resource, "ip_range", None)
        if isinstance(ip_range, pulumi.Output) and resource.pulumi_resource_type == NETWORK:
            text = None if await ip_range.is_secret() else await ip_range.future()
            with suppress(ValueError):
                return DeclaredNetwork(resource.pulumi_resource_name, IPv4Network(text))
    return None


async def _late_paths(
    outputs: Mapping[Unresolved, pulumi.Output[Any]], settings: list[Pending]
) -> list[str]:
    """Wait for the Outputs, and return the settings that keep a preview waiting for too long."""
    tasks = {
        unresolved: asyncio.ensure_future(out.is_known()) for unresolved, out in outputs.items()
    }
    timeout = HINT_AFTER if pulumi.runtime.is_dry_run() else None
    _, waiting = await asyncio.wait(tasks.values(), timeout=timeout)
    late = {output for output, task in tasks.items() if task in waiting}
    return [setting.path for setting in settings if late.intersection(setting.outputs)]


def _value_of[P: SettingsGroup](
    pending: Pending, own: list[pulumi.Output[Any]], early: P, late: pulumi.Output[P]
) -> pulumi.Output[Any]:
    async def validated() -> Any:
        settings = await late.future()
        is_known = all([await output.is_known() for output in own])
        if not is_known and not pulumi.runtime.is_dry_run():
            # The result is unknown too, and depends on the missing resources.
            return pulumi.Output.all(*own)
        is_secret = any([await output.is_secret() for output in own])
        value = settings if is_known else pulumi.UNKNOWN
        return pulumi.Output.secret(value) if is_secret else value

    whole: pulumi.Output[P] = pulumi.Output.from_input(validated())
    return whole.apply(lambda settings: _at(pending, early, settings))


def _at(pending: Pending, early: Any, late: Any) -> Any:
    """Return the value that `late` has where `early` has `pending`."""
    if early is pending:
        return late
    pairs = zip(_children(early), _children(late), strict=True)
    return next(_at(pending, child, other) for child, other in pairs if pending in _pending(child))


def _children(value: Any) -> list[Any]:
    if isinstance(value, SettingsGroup):
        return list(vars(value).values())
    return list(value) if isinstance(value, tuple) else []


def _pending(value: Any) -> Iterator[Pending]:
    if isinstance(value, Pending):
        yield value
    for child in _children(value):
        yield from _pending(child)


def _replaced(value: Any, values: Mapping[Any, Any]) -> Any:
    """Return a copy of arguments or settings, with the placeholders in `values` replaced."""
    if isinstance(value, Unresolved | Pending):
        return values.get(value, value)
    if isinstance(value, SettingsGroup):
        return value.with_values(**_replaced(vars(value), values))
    if isinstance(value, dict):
        return {key: _replaced(child, values) for key, child in value.items()}
    if type(value) in (list, tuple):
        return type(value)(_replaced(child, values) for child in value)
    return value
