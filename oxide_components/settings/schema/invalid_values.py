"""
Lets validation continue after a setting could not be parsed.

Accessing such a setting raises InvalidSettingError, which ends the current check. That is safe,
because the parse error is already reported and rejects the configuration.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import wraps
from typing import Any, Final, ParamSpec, Self, TypeVar

from oxide_components.errors import Problem

_Asked = ParamSpec("_Asked")
_T = TypeVar("_T")

INVALID: Final[Any] = object()
"""The placeholder for a value that could not be parsed. Its error is already reported."""


class InvalidSettingError(Exception):
    """A check accessed a setting that could not be parsed."""


class Part:
    """
    The base class of the dataclasses that declare settings.

    Reading a field whose value could not be parsed raises InvalidSettingError.
    """

    def __getattribute__(self, name: str) -> Any:
        value = super().__getattribute__(name)
        if value is INVALID:
            raise InvalidSettingError(name)
        return value

    def given(self, name: str) -> Any:
        """
        Return a field without raising InvalidSettingError, so the result may be `INVALID`.

        Use the result only to pass it on, or to test whether the field is set.
        """
        return vars(self)[name]

    def but(self, **changes: Any) -> Self:
        """
        Return a copy with some fields changed.

        Unlike `dataclasses.replace`, this also works if a field holds the placeholder `INVALID`.
        """
        return type(self)(**{**vars(self), **changes})


def known(value: Callable[[], _T], otherwise: _T = INVALID) -> _T:
    """
    Call `value` and return its result. Return `otherwise` instead if the call reads a setting that
    could not be parsed.
    """
    try:
        return value()
    except InvalidSettingError:
        return otherwise


def check(found_by: Callable[_Asked, Iterator[Problem]]) -> Callable[_Asked, Iterator[Problem]]:
    """
    Decorate a validation check, so that it stops without an error when it reads a setting that
    could not be parsed.
    """

    @wraps(found_by)
    def until_invalid(*args: _Asked.args, **options: _Asked.kwargs) -> Iterator[Problem]:
        with suppress(InvalidSettingError):
            yield from found_by(*args, **options)

    return until_invalid
