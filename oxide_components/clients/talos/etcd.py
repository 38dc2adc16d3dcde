"""Query and change etcd through talosctl: members, health, quorum and downgrades.

Functions raise TalosError if a control plane is unreachable.
"""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import urlsplit

from oxide_components.common.facts.nodes import Endpoint, PlannedNode
from oxide_components.common.facts.versions import Minor, parse
from oxide_components.common.process.progress import stop_if_interrupted
from oxide_components.errors import OxideError

from .node_api import TalosNode, is_lost
from .talosctl import NoAnswerError, Talosctl, TalosError, ask

_DATA = "/var/lib/etcd"
_OF_A_MEMBER = frozenset({"member", ".talos-learner"})
"""Talos 1.15 joins before it pulls etcd's image. Meanwhile, its disk has only the second entry."""
_DISK = "/var/lib"
"""
A directory on the EPHEMERAL partition, the partition that holds etcd's data. If this directory is
empty, the partition is not mounted.
"""

_USUAL_TIME = 3.0
"""Seconds within which etcd normally responds, unless it is down or its disk is slow."""

_LARGEST_EMPTY = 100_000
"""Bytes. A new database has about 20 kB, and an API server's first start adds several hundred."""

NO_SPACE = "NOSPACE"
"""The alarm of a full database. etcd's only other alarm is CORRUPT."""

_COLUMN = re.compile(r"\s{2,}")
_ALARM = re.compile(r"(?:memberID:\s*(\d+)\s+)?alarm:\s*(\w+)")
_HEXADECIMAL = re.compile("[0-9a-f]+")
_SIZE = re.compile(r"(\d+(?:\.\d+)?) ([kMG]?)B")

# Matches etcd's log lines for data or a cluster that is newer than the binary. They come from
# `schema.Validate` and `MustDetectDowngrade`.
_TOO_NEW = re.compile(
    r'version \\*"(\d+)\.(\d+)\.\d+\\*" is not supported|determined-cluster-version": *"(\d+)\.(\d+)'
)
_DOWNGRADE_ENABLED = "downgrade job in progress"
"""
Part of the error message with which etcd rejects a downgrade request if a downgrade is already
enabled.
"""


@dataclass(frozen=True, kw_only=True)
class Member:
    """One etcd member, as listed by `talosctl etcd members`."""

    id: str
    """The member ID in hexadecimal, as talosctl uses it."""
    name: str
    """The hostname. Empty for a member that was added but has never started."""
    address: str
    """The host of the member's peer URL. Empty if unknown."""
    learner: bool = False
    """Whether the member is a learner, which does not vote yet."""


@dataclass(frozen=True)
class Alarm:
    kind: str
    member: int
    """The ID of the member that caused the alarm, or 0 if etcd does not know it."""


@dataclass(frozen=True, kw_only=True)
class MemberStatus:
    """The status that one etcd member reports."""

    not_voting_reason: str = ""
    is_learner: bool = False
    id: int | None = None
    leader: str = ""
    alarms: Sequence[Alarm] = ()
    """The alarms of all members. etcd rejects writes while it has an alarm."""
    size: int = 0
    """The size of the database in bytes, which counts towards etcd's quota."""
    size_in_use: int = 0
    """The size that would remain after a defragmentation."""

    @property
    def is_voting(self) -> bool:
        """Whether the member counts towards quorum. An alarm does not stop it from voting."""
        return not self.not_voting_reason

    @property
    def is_empty(self) -> bool:
        """Whether no API server has ever written to the database."""
        return self.is_voting and 0 < self.size < _LARGEST_EMPTY

    @property
    def is_full(self) -> bool:
        """Whether a member's database has exceeded its quota."""
        return any(alarm.kind == NO_SPACE for alarm in self.alarms)

    @property
    def unhealthy_reason(self) -> str:
        kinds = " and ".join(sorted({raised.kind for raised in self.alarms}))
        alarm = kinds and f"etcd has the alarm {kinds} (`oxide diagnose` shows the fix)"
        return ", ".join(filter(None, (self.not_voting_reason, alarm)))


def has_data(talosctl: Talosctl, node: Endpoint) -> bool:
    """Return whether a control plane has etcd data on its disk, whether or not etcd is running.

    Raises TalosError if the disk is not mounted, because the answer is then unknown.
    """
    entries = _entries(talosctl, node, _DATA)
    if entries is None:
        # Check the mount: the Talos API responds even while the disk is not mounted.
        if not _entries(talosctl, node, _DISK):
            raise TalosError(f"{node.name} has not mounted its disk ({_DISK} is empty)")
        entries = _entries(talosctl, node, _DATA)
    return entries is not None and not _OF_A_MEMBER.isdisjoint(entries)


def has_data_unless_resetting(talosctl: Talosctl, node: Endpoint) -> bool:
    """
    Return whether a control plane has etcd data on its disk.

    Raises TalosError while the node is being reset, because its disk then still shows data that is
    about to be erased.
    """
    if "stage: resetting" in ask(talosctl, node, "get", "machinestatus", "--output=yaml"):
        raise TalosError("its reset has not finished")
    return has_data(talosctl, node)


