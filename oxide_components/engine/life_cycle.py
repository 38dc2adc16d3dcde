"""What lives behind a resource of Oxide's own: how it is checked, compared, made, changed, read and deleted."""

from collections.abc import Iterable
from typing import Any, ClassVar, Generic, TypeVar, get_args, get_origin

from oxide_components.errors import OxideError

from .properties import Properties

P = TypeVar("P", bound=Properties)


class UnfinishedError(OxideError):
    """
    A change that was begun and not finished.

    The engine records these properties, marks the resource as unfinished and updates it in the next run, also with
    unchanged inputs. Otherwise a setting that is reverted would show no difference, and the node would stay broken.
    """

    def __init__(self, reason: str, recorded: Properties) -> None:
        super().__init__(reason)
        self.recorded = recorded


class LifeCycle(Generic[P]):
    """
    Base of all of them; `P` are the properties of the resource. `servicer` calls the methods for the engine.

    `delete` does nothing and `read` returns what is recorded, so that destroy and refresh work with a dead cluster.
    The methods run in threads, many at a time.
    """

    shares_credentials: ClassVar[bool] = False
    """Whether its resources are so many that the state holds the cluster's credentials elsewhere: see `shared_credentials`."""

    tells_changes: ClassVar[bool] = False
    """Whether `diff` says in words what changes. Pulumi's list of properties would push these words, and the progress, out of the terminal."""

    reads_inputs: ClassVar[bool] = False
    """Whether `read` gets the inputs of the last run; outputs are those of the last change, which may be years old."""

    secret_outputs: ClassVar[tuple[str, ...]] = ()
    """Outputs that are secret also in a refresh of a state that does not know them yet."""

    kind: ClassVar[type[Any]]
    """`P`."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        for base in getattr(cls, "__orig_bases__", ()):
            if get_origin(base) is LifeCycle:
                (cls.kind,) = get_args(base)

    def filled(self, _olds: P | None, news: P) -> P:
        """The inputs with what they leave open; `_olds` is None for a new resource."""
        return news

    def check(self, _olds: P | None, _news: P) -> Iterable[str]:
        """Why the inputs are refused, one text for each reason."""
        return ()

    def diff(self, _olds: P, _news: P) -> bool:
        """Whether the resource has to be updated. None of Oxide's own is ever replaced."""
        return False

    def create(self, props: P) -> P:
        """Make what the resource stands for, and return what is recorded of it."""
        return props

    def update(self, _olds: P, news: P) -> P:
        """Change it, and return what is recorded; by itself as if it was new."""
        return self.create(news)

    def previewed(self, _olds: P, news: P) -> P:
        """What a preview takes for recorded after an update."""
        return news

    def call(self, _props: P) -> dict[str, Any]:
        """Answer a program that invokes the resource's type as a function. Nothing is recorded."""
        return {}

    def delete(self, _props: P) -> None:
        """Leave the cluster alone: a whole destroy must work when nothing answers."""

    def read(self, props: P) -> P:
        """What is recorded after a refresh."""
        return props
