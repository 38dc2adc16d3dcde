"""Talos and Kubernetes clients whose requests share one overall deadline."""

import time
from collections.abc import Sequence
from typing import Any

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos.talosctl import NoAnswerError, Talosctl


class TimedTalosctl(Talosctl):
    """
    A talosctl client whose commands must all finish within `seconds` of its creation. If a command
    is repeated, the cached output is returned.
    """

    def __init__(self, talosconfig: str, seconds: float) -> None:
        super().__init__(talosconfig)
        self._end = time.monotonic() + seconds
        self._answers: dict[tuple[str, ...], str] = {}

    def run(self, *args: str, node: str, timeout: float = 30, **options: Any) -> str:
        if (key := (node, *args)) not in self._answers:
            if (left := self._end - time.monotonic()) <= 0:
                raise NoAnswerError(f"talosctl {args[0]} on {node}: no answer in time")
            timeout = min(timeout, left)
            self._answers[key] = super().run(*args, node=node, timeout=timeout, **options)
        return self._answers[key]


class TimedApi(KubernetesApi):
    """
    A Kubernetes client whose requests must all finish within `seconds` of its creation. If
    `servers` is given, it contacts only those API servers.
    """

    def __init__(self, kubeconfig: str, seconds: float, servers: Sequence[str] = ()) -> None:
        super().__init__(kubeconfig)
        self.servers = servers or self.servers
        self._end = time.monotonic() + seconds

    def request_to(self, *args: Any, **options: Any) -> tuple[int, bytes]:
        if (left := self._end - time.monotonic()) <= 0:
            raise TimeoutError("timed out")
        self._timeout = left
        return super().request_to(*args, **options)
