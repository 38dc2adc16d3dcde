"""
Checks that stop a run if recreating control planes would lose etcd's data or quorum.

The checks run in the preview, and again just before Pulumi deletes a server. Each returns an
error message, or None if the run may continue.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress

from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.talosctl import Talosctl, TalosError, ask
from oxide_components.cluster.hetzner.project import public_address
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.process.progress import log_warning, wait_until
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError

from .bootstrap_props import ANSWER_TIMEOUT, BootstrapProps, Servers
lazy from .old_cluster import running_refusal

QUORUM_TIMEOUT = 30.0
"""Seconds to wait for the other etcd members before a replacement. Allows for a leader election."""

_ALL_LOST = (
    "All control plane servers would be new, and etcd's data was on the old ones. Set "
    "backup.restoreFrom to an etcd snapshot, and `pulumi up` restores the cluster "
    "(docs/restore.md, 'All control planes are lost'). If there is no snapshot in any bucket or "
    "on any machine, the cluster's objects are lost and you have to create a new cluster."
)
_HETZNER_UNREACHABLE = (
    "The stack's state has no control plane servers, and Hetzner cannot be reached to check "
    "whether they still exist. Nothing was changed: run `pulumi up` again when Hetzner answers."
)


def creation_refusal(olds: BootstrapProps | None, news: BootstrapProps) -> str | None:
    """Reject creating or recreating the control planes if that is unsafe."""
    if olds is None and news.restore_from and news.moved_from:
        new_values = [*vars(node).values() for node in news.control_planes]
        return running_refusal(news.run, news.cluster_name, news.moved_from, new_values)
    if olds is None or not olds.control_planes:
        return None
    if (servers := olds.list_servers()) is not None:
        return _mismatch_refusal(olds, news, servers) or _majority_refusal(olds, news, servers)
    if _are_all_servers_new(olds, news) and not news.restore_from:
        return _HETZNER_UNREACHABLE
    return None


def _mismatch_refusal(olds: BootstrapProps, news: BootstrapProps, servers: Servers) -> str | None:
    """
    Reject an unsafe difference between the state and Hetzner's servers.

    Missing servers need not be lost: the token may belong to another project. After a refresh with
    such a token, existing servers are missing from the state.
    """
    existing = {node.name for node in olds.control_planes if node.has_server_in(servers)}
    unknown = {node.name for node in news.control_planes if not is_known(node.server_id)}
    # Exclude servers that Pulumi is replacing: their IDs are unknown too, but were checked in
    # `diff`.
    unknown -= Activity.of(news).replaced_control_planes
    if forgotten := sorted(existing & unknown):
        return (
            "These servers exist at Hetzner but are missing from the stack's state: "
            f"{', '.join(forgotten)}. Nothing was changed. Run `oxide recover` to import them"
        )
    if existing or news.restore_from:
        return _address_refusal(olds, news, servers)
    if refusal := wrong_project_refusal(olds, servers):
        return refusal
    if not olds.has_leftovers():
        return (
            "The Hetzner project has none of the cluster's servers, primary IPs or placement "
            "groups. Nothing was changed. If the API token belongs to the wrong project, "
            f"{_token_advice(olds)}. If these resources were all deleted, set backup.restoreFrom to "
            "an etcd snapshot to restore the cluster (docs/restore.md, 'All control planes are "
            "lost')"
        )
    return _ALL_LOST if _are_all_servers_new(olds, news) else None


def _address_refusal(olds: BootstrapProps, news: BootstrapProps, servers: Servers) -> str | None:
    """Warn of a public IP changed outside Oxide, or reject it if an unused IP would be created."""
    desired = {node.name: node for node in news.control_planes}
    for old in olds.control_planes:
        new = desired.get(old.name)
        if new is None or new.server_id != old.server_id or not old.has_server_in(servers):
            continue
        address = public_address(servers[old.name])
        if old.public_address in (address, old.private_address) or new.public_address == address:
            continue
        problem = (
            f"{old.name} has {address or 'no public address'} at Hetzner instead of "
            f"{old.public_address}"
        )
        fix = "`oxide recover` imports that IP address"
        if not address:
            fix = (
                f"shut down server {old.server_id}, assign it a primary IP (`hcloud primary-ip "
                f"assign`, or `create --assignee-id {old.server_id}`), start it, then run `oxide "
                "recover`"
            )
        if new.public_address != old.public_address:
            return (
                f"{problem}, and this run would create an unused, billed primary IP. Nothing was "
                f"changed: {fix}"
            )
        log_warning(news.urn, f"{problem}: {fix}")
    return None


def wrong_project_refusal(recorded: BootstrapProps, servers: Servers) -> str | None:
    """Reject the token if a control plane responds although Hetzner lists none of them."""
    for node in recorded.control_planes:
        if node.has_server_in(servers):
            return None
        # The node may run on a newer server with the same IP address.
        if node.name in servers and public_address(servers[node.name]) in ("", node.public_address):
            return None
    # A node that responds belongs to this cluster, because no other accepts these credentials.
    with Talosctl(str(recorded.talosconfig)) as talosctl:
        for node in recorded.control_planes:
            with suppress(TalosError):
                ask(talosctl, node, "version", timeout=ANSWER_TIMEOUT)
                return (
                    f"Hetzner shows none of the cluster's servers, but {node.name} answers, so "
                    "the token belongs to another project. Nothing was changed. To continue, "
                    f"{_token_advice(recorded)}"
                )
    return None


def _token_advice(props: BootstrapProps) -> str:
    return f"use the token of the cluster's project ({props.run.account.token_setting})"


def _are_all_servers_new(olds: BootstrapProps, news: BootstrapProps) -> bool:
    """Return whether no old server is still used. An unknown ID counts as a new server."""
    old_ids = {node.server_id for node in olds.control_planes} - {""}
    return bool(old_ids) and old_ids.isdisjoint(node.server_id for node in news.control_planes)


def _majority_refusal(olds: BootstrapProps, news: BootstrapProps, servers: Servers) -> str | None:
    """Reject recreated control planes that could not join, because etcd has lost its quorum."""
    if _are_all_servers_new(olds, news):
        return None
    old_nodes = {node.name: node for node in olds.control_planes}
    deleted = []
    for node in news.control_planes:
        old = old_nodes.get(node.name)
        # Count only deleted servers. `replacement_refusal` checks those that Pulumi replaces.
        if old and old.server_id != node.server_id and not old.has_server_in(servers):
            deleted.append(old.name)
    # With `--skip-preview`, the new servers already exist and may have joined etcd.
    existing = [node for node in news.control_planes if _has_known_fields(node)]
    return lost_quorum_reason(deleted, len(old_nodes), existing, olds.talosconfig)


def _has_known_fields(value: object) -> bool:
    return is_known(value) and all(map(is_known, vars(value).values()))


def lost_quorum_reason(
    deleted: Sequence[str], members: int, remaining: Sequence[Endpoint], talosconfig: str
) -> str | None:
    """Report if etcd lost its quorum with the servers of the `deleted` nodes."""
    if not deleted or etcd.Quorum(members=members, voting=members - len(deleted)).holds:
        return None
    # Confirm the loss with etcd: some of the deleted nodes may never have been members.
    with Talosctl(str(talosconfig)) as talosctl:
        if not _no_quorum_reasons(talosctl, remaining):
            return None
    return (
        f"the servers of {', '.join(deleted)} are gone, so etcd has lost its quorum and new control "
        "planes cannot join it. If a control plane still exists, back up its etcd data. Then "
        "follow docs/restore.md, 'All control planes are lost'"
    )


def replacement_refusal(olds: BootstrapProps, news: BootstrapProps) -> str | None:
    """
    Reject replacing a server if that would lose etcd's data or quorum.

    Before Pulumi deletes a server to replace it, it calls `diff` on each dependent resource, with
    the dependent properties unknown. Only such a call is checked.
    """
    if is_known(news.control_planes):
        return None
    replaced = {name for name, id_ in news.server_of.items() if not is_known(id_)}
    # Ignore servers that an interrupted run has already deleted. Pulumi only recreates those.
    if replaced and (servers := olds.list_servers()) is not None:
        replaced &= servers.keys()
    if not replaced:
        return None
    names = ", ".join(sorted(replaced))
    if replaced == news.server_of.keys():
        return (
            f"{names} is the only control plane, and replacing its server would delete etcd's "
            "data. The server was not touched. Take a snapshot, then follow docs/restore.md, 'All "
            "control planes are lost'."
        )
    earlier = Activity.of(news).replaced_control_planes
    if earlier - replaced:
        return (
            f"{', '.join(sorted(earlier | replaced))} would be replaced in one run, and "
            f"etcd would lose its quorum. The server of {names} was not touched. Replace one "
            "control plane per run. If this run has already deleted a server, run `pulumi up` to "
            "recreate it."
        )
    earlier.update(replaced)
    return _quorum_refusal(news, replaced)


def _quorum_refusal(news: BootstrapProps, replaced: Collection[str]) -> str | None:
    """Reject a replacement if etcd has no quorum without the `replaced` control planes."""
    remaining = [
        Endpoint(name=name, **vars(addresses))
        for name, addresses in sorted(news.way_to.items())
        # Skip new control planes: they have no address yet, and do not vote.
        if name not in replaced and _has_known_fields(addresses)
    ]
    names = ", ".join(sorted(replaced))
    last_reason = ""
    with Talosctl(news.talosconfig) as talosctl:

        def reason() -> str | None:
            nonlocal last_reason
            last_reason = "; ".join(_no_quorum_reasons(talosctl, remaining))
            return last_reason or None

        try:
            wait_until(f"etcd without {names}", news.urn, QUORUM_TIMEOUT, reason)
        except OxideError:
            return (
                f"{names} cannot be replaced, because etcd would lose its quorum: {last_reason}. "
                f"The server of {names} was not touched. Repair the other control planes first, "
                "for example with `hcloud server reset` (docs/troubleshooting.md). If etcd has "
                "already lost its quorum, restore a snapshot: docs/restore.md, 'All control planes "
                "are lost'."
            )
    return None


def _no_quorum_reasons(talosctl: Talosctl, nodes: Sequence[Endpoint]) -> list[str]:
    """Return the reasons why these control planes alone do not form an etcd quorum, if any."""
    problems = []
    healthy = []
    try:
        for node in nodes:
            reasons = etcd.unhealthy_reasons(talosctl, [node])
            problems += reasons
            if not reasons:
                healthy.append(node)
        quorum = etcd.quorum_of(etcd.members_of_any(talosctl, healthy), healthy)
    except OxideError as error:
        return [*problems, str(error)]
    if quorum.holds:
        return []
    return [
        f"it needs {quorum.needed} of its {quorum.members} members to be healthy, and would have "
        f"only {quorum.voting}",
        *problems,
    ]