def may_have_data(talosctl: Talosctl, control_planes: Iterable[Endpoint]) -> bool:
    """
    Return True if any of the control planes has etcd data on its disk, or if the check fails on one
    of them.
    """
    with suppress(TalosError):
        return any(has_data(talosctl, node) for node in control_planes)
    return True


def _entries(talosctl: Talosctl, node: Endpoint, directory: str) -> list[str] | None:
    """List the file names in a directory on the node. Return None if it does not exist."""
    try:
        listing = ask(talosctl, node, "list", directory)
    except TalosError as error:
        if "no such file" in str(error) + error.output:
            return None
        raise
    rows = [line.split() for line in listing.splitlines() if line.strip()]
    return [row[-1] for row in rows if row[-1] != "." and row != ["NODE", "NAME"]]


def answer(talosctl: Talosctl, node: Endpoint, subcommand: str) -> str:
    """
    Run `talosctl etcd <subcommand>` on a control plane, and return the output.

    If etcd is not running, talosctl gives no useful reason: it times out or reports a missing
    certificate. This function then raises a TalosError that quotes the last event of Talos' etcd
    service, such as "Waiting for time sync", or why Talos 1.15 has not registered the service.
    """
    try:
        return ask(talosctl, node, "etcd", subcommand, timeout=_USUAL_TIME)
    except TalosError as error:
        is_slow = isinstance(error, NoAnswerError)
        if not is_slow and is_lost(error):
            raise
        service = TalosNode(talosctl, node.name, node.private_address, [node]).service("etcd")
        if not service.is_running:
            raise TalosError(f"etcd is not running on {node.name} ({service})") from None
        if not is_slow:
            raise
    return ask(talosctl, node, "etcd", subcommand)


def members(talosctl: Talosctl, via: Endpoint) -> list[Member]:
    """
    Return the etcd member list as the control plane `via` reports it. Raise TalosError if the list
    is empty.
    """
    rows = _table(answer(talosctl, via, "members"))
    if not rows:
        raise TalosError(f"{via.name} has not listed any etcd member")
    return [
        Member(
            id=row.get("ID", ""),
            name=row.get("HOSTNAME", ""),
            # Use the first of the comma-separated URLs.
            address=urlsplit(row.get("PEER URLS", "").split(",")[0]).hostname or "",
            learner=row.get("LEARNER") == "true",
        )
        for row in rows
    ]


def members_of_any(talosctl: Talosctl, control_planes: Sequence[Endpoint]) -> list[Member]:
    """Return the etcd members according to the first control plane that responds."""
    error = TalosError("no control plane is available to list the etcd members")
    for via in control_planes:
        try:
            return members(talosctl, via)
        except TalosError as caught:
            error = caught
    raise error


def member_of(etcd_members: Sequence[Member], node: Endpoint | PlannedNode) -> Member | None:
    """
    Return the etcd member that belongs to `node`, or None.

    A member matches by its name or its IP address, because a member that has never started has no
    name.
    """
    address = node.private_address
    for member in etcd_members:
        if member.name == node.name or (address and member.address == address):
            return member
    return None


@dataclass(frozen=True, kw_only=True)
class Quorum:
    """Tells whether a given set of healthy control planes has enough votes for etcd's quorum."""

    members: int
    """Total number of voting members."""
    voting: int
    """Number of voting members among the healthy control planes."""

    @property
    def needed(self) -> int:
        """Number of votes that etcd needs for quorum."""
        return self.members // 2 + 1

    @property
    def holds(self) -> bool:
        """Whether the healthy control planes alone are a quorum."""
        return self.voting >= self.needed


def quorum_of(etcd_members: Sequence[Member], nodes: Sequence[Endpoint]) -> Quorum:
    """
    Count how many of etcd's voting members are among these control planes (`nodes`).

    `etcd_members` is etcd's full member list. Learners do not vote.
    """
    voters = [member for member in etcd_members if not member.learner]
    voting = sum(member_of(voters, node) is not None for node in nodes)
    return Quorum(members=len(voters), voting=voting)


def remove_member(talosctl: Talosctl, via: Endpoint, member: Member) -> None:
    """
    Remove an etcd member by sending the request to `via`, which is a different control plane.

    Raises TalosError if etcd rejects the request.
    """
    stop_if_interrupted(f"removing the etcd member {member.name or member.id}")
    ask(talosctl, via, "etcd", "remove-member", member.id, timeout=60)


