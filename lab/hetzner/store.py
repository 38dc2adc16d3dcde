"""Stores all objects in memory, and serializes them as JSON to survive a restart."""

import copy
import json
from collections.abc import Iterator
from typing import Any

from lab.hetzner.errors import not_found, not_unique

Record = dict[str, Any]
"""One object as stored: plain JSON values, references as ids, nothing derived."""

FIRST_IDS = {
    # The lab requires this range: the low 16 bits of a server's ID form its machine's address.
    "server": 1001,
    # The ranges are far apart, so an ID of the wrong kind never matches by accident.
    "network": 4_000_001,
    "firewall": 1_000_001,
    "placement_group": 200_001,
    "primary_ip": 30_000_001,
    "floating_ip": 600_001,
    "load_balancer": 2_000_001,
    "volume": 10_000_001,
    "ssh_key": 20_000_001,
    "certificate": 800_001,
    "image": 100_000_001,
    "action": 500_000_001,
}


class Store:
    """
    The objects by kind and ID. IDs are never reused.

    All methods are synchronous and run on the event loop, so a read and a write are atomic unless
    the caller awaits between them. Several projects share a store; `of` returns one project's view.
    """

    def __init__(self) -> None:
        self._objects: dict[str, dict[int, Record]] = {kind: {} for kind in FIRST_IDS}
        self._next = dict(FIRST_IDS)
        self.counters: dict[str, int] = {}
        """The next position in each IP address pool."""
        self._owners: dict[tuple[str, int], str] = {}
        """The project of each object that does not belong to the first project."""
        self._project: str | None = None

    def of(self, project: str | None) -> Store:
        """A read-write view of one project's objects. None gives a view of all projects."""
        view = copy.copy(self)
        view._project = project
        return view

    def project_of(self, kind: str, key: int) -> Store:
        """The view of the project that owns this object."""
        return self.of(self._owners.get((kind, key), ""))

    def _is_visible(self, kind: str, record: Record) -> bool:
        return (
            self._project is None
            or (kind == "image" and record["type"] == "system")
            or self._owners.get((kind, record["id"]), "") == self._project
        )

    def add(self, kind: str, record: Record) -> Record:
        """Store a new object under a new ID."""
        record = {"id": self._next[kind], **record}
        self._next[kind] += 1
        self._objects[kind][record["id"]] = record
        if self._project:
            self._owners[kind, record["id"]] = self._project
        return record

    def get(self, kind: str, key: int) -> Record | None:
        """The object, or None."""
        record = self._objects[kind].get(key)
        return record if record is not None and self._is_visible(kind, record) else None

    def find(self, kind: str, key: int) -> Record:
        """The object.

        Raises:
            ApiError: not_found.
        """
        record = self.get(kind, key)
        if record is None:
            raise not_found(kind, key)
        return record

    def all(self, kind: str) -> list[Record]:
        """All objects of the kind, oldest first."""
        return [record for record in self._objects[kind].values() if self._is_visible(kind, record)]

    def where(self, kind: str, **values: Any) -> Iterator[Record]:
        """The objects whose fields have exactly these values."""
        for record in self.all(kind):
            if all(record.get(name) == value for name, value in values.items()):
                yield record

    def named(self, kind: str, reference: str) -> Record | None:
        """The object with this name, else the one with this id."""
        by_name = next(self.where(kind, name=reference), None)
        if by_name is None and reference.isdecimal():
            return self.get(kind, int(reference))
        return by_name

    def remove(self, kind: str, key: int) -> None:
        """Forget the object."""
        self._objects[kind].pop(key, None)
        self._owners.pop((kind, key), None)

    def require_free_name(self, kind: str, name: str | None, except_id: int = 0) -> None:
        """Raise `uniqueness_error` if an object other than `except_id` has the name."""
        for record in self.all(kind):
            if name is not None and record["name"] == name and record["id"] != except_id:
                raise not_unique(kind, "name")

    def counts(self) -> dict[str, int]:
        """How many objects of each kind there are."""
        return {kind: len(records) for kind, records in self._objects.items()}

    def dump(self) -> str:
        """The project as JSON. It holds user data, which is secret."""
        objects = {kind: list(records.values()) for kind, records in self._objects.items()}
        owners = [[kind, key, project] for (kind, key), project in self._owners.items()]
        head = {"version": 1, "next": self._next, "counters": self.counters, "owners": owners}
        return json.dumps({**head, **objects})

    def load(self, text: str) -> None:
        """
        Load the output of `dump`.

        Raises:
            ValueError: the text is not a valid state.
        """
        try:
            state = json.loads(text)
            saved = state["next"]
            # Update in place, because other views of the store share these dictionaries.
            self._next.update(
                {kind: int(saved.get(kind, first)) for kind, first in FIRST_IDS.items()}
            )
            self.counters.update({name: int(n) for name, n in state["counters"].items()})
            self._objects.update(
                {kind: {r["id"]: r for r in state.get(kind, [])} for kind in FIRST_IDS}
            )
            self._owners.update(
                {(kind, key): project for kind, key, project in state.get("owners", [])}
            )
        except (KeyError, TypeError, AttributeError) as error:
            raise ValueError(f"not a state of the Hetzner emulator: {error}") from None
