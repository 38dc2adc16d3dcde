"""Tells the commands which way leads into a cluster, also in the middle of a switch."""

from oxide_components.clients.kubernetes.kubeconfig import with_hosts
from oxide_components.common.facts.nodes import (
    Endpoint,
    has_private_access,
    unused_addresses,
    with_access,
)
from oxide_components.common.formats import go_yaml

from .records import FirewallRecord, RosterRecord
from .state import State


def is_private(state: State, cluster: str) -> bool:
    """The way back begins with the firewalls, so these count before the recorded addresses."""
    own = state.of_cluster(cluster)
    is_open = any(firewall.admin_cidrs for firewall in own.of(FirewallRecord))
    return not is_open and has_private_access(_recorded_endpoints(own))


def reachable_kubeconfig(state: State, cluster: str, kubeconfig: str) -> str:
    """Update the addresses in a kubeconfig, which a failed or targeted run can leave behind."""
    return with_hosts(kubeconfig, moved_addresses(state, cluster))


def reachable_talosconfig(state: State, cluster: str, talosconfig: str) -> str:
    """Like `reachable_kubeconfig`."""
    moved = moved_addresses(state, cluster)
    if not any(address in talosconfig for address in moved):
        return talosconfig
    document = go_yaml.load(talosconfig)
    context = document["contexts"][document["context"]]
    endpoints = [moved.get(address, address) for address in context["endpoints"]]
    if endpoints == context["endpoints"]:
        return talosconfig
    context["endpoints"] = endpoints
    return go_yaml.dump(document)


def moved_addresses(state: State, cluster: str) -> dict[str, str]:
    endpoints = _recorded_endpoints(state.of_cluster(cluster))
    return unused_addresses(with_access(endpoints, is_private=is_private(state, cluster)))


def _recorded_endpoints(own: State) -> list[Endpoint]:
    return [*roster.control_planes for roster in own.of(RosterRecord)]
