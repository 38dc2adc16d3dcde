"""
Detects problems with a cluster's servers and Talos images at Hetzner, and with the availability of
its server types.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from math import inf
from typing import Final

from oxide_components.clients.hetzner.client import suggested_fix
from oxide_components.clients.talos.etcd import Quorum
from oxide_components.cluster.hetzner.interim_firewall import is_interim
from oxide_components.cluster.hetzner.manual_changes import added_rules
from oxide_components.cluster.hetzner.stock import TRIAL
from oxide_components.cluster.state.accounts import token_fix, token_source
from oxide_components.cluster.state.records import (
    AutoscaledPoolRecord,
    FirewallRecord,
    RosterRecord,
    ServerRecord,
)
from oxide_components.commands.survey.cluster import Survey, Topic
from oxide_components.commands.survey.hetzner import image_ids
from oxide_components.commands.survey.nodes import NodeReport
from oxide_components.common.facts.naming import LABEL_IMAGE, LABEL_POOL, NODE_GROUP_LABEL
from oxide_components.common.facts.nodes import recreation_command
from oxide_components.errors import listed
from oxide_components.settings.catalogue import Catalogue

from .finding import Consequence, Finding, Severity

_RESTORE = "restore a snapshot: docs/restore.md, 'All control planes are lost'"

NEEDS_OTHERS: Final = "a node can be reinstalled only while other control planes hold etcd's quorum"


def server_findings(survey: Survey) -> Iterator[Finding]:
    account = survey.cluster.account
    if survey.servers is None:
        problem = survey.unknown[Topic.SERVERS]
        error = survey.hetzner_error or Exception()
        yield Finding(
            "Hetzner", f"does not answer: {problem}", suggested_fix(error), Severity.UNKNOWN
        )
        return
    if survey.servers.is_elsewhere:
        yield Finding(
            "Hetzner",
            f"{token_source(account)} belongs to a project that has none of this cluster's objects",
            f"set {token_fix(account)}. Do not run `pulumi refresh` with the wrong token: it would "
            "remove the cluster from the state",
        )
        return
    for subject in survey.servers.unrecorded:
        yield Consequence(subject, "is not in the stack's state", "run `oxide recover`")
    yield from _missing(survey)
    for report in survey.nodes:
        yield from _unexpected(survey, report) if report.server else ()
    # Check the images: a missing one goes unnoticed until the next server is created.
    for architecture, status in survey.servers.images.items():
        if status != "available":
            id_ = image_ids(survey.cluster)[architecture]
            snapshot = f"snapshot {id_}" if id_ else "its snapshot"
            yield Finding(
                f"Talos image for {architecture}",
                f"{snapshot} is {status}, so new servers cannot be created from it",
                "run `pulumi up --refresh`. If you set this snapshot in talos.image, create it "
                "again yourself",
            )


def firewall_findings(survey: Survey) -> Iterator[Finding]:
    """Yield a warning for access that should have ended, and each rule added at Hetzner."""
    if survey.servers:
        for access in survey.servers.temporary_access:
            if access.has_expired:
                problem = (
                    f"the temporary access of {access.address} has expired, but was not removed"
                )
                yield Finding(
                    "firewall", problem, f"run `{access.close_command}`", Severity.WARNING
                )
    declared = {
        firewall.hetzner_name: firewall.rules for firewall in survey.cluster.own.of(FirewallRecord)
    }
    firewalls = survey.servers.firewalls if survey.servers else ()
    for firewall in filter(is_interim, firewalls):
        problem = "keeps the public API ports open, because a change of api.access is unfinished"
        yield Finding(f"firewall {firewall.name}", problem, "run `pulumi up`", Severity.WARNING)
    for firewall in (firewall for firewall in firewalls if firewall.name in declared):
        for rule in added_rules(firewall, declared[firewall.name]):
            yield Finding(
                f"firewall {firewall.name}",
                f"{rule.description} was added at Hetzner, and the next update of this firewall's "
                "rules removes it",
                f"to keep it, {rule.fix}, and run `pulumi up`",
                Severity.WARNING,
            )


def kind_of(survey: Survey, report: NodeReport) -> str:
    """
    Classify a node by its relation to the stack.

    - `declared`: the stack manages it.
    - `autoscaled`: the cluster autoscaler created it.
    - `removed`: the stack no longer declares it, but its server is still in the state.
    - `unrecorded`: it is in one of the stack's pools, but not in the state.
    - `external`: it is in none of the stack's pools.
    """
    node = report.observed.node
    labels = report.server.labels if report.server else node.labels if node else {}
    if report.recorded:
        return "declared"
    if NODE_GROUP_LABEL in labels:
        return "autoscaled"
    if report.name in survey.cluster.server_ids:
        return "removed"
    # A node whose pool this stack does not declare may belong to another stack.
    pools = {recorded.pool for recorded in survey.cluster.nodes}
    return "unrecorded" if labels.get(LABEL_POOL) in pools else "external"


def is_unrecorded(survey: Survey, report: NodeReport) -> bool:
    """Return whether the node has a server that belongs in the state, but is not there."""
    if report.server and report.recorded:
        return survey.cluster.server_ids.get(report.name) != str(report.server.id)
    return bool(report.server) and kind_of(survey, report) == "unrecorded"


def is_replaceable(survey: Survey, report: NodeReport) -> bool:
    """Return False if `oxide replace` would reject the node because etcd needs its data or vote."""
    planes = [node for node in survey.nodes if node.observed.is_control_plane]
    others = [node for node in planes if node is not report]
    voting = sum(node.observed.is_voting is not False for node in others)
    return not planes or Quorum(members=len(others), voting=voting).holds


def fits_disk(survey: Survey, report: NodeReport, server_type: str) -> bool:
    """Return False if the node's disk is too large for a change to this server type."""
    size = report.server and report.server.primary_disk_size
    return bool((size or 0) <= survey.disk_sizes.get(server_type, inf))


