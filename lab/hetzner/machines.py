"""Syncs each server record to its machine in lab-node, and reads back the power state."""

import asyncio
import sys
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from typing import Any

from lab.hetzner.actions import ActionFailed
from lab.hetzner.node_client import NodeClient, NodeUnreachable
from lab.hetzner.store import Record, Store

INITIALIZING = "initializing"
"""Status of a server that is being created: its disk is not ready, and it has no machine yet."""

CACHE_SECONDS = 0.2
"""Maximum age of a cached power state."""


class Machines:
    """
    The machines of the project's servers.

    Args:
        store: holds the servers.
        client: the daemon's client. With None, servers have no machines.
        describe: returns a server's machine spec in the daemon's format.
        changed: called when a machine's power state differs from the record.
    """

    def __init__(
        self,
        store: Store,
        client: NodeClient | None,
        describe: Callable[[Record], dict[str, Any]],
        changed: Callable[[], None],
    ) -> None:
        self._store = store
        self._client = client
        self._describe = describe
        self._changed = changed
        self._locks: defaultdict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._touched: defaultdict[int, int] = defaultdict(int)
        self._refreshed = 0.0
        self._refreshing: asyncio.Task[None] | None = None
        self._has_warned = False
        self.synced = client is None
        """Whether all servers have been sent to the daemon since startup."""

    @property
    def exist(self) -> bool:
        """Whether servers have machines at all."""
        return self._client is not None

    @asynccontextmanager
    async def _locked(self, client: NodeClient, key: int) -> AsyncIterator[NodeClient]:
        """Serialize the operations on a machine, and invalidate any refresh that overlaps them."""
        async with self._locks[key]:
            self._touched[key] += 1
            try:
                yield client
            finally:
                self._touched[key] += 1

    async def create(self, key: int) -> None:
        """Create the machine with the power state of the record."""
        if self._client is None:
            return
        async with self._locked(self._client, key) as client:
            await self._put(client, key)

    async def apply(self, key: int) -> None:
        """Send the server's current record to its machine."""
        server = self._store.get("server", key)
        if self._client is None or (server and server["transition"] == INITIALIZING):
            return
        async with self._locked(self._client, key) as client:
            # Read the power state first: a machine that powered itself off must not be started
            # again.
            self._adopt_power_state(key, await client.call("GET", f"/servers/{key}"))
            await self._put(client, key)

    async def apply_all(self, keys: Iterable[int]) -> None:
        """`apply` for several servers at once."""
        await asyncio.gather(*(self.apply(key) for key in set(keys)))

    async def power(self, key: int, verb: str) -> None:
        """Run a power action: poweron, poweroff, reboot, shutdown or reset."""
        if self._client is None:
            return
        async with self._locked(self._client, key) as client:
            await client.call("POST", f"/servers/{key}/actions/{verb}", {})

    async def rebuild(self, key: int) -> None:
        """Replace the machine by one with an empty disk."""
        if self._client is None:
            return
        async with self._locked(self._client, key) as client:
            await client.call("DELETE", f"/servers/{key}")
            await self._put(client, key)

    async def destroy(self, key: int) -> None:
        """Delete the machine."""
        if self._client is None:
            return
        async with self._locked(self._client, key) as client:
            await client.call("DELETE", f"/servers/{key}")
        self._locks.pop(key, None)

    async def fault(self, method: str, body: dict[str, Any] | None = None) -> Any:
        """List, inject or clear machine faults."""
        if self._client is None:
            raise ActionFailed("unsupported_error", "there are no machines in this lab")
        return await self._client.call(method, "/faults", body)

    async def _put(self, client: NodeClient, key: int) -> None:
        server = self._store.get("server", key)
        if server is not None:
            await client.call("PUT", f"/servers/{key}", self._describe(server))

    def _adopt_power_state(self, key: int, machine: Any) -> None:
        server = self._store.get("server", key)
        if (
            server is None
            or not isinstance(machine, dict)
            or machine.get("power") not in ("on", "off")
        ):
            return
        if server["power"] != machine["power"]:
            server["power"] = machine["power"]
            self._changed()

    async def refresh(self) -> None:
        """Fetch the power state of all machines, unless the cache is fresh."""
        if self._client is None or time.monotonic() - self._refreshed < CACHE_SECONDS:
            return
        if self._refreshing is None or self._refreshing.done():
            self._refreshing = asyncio.create_task(self._refresh(self._client))
        await asyncio.shield(self._refreshing)

    async def _refresh(self, client: NodeClient) -> None:
        before = dict(self._touched)
        try:
            machines = await client.call("GET", "/servers", retry_seconds=0)
        except ActionFailed as error:
            if not self._has_warned:
                print(f"hetzner: power status unknown: {error.message}", file=sys.stderr)
            self._has_warned = True
            return
        finally:
            self._refreshed = time.monotonic()
        self._has_warned = False
        for machine in machines or []:
            key = machine["id"]
            server = self._store.get("server", key)
            is_idle = before.get(key, 0) == self._touched[key] and self._touched[key] % 2 == 0
            if server is not None and is_idle and not server["transition"]:
                self._adopt_power_state(key, machine)

    async def reconcile(self) -> None:
        """At startup, send all servers to the daemon and delete machines without a record."""
        client = self._client
        if client is None:
            return
        while True:
            try:
                machines = await client.call("GET", "/servers") or []
                break
            except NodeUnreachable as error:
                print(f"hetzner: {error.message}", file=sys.stderr)
        for key in [m["id"] for m in machines if self._store.get("server", m["id"]) is None]:
            await self.destroy(key)
        servers = [server["id"] for server in self._store.all("server")]
        results = await asyncio.gather(*map(self.apply, servers), return_exceptions=True)
        for key, result in zip(servers, results, strict=True):
            if isinstance(result, ActionFailed):
                print(f"hetzner: server {key}: {result.message}", file=sys.stderr)
        self.synced = True

    def close(self) -> None:
        """Close the daemon's client."""
        if self._client is not None:
            self._client.close()
