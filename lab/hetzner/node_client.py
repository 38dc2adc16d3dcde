"""The HTTP client of the machine daemon, lab-node."""

import asyncio
import http.client
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import urlsplit

from lab.hetzner.actions import ActionFailed

TIMEOUT = 30.0
"""Timeout of one request, in seconds."""

_PAUSE = 0.2
_BUSY_PAUSE = 1.0


class NodeUnreachable(ActionFailed):
    """The daemon did not answer."""

    def __init__(self, url: str, reason: object) -> None:
        super().__init__("server_error", f"the machines at {url} do not answer: {reason}")


class NodeClient:
    """
    A client for the machine daemon's control API.

    Args:
        url: the base URL.
        retry_seconds: how long a refused connection is retried.
    """

    def __init__(self, url: str, retry_seconds: float) -> None:
        parts = urlsplit(url)
        self._url = url
        self._host = parts.hostname or "127.0.0.1"
        self._port = parts.port or 80
        self._retry_seconds = retry_seconds
        self._threads = ThreadPoolExecutor(max_workers=16, thread_name_prefix="nodes")

    async def call(
        self, method: str, path: str, body: Any = None, *, retry_seconds: float | None = None
    ) -> Any:
        """
        Send a request and return the JSON response, or None for 404 or an empty body.

        Raises:
            NodeUnreachable: the daemon did not respond within `retry_seconds`.
            ActionFailed: the daemon rejected the request.
        """
        deadline = time.monotonic() + (
            self._retry_seconds if retry_seconds is None else retry_seconds
        )
        loop = asyncio.get_running_loop()
        last_logged = ""
        while True:
            try:
                status, text = await loop.run_in_executor(
                    self._threads, self._exchange, method, path, body
                )
                if status != http.HTTPStatus.SERVICE_UNAVAILABLE:
                    break
                # The daemon is busy and reports what it waits for. Retry without a timeout.
                if text != last_logged:
                    print(f"hetzner: {method} {path} waits: {text[:300]}", file=sys.stderr)
                last_logged = text
                await asyncio.sleep(_BUSY_PAUSE)
            except (OSError, http.client.HTTPException) as error:
                if time.monotonic() >= deadline:
                    raise NodeUnreachable(self._url, error) from None
                await asyncio.sleep(_PAUSE)
        if status == 404:
            return None
        if status >= 400:
            raise ActionFailed("server_error", f"the machine refused {method} {path}: {text[:200]}")
        return json.loads(text) if text.strip() else None

    def _exchange(self, method: str, path: str, body: Any) -> tuple[int, str]:
        connection = http.client.HTTPConnection(self._host, self._port, timeout=TIMEOUT)
        try:
            content = None if body is None else json.dumps(body)
            connection.request(method, path, content, {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def close(self) -> None:
        """Stop waiting for answers."""
        self._threads.shutdown(wait=False, cancel_futures=True)
