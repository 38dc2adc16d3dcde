"""
Names what the settings rely on, and what can go away while they stay the same.

A cluster's history has the needs of its last update. That tells a mistyped server type, which is a
new need, from one that Hetzner has removed since.
"""

from collections.abc import Iterator

from oxide_components.common.facts.naming import CONTROL_PLANE_POOL

from .policy import SERVER_NEED, need
from .pool_layout import Group, groups
from .schema.settings import Settings


def needs(settings: Settings) -> Iterator[str]:
    network = settings.network
    yield need("image", settings.talos.image_id)
    yield need("ipv6-rdns", bool(network.rdns and network.ipv6))
    if settings.api.load_balancer != "none":
        yield need("balancer", settings.api.load_balancer_type)
    for name in (*settings.rollout.skip_nodes, *settings.rollout.canary):
        yield need("node", name)
    for group in groups(settings):
        yield from (need("fallback", name) for name in group.pool.fallback_types)
        if group.pool.most:
            yield type_need(group)
            yield from order_needs(settings, group)


def type_need(group: Group) -> str:
    return need("type", group.pool.server_type, group.pool.location)


def order_needs(
    settings: Settings, group: Group, existing: frozenset[str] = frozenset()
) -> list[str]:
    """Return a need for each server that is not among the `existing`, or for the autoscaler."""
    pool = group.pool
    if pool.autoscale:
        return [need("pool", pool.name, pool.server_type, pool.location, pool.generation)]
    # A restore orders the lost control planes anew.
    is_restored = pool.name == CONTROL_PLANE_POOL and bool(settings.backup.restore_from)
    missing = sorted(group.names - existing)
    return [need(SERVER_NEED, name, pool.server_type, is_restored) for name in missing]
