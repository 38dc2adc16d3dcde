"""
Checks for missing objects in a destroy that does not start with a `DestroyGuard`.

The state has no guard after a failed first update or a partial destroy, and in a stack of
joining pools. Such a destroy stops at the first of Oxide's resources instead.
"""

import threading
from contextlib import suppress

from oxide_components.clients.hetzner import api
from oxide_components.cluster.state.stack_objects import StackState, read_stack_state
from oxide_components.engine.command_line import engine_command
from oxide_components.engine.properties import Properties
from oxide_components.errors import OxideError

from .missing_objects import missing_objects
from .obstacles import DestroyGuardProps


class UnguardedDestroy:
    """Checks once, and gives all deletions of the run the same result."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._problems: list[str] | None = None

    def check(self, props: Properties) -> None:
        with self._lock:
            if self._problems is None:
                self._problems = _problems(props)
        if self._problems:
            raise OxideError(f"{self._problems[0]}, then run the same command again")


def _problems(props: Properties) -> list[str]:
    if engine_command().operation == "destroy" and not isinstance(props, DestroyGuardProps):
        # If Hetzner is unreachable, the deletions that need it report that.
        with suppress(OxideError):
            client = api.client(props.run.account, api.LOOKUP_TIMEOUT)
            state = read_stack_state(props.urn)
            return missing_objects(client, state, _own_deletions(state, props.urn))
    return []


def _own_deletions(state: StackState, urn: str | None) -> list[str]:
    """Return the URNs that the provider of `urn`, which is this process, will delete."""
    deleted = filter(state.calls_provider, state.resources)
    providers = {resource.urn: resource.provider for resource in deleted}
    return [other for other, provider in providers.items() if provider == providers.get(urn or "")]


check_deletion = UnguardedDestroy().check
"""The plugin calls this before each deletion. Its process serves one run."""
