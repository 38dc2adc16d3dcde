"""
What talosctl says about etcd, and whether its quorum can spare a member.

A control plane that does not answer is a TalosError.
"""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import urlsplit

from oxide_components.engine.progress import stop_if_interrupted
from oxide_components.errors import OxideError
from oxide_components.facts.nodes import Endpoint, PlannedNode
from oxide_components.facts.versions import Minor, parse

from .node_api import is_lost, service_of
from .talosctl import NoAnswerError, Talosctl, TalosError, ask

_DATA = "/var/lib/etcd"
_DISK = "/var/lib"
"""A directory of the same disk (Talos' EPHEMERAL partition), which is never empty once it is mounted."""

_USUAL_TIME = 3.0
"""Seconds within which etcd answers, unless it does not run or its disk is slow."""

_COLUMN = re.compile(r"\s{2,}")

# What etcd writes where its data, or its cluster, is newer than itself: schema.Validate and MustDetectDowngrade.
_TOO_NEW = re.compile(
    r'version \\*"(\d+)\.(\d+)\.\d+\\*" is not supported|determined-cluster-version": *"(\d+)\.(\d+)'
)
_GOING_BACK = "downgrade job in progress"
"""Part of etcd's answer while it is on its way back to an older minor."""


@dataclass(frozen=True, kw_only=True)
class Member:
    """One member of etcd."""

    id: str
    """Hexadecimal id, as talosctl prints and takes it."""
    name: str
    """Host name; empty for a member that was added and has never started."""
    address: str
    """Address of its peer URL; empty where none is known."""
    learner: bool = False
    """Whether it has no vote yet."""


def holds_data(talosctl: Talosctl, node: Endpoint) -> bool:
    """Whether a control plane's disk holds an etcd member, running or not. One that has not mounted it cannot tell: TalosError."""
    found = _entries(talosctl, node, _DATA)
    if found is None:
        # The Talos API answers before the disk is mounted, and keeps answering where it cannot be.
        if not _entries(talosctl, node, _DISK):
            raise TalosError(f"{node.name} has not mounted its disk ({_DISK} is empty)")
        found = _entries(talosctl, node, _DATA)
    return found is not None and "member" in found


def keeps_data(talosctl: Talosctl, node: Endpoint) -> bool:
    """The same where a reset may be under way, until whose end the disk shows the old data: TalosError then."""
    if "stage: resetting" in ask(talosctl, node, "get", "machinestatus", "--output=yaml"):
        raise TalosError("its reset has not ended")
    return holds_data(talosctl, node)


def may_hold_data(talosctl: Talosctl, control_planes: Iterable[Endpoint]) -> bool:
    """Whether etcd may have been founded on these control planes. One that cannot tell counts as a member."""
    with suppress(TalosError):
        return any(holds_data(talosctl, node) for node in control_planes)
    return True


def _entries(talosctl: Talosctl, node: Endpoint, directory: str) -> list[str] | None:
    """Names in a directory; None where it does not exist."""
    try:
        listing = ask(talosctl, node, "list", directory)
    except TalosError as error:
        if "no such file" in str(error) + error.output:
            return None
        raise
    rows = [line.split() for line in listing.splitlines() if line.strip()]
    return [row[-1] for row in rows if row[-1] != "." and row != ["NODE", "NAME"]]


def answer(talosctl: Talosctl, node: Endpoint, what: str) -> str:
    """
    What a control plane's own etcd answers to a question.

    If etcd does not run, Talos does not answer, or reports a missing certificate. The error then
    has the service's own event, such as "Waiting for time sync".
    """
    try:
        return ask(talosctl, node, "etcd", what, timeout=_USUAL_TIME)
    except TalosError as error:
        is_slow = isinstance(error, NoAnswerError)
        if not is_slow and is_lost(error):
            raise
        found = service_of(ask(talosctl, node, "service", "etcd"))
        if not found.is_running:
            raise TalosError(f"etcd does not run on {node.name} ({found})") from None
        if not is_slow:
            raise
    return ask(talosctl, node, "etcd", what)


def members(talosctl: Talosctl, via: Endpoint) -> list[Member]:
    """The members as one control plane sees them. An empty list would prove nothing: TalosError."""
    rows = _table(answer(talosctl, via, "members"))
    if not rows:
        raise TalosError(f"{via.name} has not listed any etcd member")
    return [
        Member(
            id=row.get("ID", ""),
            name=row.get("HOSTNAME", ""),
            # The first of several comma-separated URLs.
            address=urlsplit(row.get("PEER URLS", "").split(",")[0]).hostname or "",
            learner=row.get("LEARNER") == "true",
        )
        for row in rows
    ]


def members_of_any(talosctl: Talosctl, control_planes: Sequence[Endpoint]) -> list[Member]:
    """The members as the first control plane sees them that tells."""
    error = TalosError("no control plane to ask for the members of etcd")
    for via in control_planes:
        try:
            return members(talosctl, via)
        except TalosError as caught:
            error = caught
    raise error


def member_of(found: Sequence[Member], node: Endpoint | PlannedNode) -> Member | None:
    """The member that runs on a node, by name or, for one that has never started, by address."""
    address = node.private_address
    for member in found:
        if member.name == node.name or (address and member.address == address):
            return member
    return None


