"""Defines the base class of the lifecycle (CRUD) handlers of Oxide's custom resources."""

from collections.abc import Iterable
from typing import Any, ClassVar, Generic, TypeVar, get_args, get_origin

from oxide_components.errors import OxideError

from .properties import Properties

P = TypeVar("P", bound=Properties)


class UnfinishedError(OxideError):
    """
    A create or update failed after it had started to change something.

    The engine saves `recorded` in the state and updates the resource in the next run, even if its
    inputs are unchanged. Otherwise a reverted setting would show no diff, and the node would stay
    broken.
    """

    def __init__(self, reason: str, recorded: Properties) -> None:
        super().__init__(reason)
        self.recorded = recorded


class LifeCycle(Generic[P]):
    """
    The base class of a resource's CRUD handler. `P` is the class of its properties.

    `Servicer` calls the methods concurrently, in threads. By default, `delete` does nothing and
    `read` returns the recorded state, so that destroy and refresh work with an unreachable cluster.
    """

    shares_credentials: ClassVar[bool] = False
    """
    Whether to omit the cluster's credentials from this resource's state. See `shared_credentials`.
    """

    tells_changes: ClassVar[bool] = False
    """
    Whether `diff` logs its own description of a change. Pulumi's list of changed properties is then
    hidden, because it would push the description and the progress off the screen.
    """

    reads_inputs: ClassVar[bool] = False
    """
    Whether `read` (a refresh) gets the inputs of the last run instead of the outputs of the last
    create or update.
    """

    secret_outputs: ClassVar[tuple[str, ...]] = ()
    """The outputs to mark as secret, even when refreshing an older state that lacks them."""

    kind: ClassVar[type[Any]]
    """The class of the properties, taken from the type argument `P`."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        for base in getattr(cls, "__orig_bases__", ()):
            if get_origin(base) is LifeCycle:
                (cls.kind,) = get_args(base)

    def filled(self, _olds: P | None, news: P) -> P:
        """Return the inputs with defaults filled in. `_olds` is None for a new resource."""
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
        """Return the properties that a preview assumes as the result of an update."""
        return news

    def call(self, _props: P) -> dict[str, Any]:
        """Handle an invoke of the resource's type token. Nothing is saved in the state."""
        return {}

    def delete(self, _props: P) -> None:
        """
        Delete the resource. The default does nothing, so a destroy needs no reachable cluster.
        """

    def read(self, props: P) -> P:
        """Return the properties to save after a refresh."""
        return props
