"""`oxide firewall open` and `oxide firewall close`."""

import sys
import time
from collections.abc import Iterable
from dataclasses import replace

from oxide_components.clients.hetzner.api import HetznerError, explained
from oxide_components.cluster.hetzner import outside_firewalls
from oxide_components.cluster.hetzner.temporary_access import Access, TemporaryFirewalls
from oxide_components.cluster.identity.admin_address import own_address
from oxide_components.cluster.state.clusters import form_of
from oxide_components.cluster.state.recorded_access import is_private
from oxide_components.cluster.state.records import IdentityRecord, RosterRecord
from oxide_components.commands.advice import for_stack
from oxide_components.commands.state.stack import PulumiCli, initial_state
from oxide_components.common.facts.hetzner_limits import MAX_FIREWALLS_PER_SERVER
from oxide_components.common.process.progress import comes_true
from oxide_components.errors import OxideError, listed, utc_time
from oxide_components.settings.argument_messages import with_arguments

from .projects import StackProject, projects_of
from .way_back import way_back


def open_firewall(pulumi: PulumiCli, address: str | None, hours: float) -> None:
    projects = _without_private_clusters(pulumi, projects_of(pulumi))
    if not projects:
        return
    address = address or _looked_up("pass it with --address")
    for project in projects:
        project.require_own_token()
        _require_firewalls(project.firewalls)
    for firewalls in (project.firewalls for project in projects):
        _remove_expired(access for access in firewalls.accesses() if access.address != address)
        print(f"Opening the firewall for {address}.", flush=True)
        with explained("the temporary firewall"):
            access = firewalls.allow(address, time.time() + 3600 * hours)
        _await_applied(firewalls, access)
        _report_reach(firewalls, address)
    print(for_stack(f"To end the access, run `{access.close_command}`.", pulumi.stack))
    print(f"After {utc_time(access.expiry)}, the next update, open or close removes it.")


def _without_private_clusters(
    pulumi: PulumiCli, projects: list[StackProject]
) -> list[StackProject]:
    """Print the way back for clusters with private access. CI jobs in their VPN run `open` too."""
    state = initial_state(pulumi)
    private = [name for name in state.cluster_names if is_private(state, name)]
    for name in private:
        own = state.of_cluster(name)
        fix = way_back(state, has_control_planes=bool(own.of(IdentityRecord)))
        text = (
            f"warning: nothing was opened for {name}, because api.access is private. Connect your "
            f"VPN. If it is down, {fix}. If adminCidrs does not include your IP address, run "
            "`oxide firewall open` again before the last step."
        )
        text = with_arguments(text, form_of(state, own.first(RosterRecord)))
        print(for_stack(text, pulumi.stack), file=sys.stderr)
    remaining = []
    for project in projects:
        public = set(project.firewalls.clusters).difference(private)
        if public or not project.firewalls.clusters:
            firewalls = replace(project.firewalls, clusters=public)
            remaining.append(replace(project, firewalls=firewalls))
    return remaining


def _report_reach(firewalls: TemporaryFirewalls, address: str) -> None:
    """Only warn of a private cluster: CI jobs inside its network run `open` too."""
    names = listed([server.name for server in firewalls.control_planes()])
    private = firewalls.private_clusters()
    if names or not private:
        servers = names or "the public control planes that this stack creates"
        print(f"The firewall allows {address} to reach the APIs of {servers}.")
    if private:
        print(
            f"warning: {address} gets no access to {listed(private)}, whose control planes have "
            "no public IP address. Connect through the private network (docs/access.md).",
            file=sys.stderr,
        )


def close_firewall(pulumi: PulumiCli, address: str | None) -> None:
    """
    Remove temporary access.

    Go on after a failure in one Hetzner project, so that the others do not stay open.
    """
    failures = []
    for project in projects_of(pulumi):
        try:
            _close(project, address, pulumi.stack)
        except HetznerError as error:
            fix = "check the token and the connection, and run the same command again"
            failures.append(f"{error}. The access may still be open: {fix}")
        except OxideError as error:
            failures.append(str(error))
    if failures:
        raise OxideError("\n".join(failures))


def _close(project: StackProject, address: str | None, stack: str | None) -> None:
    accesses = project.firewalls.accesses()
    if not accesses:
        with explained("the cluster's objects"):
            project.require_own_token()
        print("No IP address has temporary access.")
        return
    active = [access for access in accesses if not access.has_expired]
    if active and not address:
        address = _looked_up(f"run {_close_commands(active)}")
    for access in accesses:
        if access.address == address:
            print(f"Closing the firewall for {address}.", flush=True)
            access.remove()
    if address:
        print(f"{address} has no temporary access now.")
    others = [access for access in accesses if access.address != address]
    _remove_expired(others)
    for access in (access for access in others if not access.has_expired):
        text = f"{access.address} still has access. To end it, run `{access.close_command}`."
        print(for_stack(text, stack))


def _looked_up(fix: str) -> str:
    try:
        return own_address()
    except OxideError as error:
        raise OxideError(f"your public IPv4 address could not be found ({error}); {fix}") from None


def _remove_expired(accesses: Iterable[Access]) -> None:
    """
    Remove the temporary access that has expired.

    Only warn of a failure, so that what a dead runner has left blocks no later job.
    """
    for access in (access for access in accesses if access.has_expired):
        print(f"Removing the expired access of {access.address}.", flush=True)
        try:
            access.remove()
        except OxideError as error:
            print(f"warning: {error}", file=sys.stderr)


def _require_firewalls(firewalls: TemporaryFirewalls) -> None:
    servers = firewalls.control_planes()
    if names := [server.name for server in servers if not server.public_net.firewalls]:
        raise OxideError(
            f"no firewall protects {listed(names)}, so a temporary one would block all other "
            "traffic. To restore the cluster's firewall, run `pulumi up --refresh`"
        )


def _await_applied(firewalls: TemporaryFirewalls, access: Access) -> None:
    """Look at the servers: Hetzner skips one that has no room for a firewall, without an error."""
    id_ = access.firewall.id

    def is_applied() -> bool:
        servers = firewalls.control_planes()
        statuses = {server.name: outside_firewalls.statuses(server) for server in servers}
        for name, status in statuses.items():
            if id_ not in status and len(status) >= MAX_FIREWALLS_PER_SERVER:
                access.remove()
                raise _no_room(name, firewalls.accesses())
        return all(status.get(id_) == "applied" for status in statuses.values())

    if not comes_true(is_applied, outside_firewalls.CHANGE_TIMEOUT):
        raise OxideError(
            f"Hetzner has not applied firewall {access.firewall.name} to all control planes yet. "
            f"Run the same command again, or `{access.close_command}`"
        )


def _no_room(server: str, others: list[Access]) -> OxideError:
    fix = f"run {_close_commands(others)}" if others else "remove one of your own firewalls from it"
    return OxideError(
        f"{server} already has {MAX_FIREWALLS_PER_SERVER} firewalls, which is Hetzner's limit. "
        f"To make room, {fix}"
    )


def _close_commands(accesses: Iterable[Access]) -> str:
    return " or ".join(f"`{access.close_command}`" for access in accesses)
