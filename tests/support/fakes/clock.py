"""A fake clock that advances only during sleeps."""

from collections.abc import Callable


class Clock:
    """A clock that advances only during sleeps, and runs scheduled callbacks."""

    def __init__(self) -> None:
        self.now = 0.0
        self._due: list[tuple[float, Callable[[], None]]] = []

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        for timer in [timer for timer in self._due if timer[0] <= self.now]:
            self._due.remove(timer)
            timer[1]()

    def after(self, seconds: float, action: Callable[[], None]) -> None:
        self._due.append((self.now + seconds, action))