def prepare_for_minor(
    talosctl: Talosctl, control_planes: Sequence[Endpoint], minor: Minor
) -> str | None:
    """
    Prepare the etcd cluster to accept members that run the etcd version `minor`.

    Return the reason why the cluster is not ready for such members yet, or None once it is ready.

    etcd raises its cluster version once all members are upgraded, and members with an older version
    cannot start after that. So if `minor` is older than the running version, this function enables
    an etcd downgrade, which requires all members to be up. The function keeps no state, so it can
    resume a downgrade that another run started.
    """
    silent = []
    states = []
    for node in control_planes:
        try:
            states.append((node, _state(talosctl, node)))
        except TalosError as error:
            silent.append(f"{node.name}: {error}")
    servers = [
        version.series for _, state in states if (version := parse(state.get("PROTOCOL", "")))
    ]
    if not servers:
        return "; ".join(silent) or "it does not report its version"
    via = states[0][0]
    if max(servers) <= minor:
        # Cancel a leftover downgrade: while it is enabled, etcd rejects newer members.
        _downgrade(talosctl, via, "cancel")
    if min(servers) <= minor:
        return None
    below = f"{minor.major}.{minor.minor - 1}"
    if all(state.get("STORAGE", "").startswith(f"{minor}.") for _, state in states) and (
        # The old storage version does not prove that a downgrade is enabled: right after an upgrade
        # of the members, the version is still old but about to rise.
        _DOWNGRADE_ENABLED in _downgrade(talosctl, via, "validate", below)
    ):
        return None
    stop_if_interrupted("the downgrade of etcd")
    refusal = _downgrade(talosctl, via, "enable", str(minor))
    return "; ".join([*silent, refusal or f"it is downgrading to {minor}"])


def _downgrade(talosctl: Talosctl, via: Endpoint, *words: str) -> str:
    """Run `talosctl etcd downgrade`. Return the error message, or an empty string on success."""
    try:
        ask(talosctl, via, "etcd", "downgrade", *words)
    except TalosError as error:
        return str(error)
    return ""


def minor_needed_by_data(talosctl: Talosctl, node: Endpoint) -> Minor | None:
    """
    Return the etcd minor version that is needed to read a node's etcd data, if the node's etcd
    fails to start because it is too old for that data.

    Return None if etcd is running, or fails for a different reason.
    """
    with suppress(TalosError):
        _state(talosctl, node)
        return None
    with suppress(TalosError):
        if matches := _TOO_NEW.findall(ask(talosctl, node, "logs", "etcd", "--tail=100")):
            major, minor = (int(number) for number in matches[-1] if number)
            return Minor(major, minor)
    return None


def _state(talosctl: Talosctl, node: Endpoint) -> dict[str, str]:
    """Return the node's row of `talosctl etcd status`, or an empty dict if there is none."""
    return next(iter(_table(answer(talosctl, node, "status"))), {})


def member_status(talosctl: Talosctl, node: Endpoint) -> MemberStatus:
    """Query a control plane's etcd member. A failed request becomes its `not_voting_reason`."""
    try:
        row = _state(talosctl, node)
    except TalosError as error:
        return MemberStatus(not_voting_reason=str(error))
    if not row:
        return MemberStatus(not_voting_reason="etcd reports no state")
    errors = row.get("ERRORS", "")
    leader = row.get("LEADER", "")
    reason = _ALARM.sub("", errors).strip(", ")
    is_learner = row.get("LEARNER") == "true"
    if not reason and is_learner:
        reason = "is a learner and does not vote yet"
    elif not reason and not leader.strip("0"):
        reason = "has no leader"
    return MemberStatus(
        not_voting_reason=reason,
        is_learner=is_learner,
        id=int(row["MEMBER"], 16) if _HEXADECIMAL.fullmatch(row.get("MEMBER", "")) else None,
        leader=leader,
        alarms=[Alarm(kind, int(member or 0)) for member, kind in _ALARM.findall(errors)],
        size=_bytes(row.get("DB SIZE", "")),
        size_in_use=_bytes(row.get("IN USE", "")),
    )


def _bytes(text: str) -> int:
    """Parse a size that talosctl has rounded, such as "1.7 GB". Return 0 if it is unknown."""
    match = _SIZE.match(text)
    return round(float(match[1]) * 1000 ** ("", "k", "M", "G").index(match[2])) if match else 0


def unhealthy_reasons(talosctl: Talosctl, control_planes: Sequence[Endpoint]) -> list[str]:
    """
    Return a message for each etcd problem on these control planes, or an empty list if etcd is
    healthy on all of them.

    To be healthy, each control plane must be a voting member, etcd must have no alarm, and all must
    follow the same leader.
    """
    statuses = {node.name: member_status(talosctl, node) for node in control_planes}
    reasons = [
        f"{name}: {why}" for name, status in statuses.items() if (why := status.unhealthy_reason)
    ]
    leaders = {status.leader for status in statuses.values()}
    if not reasons and len(leaders) > 1:
        reasons.append(f"no common leader: {', '.join(sorted(leaders))}")
    return reasons


def _table(text: str) -> list[dict[str, str]]:
    """Parse a talosctl table into one dict per row, splitting at the positions of the headings."""
    lines = [line for line in text.splitlines() if line.strip()]
    if not lines:
        return []
    header = lines[0]
    if not header.startswith("NODE"):
        raise OxideError(f"expected a table from talosctl, got: {header.strip()}")
    titles = _COLUMN.split(header.strip())
    starts = [header.index(title) for title in titles]
    ends = [*starts[1:], None]
    return [
        {
            title: line[start:end].strip()
            for title, start, end in zip(titles, starts, ends, strict=True)
        }
        for line in lines[1:]
    ]
