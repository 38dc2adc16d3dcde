"""The request and response types of the handlers."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from lab.hetzner.actions import ActionFailed
from lab.hetzner.bodies import Body
from lab.hetzner.errors import not_found
from lab.hetzner.paging import Query, filtered, ordered, page_of
from lab.hetzner.project import Project
from lab.hetzner.store import Record, Store

BY_NAME = ("id", "name", "created")
"""The sort keys that most lists support."""


class Reply(NamedTuple):
    """The status and JSON body of a response."""

    status: int
    body: Mapping[str, Any] | None = None


@dataclass
class Call:
    """One request to the API."""

    project: Project
    params: Mapping[str, Any]
    query: Query
    fields: dict[str, Any] = field(default_factory=dict)
    failure: ActionFailed | None = None
    """The injected error, if any, of the first action that the request starts."""

    @property
    def store(self) -> Store:
        """The project's objects."""
        return self.project.store

    def body(self) -> Body:
        """The request's JSON object."""
        return Body(self.fields)

    def target(self, kind: str) -> Record:
        """The object that the path names.

        Raises:
            ApiError: not_found.
        """
        return self.store.find(kind, self.params["id"])

    def begin(self, command: str, *subjects: tuple[str, int], **options: Any) -> Record:
        """Start an action; see ActionBoard.begin."""
        return self.begin_several(command, *subjects, **options)[0]

    def begin_several(
        self, command: str, *subjects: tuple[str, int], **options: Any
    ) -> list[Record]:
        """Start an action and its follow-up action; see ActionBoard.begin."""
        failure = self.failure
        self.failure = None
        return self.project.board.begin(command, subjects, failure=failure, **options)

    def started(self, *actions: Record, several: bool = False, **more: Any) -> Reply:
        """The response to a request that started actions."""
        views = [self.project.board.view(action) for action in actions]
        return Reply(201, {"actions": views, **more} if several else {"action": views[0], **more})

    def listing(
        self,
        key: str,
        records: Sequence[Record],
        view: Callable[[Record], Mapping[str, Any]],
        *,
        sort: Sequence[str] = BY_NAME,
        exact: Sequence[str] = (),
    ) -> Reply:
        """The response to a list request: filtered, sorted and paginated."""
        kept = ordered(filtered(records, self.query, exact), self.query, sort)
        page, meta = page_of(kept, self.query)
        return Reply(200, {key: [view(record) for record in page], "meta": meta})

    def rename(self, kind: str, record: Record, body: Body, name: str | None) -> None:
        """Give the object the name and the labels of an update request."""
        labels = body.labels()
        body.check()
        self.store.require_free_name(kind, name, except_id=record["id"])
        if name is not None:
            record["name"] = name
        if labels is not None:
            record["labels"] = labels

    def named(self, kind: str, reference: str) -> Record:
        """The object with this name or id.

        Raises:
            ApiError: not_found.
        """
        record = self.store.named(kind, reference)
        if record is None:
            raise not_found(kind, reference)
        return record


Handler = Callable[[Call], Reply]


class Route(NamedTuple):
    """An endpoint. Handlers do not await, so each request is one transaction."""

    method: str
    path: str
    """The path after /v1, with `{id:int}` as the placeholder for an ID."""
    handler: Handler