@dataclass(frozen=True, kw_only=True)
class Quorum:
    """Votes of some control planes that are healthy, among all that etcd counts."""

    members: int
    """Members that have a vote."""
    voting: int
    """Votes of these control planes."""

    @property
    def needed(self) -> int:
        """Votes without which etcd stands still."""
        return self.members // 2 + 1

    @property
    def holds(self) -> bool:
        """Whether etcd continues with these alone."""
        return self.voting >= self.needed


def quorum_of(found: Sequence[Member], nodes: Sequence[Endpoint]) -> Quorum:
    """What the members give these control planes; a learner has no vote yet."""
    voters = [member for member in found if not member.learner]
    voting = sum(member_of(voters, node) is not None for node in nodes)
    return Quorum(members=len(voters), voting=voting)


def remove_member(talosctl: Talosctl, via: Endpoint, member: Member) -> None:
    """Remove a member that cannot leave by itself. Where etcd refuses, that is a TalosError too."""
    stop_if_interrupted(f"removing the etcd member {member.name or member.id}")
    ask(talosctl, via, "etcd", "remove-member", member.id, timeout=60)


def prepare_for_minor(
    talosctl: Talosctl, control_planes: Sequence[Endpoint], minor: Minor
) -> str | None:
    """
    Have etcd take members of this minor, and say why none may start yet; None once one may.

    A cluster of etcd follows its oldest member to a newer minor by itself, and no older member starts in it any more. The way back
    has to be asked for while all members are there. Nothing is remembered: whatever another run has begun, etcd tells.
    """
    silent, states = [], []
    for node in control_planes:
        try:
            states.append((node, _state(talosctl, node)))
        except TalosError as error:
            silent.append(f"{node.name}: {error}")
    servers = [found.series for _, state in states if (found := parse(state.get("PROTOCOL", "")))]
    if not servers:
        return "; ".join(silent) or "it does not tell its version"
    via = states[0][0]
    if max(servers) <= minor:
        # A way back that was given up would keep new members out.
        _downgrade(talosctl, via, "cancel")
    if min(servers) <= minor:
        return None
    below = f"{minor.major}.{minor.minor - 1}"
    if all(state.get("STORAGE", "").startswith(f"{minor}.") for _, state in states) and (
        # Otherwise the cluster may be about to follow members that have just become newer.
        _GOING_BACK in _downgrade(talosctl, via, "validate", below)
    ):
        return None
    stop_if_interrupted("the downgrade of etcd")
    refusal = _downgrade(talosctl, via, "enable", str(minor))
    return "; ".join([*silent, refusal or f"it goes back to {minor}"])


def _downgrade(talosctl: Talosctl, via: Endpoint, *words: str) -> str:
    """Why etcd refuses; empty where it does not."""
    try:
        ask(talosctl, via, "etcd", "downgrade", *words)
    except TalosError as error:
        return str(error)
    return ""


def left_behind_by(talosctl: Talosctl, node: Endpoint) -> Minor | None:
    """Minor of etcd that a control plane's data belongs to, where its own etcd is older and does not start for that reason."""
    with suppress(TalosError):
        _state(talosctl, node)
        return None
    with suppress(TalosError):
        if found := _TOO_NEW.findall(ask(talosctl, node, "logs", "etcd", "--tail=100")):
            major, minor = (int(number) for number in found[-1] if number)
            return Minor(major, minor)
    return None


def _state(talosctl: Talosctl, node: Endpoint) -> dict[str, str]:
    """What a control plane's own member says of itself; empty for nothing."""
    return next(iter(_table(answer(talosctl, node, "status"))), {})


def unhealthy_reasons(talosctl: Talosctl, control_planes: Sequence[Endpoint]) -> list[str]:
    """
    Why these control planes cannot do without any other member; empty when they can.

    Every one of them must be a healthy voting member, and all must follow the same leader.
    """
    reasons, leaders = [], set()
    for node in control_planes:
        try:
            row = _state(talosctl, node)
        except TalosError as error:
            reasons.append(f"{node.name}: {error}")
            continue
        if not row:
            reasons.append(f"{node.name}: etcd reports no state")
            continue
        leaders.add(row.get("LEADER", ""))
        if row.get("ERRORS"):
            reasons.append(f"{node.name}: {row['ERRORS']}")
        elif row.get("LEARNER") == "true":
            reasons.append(f"{node.name}: is a learner and does not vote yet")
        elif row.get("LEADER", "").strip("0") == "":
            reasons.append(f"{node.name}: knows no leader")
    if not reasons and len(leaders) > 1:
        reasons.append(f"no common leader: {', '.join(sorted(leaders))}")
    return reasons


def is_full(reason: str | None) -> bool:
    """Whether a reason from `unhealthy_reasons` has the alarm of a database at its quota."""
    return "NOSPACE" in (reason or "")


def _table(text: str) -> list[dict[str, str]]:
    """Rows of a table that talosctl printed; cells are cut out by the places of the headings."""
    lines = [line for line in text.splitlines() if line.strip()]
    if not lines:
        return []
    header = lines[0]
    if not header.startswith("NODE"):
        raise OxideError(f"talosctl printed no table but: {header.strip()}")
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
