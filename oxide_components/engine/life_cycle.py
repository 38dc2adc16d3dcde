"""Defines the base class of the lifecycle (CRUD) handlers of Oxide's custom resources."""

from collections.abc import Iterable, Mapping
from typing import Any, ClassVar, Final, get_args, get_origin

from oxide_components.errors import OxideError

from .properties import Properties

INTERRUPTED: Final = "interrupted"
"""The output that tells an `UnfinishedError` after Ctrl-C from a failure, for `oxide diagnose`."""


class UnfinishedError(OxideError):
    """
    A create or update failed after it had started to change something.

    `recorded` holds the properties that the engine saves in the state. The engine also marks the
    resource as failed, so the next run updates it even if its inputs are unchanged. Without that
    mark, a user who reverts the faulty setting would get no diff, and the half-changed node would
    stay broken.
    """

    def __init__(self, reason: str, recorded: Properties) -> None:
        super().__init__(reason)
        self.recorded = recorded


class LifeCycle[P: Properties]:
    """
    The base class of a resource's CRUD handler. `P` is the class of its properties.

    `Servicer` calls the methods concurrently, in threads. By default, `delete` does nothing and
    `read` returns the recorded state, so that destroy and refresh work with an unreachable cluster.
    """

    shares_credentials: ClassVar[bool] = False
    """
    Whether to omit the cluster's credentials from this resource's state. See `shared_credentials`.
    """

    logs_own_diff: ClassVar[bool] = False
    """
    Whether `diff` logs its own description of a change. If so, Pulumi's list of changed properties
    is hidden, so that the description and the progress messages stay on the screen.
    """

    reads_inputs: ClassVar[bool] = False
    """
    Whether `read`, which handles a refresh, receives the resource's inputs from the last run. By
    default it receives the outputs of the last create or update.
    """

    secret_outputs: ClassVar[tuple[str, ...]] = ()
    """
    The names of the outputs that the plugin itself marks as secret. That keeps them secret even
    when a refresh adds them to an older state that did not have them.
    """

    kind: ClassVar[type[Any]]
    """The class of the properties, taken from the type argument `P`."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        for base in getattr(cls, "__orig_bases__", ()):
            if get_origin(base) is LifeCycle:
                (cls.kind,) = get_args(base)

    def with_defaults(self, _olds: P | None, news: P) -> P:
        """
        Return the new inputs with defaults filled in, before they are validated. `_olds` holds the
        previous inputs, or None for a new resource.
        """
        return news

    def check(self, _olds: P | None, _news: P) -> Iterable[str]:
        """Validate the inputs, and return one error message for each problem."""
        return ()

    def diff(self, _olds: P, _news: P) -> bool:
        """Return whether the resource needs an update. Oxide's resources are never replaced."""
        return False

    def create(self, props: P) -> P:
        """Create the resource, and return the properties to save in the state."""
        return props

    def update(self, _olds: P, news: P) -> P:
        """Update the resource, and return the properties to save. The default calls `create`."""
        return self.create(news)

    def previewed(self, _olds: P, news: P) -> P:
        """
        Return the properties that an update is expected to produce. Called instead of `update` in a
        preview.
        """
        return news

    def call(self, _props: P) -> dict[str, Any]:
        """
        Handle a provider function call (an invoke) whose token is this resource's type token, and
        return its result. Nothing is saved in the state.
        """
        return {}

    def delete(self, _props: P) -> None:
        """
        Delete the resource. By default this does nothing, so that `pulumi destroy` works even if
        the cluster is unreachable.
        """

    def read(self, props: P) -> P:
        """Return the properties to save after a refresh."""
        return props


type LifeCycles = Mapping[str, LifeCycle[Any]]
"""The handler of each resource type, by Pulumi type token."""
