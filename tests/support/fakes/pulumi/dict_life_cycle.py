"""Calls life cycles as the engine does, with properties as plain string-keyed mappings."""

from collections.abc import Callable, Mapping
from dataclasses import MISSING, fields
from functools import cache
from types import SimpleNamespace
from typing import Any, get_type_hints

from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.properties import dump, load
from oxide_components.engine.run import Run
from oxide_components.provider import resource_types

_RUN = [Run()]


def this_run() -> Run:
    """The run that `DictLifeCycle` gives to life cycles."""
    return _RUN[0]


def new_run() -> Run:
    """Start the next run, as a new process of the plugin does."""
    _RUN[0] = Run()
    return this_run()


class Outs(dict[str, Any]):
    """Properties in the state. A missing property reads as its default."""

    def __init__(self, kind: type[Any], values: Mapping[str, Any]) -> None:
        super().__init__(values)
        self._kind = kind

    def __missing__(self, key: str) -> Any:
        return dump(load(self._kind, self))[key]


def with_placeholders(kind: type[Any], values: Mapping[str, Any]) -> dict[str, Any]:
    """The given properties, plus placeholders for the required ones that the test does not set."""
    return {**_required(kind), **values}


@cache
def _required(kind: type[Any]) -> dict[str, Any]:
    hints = get_type_hints(kind)
    return {
        field.name: {int: 0, bool: False, str: ""}.get(hints[field.name], [])
        for field in fields(kind)
        if field.default is MISSING and field.default_factory is MISSING
    }


class DictLifeCycle:
    """Wraps one life cycle."""

    def __init__(self, life_cycle: LifeCycle[Any]) -> None:
        self._life_cycle = life_cycle

    def check(self, olds: Mapping[str, Any], news: Mapping[str, Any]) -> Any:
        before = self._typed(olds) if olds else None
        after = self._life_cycle.with_defaults(before, values := self._typed(news))
        failures = [
            SimpleNamespace(property="", reason=reason)
            for reason in self._life_cycle.check(before, after)
        ]
        # Shortcut for the common case: comparing two dumps takes a third of the time of
        # tests/model.
        inputs = Outs(self._life_cycle.kind, news) if after == values else self._outs(news, after)
        return SimpleNamespace(inputs=inputs, failures=failures)

    def diff(self, _id: str, olds: Mapping[str, Any], news: Mapping[str, Any]) -> Any:
        changes = self._life_cycle.diff(self._typed(olds), self._typed(news))
        return SimpleNamespace(changes=changes)

    def create(self, news: Mapping[str, Any]) -> Any:
        return self._apply("", news, self._life_cycle.create)

    def update(self, id_: str, olds: Mapping[str, Any], news: Mapping[str, Any]) -> Any:
        before = self._typed(olds)
        return self._apply(id_, news, lambda after: self._life_cycle.update(before, after))

    def previewed(self, olds: Mapping[str, Any], news: Mapping[str, Any]) -> dict[str, Any]:
        return self._outs(news, self._life_cycle.previewed(self._typed(olds), self._typed(news)))

    def read(self, id_: str, recorded: Mapping[str, Any]) -> Any:
        result = self._life_cycle.read(self._typed(recorded))
        return SimpleNamespace(id=id_, outs=self._outs(recorded, result))

    def call(self, values: Mapping[str, Any]) -> dict[str, Any]:
        return self._life_cycle.call(self._typed(values))

    def delete(self, _id: str, recorded: Mapping[str, Any]) -> None:
        self._life_cycle.delete(self._typed(recorded))

    def _typed(self, values: Mapping[str, Any]) -> Any:
        kind = self._life_cycle.kind
        return load(kind, {**with_placeholders(kind, values), "run": this_run()})

    def _outs(self, values: Mapping[str, Any], result: Any) -> Outs:
        """The resulting state, without the properties that were neither given nor changed."""
        before = dump(self._typed(values))
        after = dump(result)
        changes = {key: value for key, value in after.items() if value != before.get(key)}
        return Outs(self._life_cycle.kind, {**values, **changes})

    def _apply(self, id_: str, news: Mapping[str, Any], change: Callable[[Any], Any]) -> Any:
        try:
            result = change(self._typed(news))
        except UnfinishedError as error:
            error.id = id_ or error.recorded.id  # type: ignore[attr-defined]
            error.outs = self._outs(news, error.recorded)  # type: ignore[attr-defined]
            raise
        return SimpleNamespace(id=result.id, outs=self._outs(news, result))


LIFE_CYCLES = {
    kind: DictLifeCycle(life_cycle) for kind, life_cycle in resource_types.LIFE_CYCLES.items()
}
"""Life cycles by the type of their resources."""