def _missing(survey: Survey) -> Iterator[Finding]:
    reports = [node for node in survey.nodes if node.recorded]
    # Before the bootstrap, and in a pool's stack, no server has data that needs a restore.
    with_data = reports if survey.is_bootstrapped and survey.cluster.has_own_control_planes else []
    created = [node for node in with_data if node.recorded and node.recorded.has_server]
    if created and not any(node.server for node in reports):
        yield Finding("Hetzner", "has none of the cluster's servers", _RESTORE)
        return
    members = [node for node in created if node.observed.is_control_plane]
    lost = [node.name for node in members if node.server is None]
    if lost and not Quorum(members=len(members), voting=len(members) - len(lost)).holds:
        yield Finding(
            "etcd", f"has lost its quorum: Hetzner has no server for {', '.join(lost)}", _RESTORE
        )
        reports = [node for node in reports if node.name not in lost]
    command = recreation_command(*lost)
    for report in (node for node in reports if node.server is None):
        if report.recorded and report.recorded.has_server:
            step = f"run `{command}`, which creates it again"
            yield Finding(report.name, "has no server at Hetzner any more", step)
        else:
            yield Consequence(report.name, "its server has not been created yet", "run `pulumi up`")


def _unexpected(survey: Survey, report: NodeReport) -> Iterator[Finding]:
    server = report.server
    name = report.name
    own = report.recorded
    kind = kind_of(survey, report)
    assert server is not None  # noqa: S101
    address = server.public_net.ipv4.ip if server.public_net.ipv4 else "no public address"
    is_changing = name in survey.changing_nodes
    if server.labels.get(LABEL_IMAGE) == TRIAL:
        step = f"unless a command is still running, delete it: `hcloud server delete {server.id}`"
        yield Finding(name, "is a trial server from a stock check, and is billed", step)
    elif kind == "removed":
        problem = "was removed from the settings, but its server still exists and is billed"
        yield Consequence(name, problem, "run `pulumi up`, which deletes it")
    elif is_unrecorded(survey, report):
        step = "run `oxide recover`, which imports the server unchanged"
        yield Consequence(name, "its server is not in the stack's state", step)
    elif own and server.status == "off":
        step = f"start it: `hcloud server poweron {server.name}`"
        yield Finding(name, "its server is off", step).as_consequence(when=is_changing)
    elif own and server.status != "running":
        finding = Finding(name, f"its server is {server.status}", "wait, then check again")
        yield finding.as_consequence(when=is_changing)
    elif own and own.public_address not in ("", own.private_address, address):
        if not own.is_control_plane and address in _recorded_addresses(survey):
            # A failed run has recreated the server, and has not updated the stack outputs.
            return
        # A control plane's primary IP is a separate resource, which `oxide recover` imports.
        step = f"run `{'oxide recover' if own.is_control_plane else 'pulumi up --refresh'}`"
        yield Finding(name, f"has {address} at Hetzner instead of {own.public_address}", step)


def _recorded_addresses(survey: Survey) -> set[str]:
    return {server.public_address for server in survey.cluster.state.of(ServerRecord)}


def stock_findings(survey: Survey) -> Iterator[Finding]:
    """
    Yield a finding for each configured server type that Hetzner retires, and for each node
    that runs on a fallback type which costs more than a preferred type.
    """
    if (catalogue := survey.catalogue) is None:
        return
    pools = defaultdict[tuple[tuple[str, ...], str], list[str]](list)
    for report in survey.nodes:
        if report.server and report.recorded and (wanted := report.recorded.wanted):
            types = wanted.server_type, *wanted.fallback_types
            pools[types, report.server.location.name].append(wanted.pool)
            yield from _cheaper(survey, catalogue, report, types)
    for pool in survey.cluster.own.of(AutoscaledPoolRecord):
        options = filter(None, (pool.option, *pool.fallback_options))
        if groups := [option.lower().split(":") for option in options]:
            types = tuple(group[2] for group in groups)
            yield from _autoscaler_ends(catalogue, types, groups[0][3], pool.pool)
    for (types, location), names in pools.items():
        if catalogue.end_reason(types[0], location):
            yield _not_sold(catalogue, types, location, listed([*dict.fromkeys(names)]))


