"""Syncs load balancers to the machine daemon (lab-node), and reads their health from it."""

import asyncio
import copy
import sys
import time
from typing import Any

from lab.hetzner.actions import ActionFailed
from lab.hetzner.labels import parse_selector
from lab.hetzner.node_client import NodeClient
from lab.hetzner.store import Record, Store

CACHE_SECONDS = 0.2
"""Maximum age of a cached health status."""

UNKNOWN = "unknown"


def selected(store: Store, target: Record) -> list[int]:
    """IDs of the servers that a label selector target matches."""
    matches = parse_selector(target["label_selector"]["selector"])
    return [server["id"] for server in store.all("server") if matches(server["labels"])]


def _destinations(store: Store, balancer: Record) -> list[Record]:
    destinations: list[Record] = []
    for target in balancer["targets"]:
        if target["type"] == "ip":
            wanted = [{"ip": target["ip"]["ip"]}]
        else:
            servers = (
                [target["server"]["id"]] if target["type"] == "server" else selected(store, target)
            )
            wanted = [{"server": key, "private": target["use_private_ip"]} for key in servers]
        destinations += [destination for destination in wanted if destination not in destinations]
    return destinations


def spec_of(store: Store, balancer: Record) -> dict[str, Any]:
    """The load balancer in the machine daemon's format."""
    return {
        "id": balancer["id"],
        "name": balancer["name"],
        "public_ipv4": balancer["ipv4"] if balancer["public"] else "",
        "private": [
            {"network_id": attachment["network"], "ip": attachment["ip"]}
            for attachment in balancer["private_net"]
        ],
        "algorithm": balancer["algorithm"],
        "services": balancer["services"],
        "targets": _destinations(store, balancer),
    }


class Balancers:
    """
    Manages the proxies that carry the traffic of the project's load balancers.

    Args:
        store: holds the load balancers and the servers that their label selectors match.
        client: the daemon's client. With None, no traffic flows and all health is unknown.
    """

    def __init__(self, store: Store, client: NodeClient | None) -> None:
        self._store = store
        self._client = client
        self._sent: dict[int, dict[str, Any]] = {}
        self._lock = asyncio.Lock()
        self._running: asyncio.Task[None] | None = None
        self._needs_sync = False
        self._health: dict[tuple[int, int | str, bool], dict[str, str]] = {}
        self._refreshed = 0.0

    def touch(self) -> None:
        """Schedule a sync, because the objects may have changed."""
        if self._client is None:
            return
        self._needs_sync = True
        if self._running is None or self._running.done():
            self._running = asyncio.create_task(self._sync_until_current())

    async def _sync_until_current(self) -> None:
        while self._needs_sync:
            self._needs_sync = False
            try:
                await self.sync()
            except ActionFailed as error:
                print(f"hetzner: load balancers: {error.message}", file=sys.stderr)

    async def sync(self) -> None:
        """
        Send the daemon everything that changed since the last sync.

        Raises:
            ActionFailed: the daemon is unreachable or rejected the change.
        """
        if self._client is None:
            return
        async with self._lock:
            wanted = {
                balancer["id"]: spec_of(
                    self._store.project_of("load_balancer", balancer["id"]), balancer
                )
                for balancer in self._store.all("load_balancer")
            }
            for key in [key for key in self._sent if key not in wanted]:
                await self._client.call("DELETE", f"/load_balancers/{key}")
                del self._sent[key]
            for key, spec in wanted.items():
                if self._sent.get(key) != spec:
                    await self._client.call("PUT", f"/load_balancers/{key}", spec)
                    # Copy the spec, because its lists belong to records that keep changing.
                    self._sent[key] = copy.deepcopy(spec)

    async def reconcile(self) -> None:
        """At startup, adopt the daemon's load balancers and delete those without a record."""
        if self._client is None:
            return
        try:
            existing = await self._client.call("GET", "/load_balancers") or []
            self._sent = {balancer["id"]: {} for balancer in existing} | self._sent
            await self.sync()
        except ActionFailed as error:
            print(f"hetzner: load balancers: {error.message}", file=sys.stderr)

    async def refresh(self) -> None:
        """Fetch the health of all targets, unless the cache is fresh."""
        if self._client is None or time.monotonic() - self._refreshed < CACHE_SECONDS:
            return
        try:
            statuses = await self._client.call("GET", "/load_balancers", retry_seconds=0)
        except ActionFailed:
            statuses = []
        self._refreshed = time.monotonic()
        self._health = {
            (
                status["id"],
                target.get("ip") or target["server"],
                target.get("private", False),
            ): target["health"]
            for status in statuses or []
            for target in status["targets"]
        }

    def health(
        self, balancer: Record, destination: int | str, private: bool
    ) -> list[dict[str, Any]]:
        """
        The health of a target for each listening port of the load balancer.

        Args:
            balancer: the target's load balancer.
            destination: the server's ID, or the address of an IP target.
            private: whether the target uses the private IP address.
        """
        health_by_port = self._health.get((balancer["id"], destination, private), {})
        return [
            {
                "listen_port": service["listen_port"],
                "status": health_by_port.get(str(service["listen_port"]), UNKNOWN),
            }
            for service in balancer["services"]
        ]
