"""Runs asynchronous actions and keeps their API records."""

import asyncio
import copy
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from datetime import UTC, datetime
from typing import Any

from lab.hetzner.store import Record, Store

Subject = tuple[str, int]
"""Kind and id of an object that an action is about."""

KEPT_ACTIONS = 2000
"""Number of finished actions that are kept in the state."""

_FAIL_ON_RESTART = {
    "stop_server",
    "shutdown_server",
    "reboot_server",
    "reset_server",
    "delete_load_balancer",
}


class ActionFailed(Exception):
    """An action's work failed."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message


def now() -> str:
    """The time as the API writes it."""
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


class ActionBoard:
    """
    Starts actions, runs their work on the event loop and keeps their records.

    Args:
        store: holds the records.
        seconds: the duration of a server creation. An action's `share` scales it.
        changed: called after each background change to save the state.
    """

    def __init__(self, store: Store, seconds: float, changed: Callable[[], None]) -> None:
        self._store = store
        self._seconds = seconds
        self._changed = changed
        self._lock_counts: Counter[Subject] = Counter()
        self._clock: dict[int, tuple[float, float]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def on(self, store: Store) -> ActionBoard:
        """This board, bound to a different view of the store."""
        board = copy.copy(self)
        board._store = store
        return board

    def is_locked(self, kind: str, key: int) -> bool:
        """Whether an unfinished action locks the object."""
        return self._lock_counts[kind, key] > 0

    def begin(
        self,
        command: str,
        subjects: Sequence[Subject],
        *,
        share: float = 0.0,
        work: Callable[[], Awaitable[object]] | None = None,
        late: bool = False,
        then: Callable[[], object] | None = None,
        locks: Iterable[Subject] = (),
        transition: tuple[Record, str] | None = None,
        next_command: str = "",
        failure: ActionFailed | None = None,
    ) -> list[Record]:
        """
        Start an action.

        Args:
            command: the action's name in the API.
            subjects: the objects that it affects.
            share: its duration relative to a server creation.
            work: the function to run. Default: none.
            late: run the work after the duration has passed instead of during it.
            then: called just before the action succeeds.
            locks: objects that are locked until the action finishes.
            transition: an object and the status that it shows until the action finishes.
            next_command: name of a second action, which finishes at the same time with the same
                result.
            failure: fail with this error instead of running the work.

        Returns:
            The records of the action and the second action. They are already finished if there is
                nothing to wait for.
        """
        commands = [command, *([next_command] if next_command else [])]
        records = [self._new(name, subjects) for name in commands]
        record = records[0]
        seconds = share * self._seconds
        if work is None and seconds == 0:
            self._end(records, failure, then)
            return records
        locked_objects = list(locks)
        self._lock_counts.update(locked_objects)
        if transition:
            transition[0]["transition"] = transition[1]
        self._clock[record["id"]] = (time.monotonic(), seconds)

        async def run() -> None:
            error = failure
            try:
                started = time.monotonic()
                if late:
                    await asyncio.sleep(seconds)
                if work is not None and error is None:
                    await work()
                await asyncio.sleep(max(0.0, seconds - (time.monotonic() - started)))
            except ActionFailed as problem:
                error = problem
            except Exception as problem:
                print(f"hetzner: {command} failed: {problem!r}", file=sys.stderr)
                error = ActionFailed("server_error", "the action could not be carried out")
            self._lock_counts.subtract(locked_objects)
            if transition:
                transition[0]["transition"] = None
            self._clock.pop(record["id"], None)
            self._end(records, error, then)
            self._changed()

        task = asyncio.create_task(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return records

    def _new(self, command: str, subjects: Sequence[Subject]) -> Record:
        return self._store.add(
            "action",
            {
                "command": command,
                "status": "running",
                "progress": 0,
                "started": now(),
                "finished": None,
                "resources": [{"id": key, "type": kind} for kind, key in subjects],
                "error": None,
            },
        )

    def _end(
        self,
        records: Sequence[Record],
        error: ActionFailed | None,
        then: Callable[[], object] | None,
    ) -> None:
        if error is None and then is not None:
            then()
        for record in records:
            record["finished"] = now()
            record["status"] = "error" if error else "success"
            record["progress"] = 100
            record["error"] = {"code": error.code, "message": error.message} if error else None
        self._prune()

    def _prune(self) -> None:
        finished = [a["id"] for a in self._store.all("action") if a["status"] != "running"]
        if len(finished) > KEPT_ACTIONS + 500:
            for key in finished[:-KEPT_ACTIONS]:
                self._store.remove("action", key)

    def view(self, record: Record) -> dict[str, Any]:
        """The action as the API shows it."""
        began, seconds = self._clock.get(record["id"], (0.0, 0.0))
        if record["status"] == "running" and seconds:
            percent = min(95, int(100 * (time.monotonic() - began) / seconds))
            return {**record, "progress": percent}
        return dict(record)

    def settle_interrupted(self) -> None:
        """
        Finish the actions that were running when the state was saved.

        Most of them succeed, because the stored objects are reapplied at startup. An interrupted
        power cycle fails, and so does the deletion of a load balancer, which still exists.
        """
        for record in self._store.where("action", status="running"):
            lost = record["command"] in _FAIL_ON_RESTART
            failure = ActionFailed("action_failed", "interrupted by a restart") if lost else None
            self._end([record], failure, None)

    async def stop(self) -> None:
        """Cancel the running actions. Their records stay unfinished."""
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