def _autoscaler_ends(
    catalogue: Catalogue, types: Sequence[str], location: str, pool: str
) -> Iterator[Finding]:
    first, *fallbacks = types
    subject = f"pool {pool}"
    stops_all = ", which stops the autoscaler for all pools"
    for removed in (name for name in fallbacks if name not in catalogue.server_types):
        problem = f"its fallback type {removed} does not exist at Hetzner{stops_all}"
        step = f"remove {removed} from fallbackServerTypes, and run `pulumi up`"
        yield Finding(subject, problem, step)
    if not (reason := catalogue.end_reason(first, location)):
        return
    harm = ""
    if first not in catalogue.server_types:
        harm = stops_all
    elif not catalogue.orderable(first, fallbacks, location):
        harm = ", so the pool cannot grow, and its nodes are not updated"
    change = "give the pool another serverType or location"
    if successors := catalogue.successors(first, location):
        successor = _priced(catalogue, successors[0], first, location)
        change = f"set the pool's serverType to {successor}"
    step = f"{change}, and run `pulumi up`, which replaces the pool's nodes"
    severity = Severity.PROBLEM if harm else Severity.WARNING
    yield Finding(subject, f"its server type {first} {reason}{harm}", step, severity)


def _not_sold(catalogue: Catalogue, types: Sequence[str], location: str, pools: str) -> Finding:
    first = types[0]
    problem = f"{catalogue.end_reason(first, location)} (pool {pools})"
    usable = catalogue.successors(first, location)
    if stand_in := next((candidate for candidate in types if candidate in usable), None):
        problem += f"; new servers get {_priced(catalogue, stand_in, first, location)}"
        step = "no action is needed: existing servers keep their type"
    elif usable:
        best = usable[0]
        problem += (
            ", and no fallback type is available; the cheapest alternative is "
            f"{_priced(catalogue, best, first, location)}"
        )
        step = (
            f"add {best} to fallbackServerTypes, or to a pool's own list if it has one, and run "
            "`pulumi up`. Existing servers keep their type"
        )
    else:
        problem += ", and no type that could replace it is available"
        step = (
            "keep the existing servers. To reinstall a node, use `oxide replace NODE`, which "
            "reuses its server"
        )
    return Finding(f"server type {first}", problem, step, Severity.WARNING)


def _cheaper(
    survey: Survey, catalogue: Catalogue, report: NodeReport, types: Sequence[str]
) -> Iterator[Finding]:
    assert report.server is not None  # noqa: S101
    has = report.observed.server_type or ""
    location = report.server.location.name
    earlier = types[: types.index(has)] if has in types else ()
    offered = (candidate for candidate in earlier if catalogue.is_offered(candidate, location))
    better = next(offered, "")
    if catalogue.prices.get((better, location), inf) < catalogue.prices.get((has, location), 0):
        options = []
        if better == types[0] and fits_disk(survey, report, better):
            options.append(
                f"remove {has} from fallbackServerTypes and run `pulumi up`, which restarts the "
                "nodes of that type"
            )
        if is_replaceable(survey, report):
            options.append(f"run `oxide replace {report.name} --new-server`, which erases the disk")
        step = f"to switch back, {', or '.join(options)}" if options else f"keep it: {NEEDS_OTHERS}"
        state = "available"
        if not catalogue.is_available(better, location):
            state = "unavailable, but orders often succeed anyway"
        yield Finding(
            report.name,
            f"runs on the fallback type {has}; the preferred type "
            f"{_priced(catalogue, better, has, location)} is listed as {state}",
            step,
            Severity.WARNING,
        )


def _priced(catalogue: Catalogue, server_type: str, other: str, location: str) -> str:
    price, usual = (
        catalogue.prices.get((type_name, location)) for type_name in (server_type, other)
    )
    if not (price and usual and catalogue.billing):
        return server_type
    return (
        f"{server_type} ({price:.2f} {catalogue.billing.currency} a month instead of {usual:.2f})"
    )


def removed_pool_findings(survey: Survey) -> Iterator[Finding]:
    """Yield a finding for each autoscaled pool whose removal has not finished."""
    rosters = [
        roster
        for roster in survey.cluster.own.of(RosterRecord)
        if roster.autoscaled_pools is not None
    ]
    wanted = {*(roster.autoscaled_pools or ()) for roster in rosters}
    for pool in survey.cluster.own.of(AutoscaledPoolRecord):
        if rosters and pool.pool not in wanted:
            problem = "was removed from the settings, but its removal has not finished"
            step = "run `pulumi up`, which resumes it or reports the cause"
            yield Consequence(f"pool {pool.pool}", problem, step)
