"""
What could not be read of a stack's settings: it raises where a check needs it, and that check says no more.

Its own problem is known and refuses the stack, so that a check which stays silent lets nothing through.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import wraps
from typing import Any, Final, ParamSpec, Self, TypeVar

from oxide_components.errors import Problem

_Asked = ParamSpec("_Asked")
_T = TypeVar("_T")

UNREAD: Final[Any] = object()
"""Stands where a value could not be read; its problem is known."""


class UnreadError(Exception):
    """A check needs a value that could not be read."""


class Part:
    """Settings that belong together."""

    def __getattribute__(self, name: str) -> Any:
        value = super().__getattribute__(name)
        if value is UNREAD:
            raise UnreadError(name)
        return value

    def given(self, name: str) -> Any:
        """A value to hand on, or to ask whether there is any, be it `UNREAD`. Nothing else may be done with it."""
        return vars(self)[name]

    def but(self, **changes: Any) -> Self:
        """The same settings with some others. `dataclasses.replace` would read them all."""
        return type(self)(**{**vars(self), **changes})


def known(value: Callable[[], _T], otherwise: _T = UNREAD) -> _T:
    """A value that is made of others; `otherwise` where one of them could not be read."""
    try:
        return value()
    except UnreadError:
        return otherwise


def check(found_by: Callable[_Asked, Iterator[Problem]]) -> Callable[_Asked, Iterator[Problem]]:
    """A check that ends where it needs a value that could not be read. Those that call it continue."""

    @wraps(found_by)
    def until_unread(*args: _Asked.args, **options: _Asked.kwargs) -> Iterator[Problem]:
        with suppress(UnreadError):
            yield from found_by(*args, **options)

    return until_unread
