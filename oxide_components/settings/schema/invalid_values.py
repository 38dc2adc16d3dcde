"""
Lets validation continue without a setting that could not be parsed, or that is a Pulumi Output.

Accessing such a setting raises InvalidSettingError, which ends the current check. That is safe: a
parse error rejects the configuration, and all checks run again once the Outputs have resolved.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from ipaddress import IPv4Network
from typing import Any, Final, NamedTuple, Self

from .declaration import outputs_in


class Placeholder:
    """Takes the place of a value that cannot be read."""


INVALID: Final[Any] = Placeholder()
"""The placeholder for a value that could not be parsed. Its error is already reported."""


class Pending(Placeholder):
    """The placeholder for a setting whose argument has Outputs. See `settings.outputs`."""

    value: Any = None
    """An Output with the validated value. None if the value is unknown in this preview."""
    dependencies: Sequence[Any] = ()

    def __init__(self, path: str, given: Any) -> None:
        self.path = path
        self.given = given
        self.outputs = outputs_in(given)


class DeclaredNetwork(NamedTuple):
    """An `hcloud.Network` of the program."""

    name: str
    range: IPv4Network


class Resolved(NamedTuple):
    """How the Outputs of one setting have resolved."""

    is_secret: bool
    has_none: bool
    given: Any = None
    """The argument as the first pass saw it."""
    network: DeclaredNetwork | None = None
    """For `network.id`: the resource that the Output comes from."""


class InvalidSettingError(Exception):
    """A check accessed a setting that has a placeholder."""

    def __init__(self, name: str, placeholder: Placeholder = INVALID) -> None:
        super().__init__(name)
        self.placeholder = placeholder


class SettingsGroup:
    """
    The base class of the dataclasses that declare settings.

    Reading a field that has a placeholder raises InvalidSettingError.
    """

    def __getattribute__(self, name: str) -> Any:
        value = super().__getattribute__(name)
        if isinstance(value, Placeholder):
            raise InvalidSettingError(name, value)
        return value

    def given(self, name: str) -> Any:
        """
        Return a field without raising InvalidSettingError, so the result may be a placeholder.

        Use the result only to pass it on, or to test whether the field is set.
        """
        return vars(self)[name]

    def with_values(self, **changes: Any) -> Self:
        """
        Return a copy with some fields changed.

        Unlike `dataclasses.replace`, this also works if a field holds a placeholder.
        """
        return type(self)(**{**vars(self), **changes})


def known[T](value: Callable[[], T], otherwise: T = INVALID) -> T:
    """
    Call `value` and return its result. Return `otherwise` instead if the call reads a setting that
    has a placeholder.
    """
    try:
        return value()
    except InvalidSettingError:
        return otherwise


@contextmanager
def until_invalid() -> Iterator[None]:
    """Wrap or decorate a check, so that it ends without an error when it reads a placeholder."""
    with suppress(InvalidSettingError):
        yield
