"""Detects problems with etcd: failed members, a lost quorum, alarms and a nearly full database."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from oxide_components.clients.talos.etcd import NO_SPACE, MemberStatus, Quorum
from oxide_components.clients.talos.node_api import etcd_query
from oxide_components.cluster.bootstrap.restore_request import ANOTHER_SNAPSHOT
from oxide_components.cluster.machine_config.config_diff import documents_by_name
from oxide_components.commands.survey.cluster import Survey
from oxide_components.commands.survey.nodes import NodeReport
from oxide_components.common.facts.versions import has_etcd_controllers
from oxide_components.common.formats.paths import value_at
from oxide_components.errors import listed

from .finding import Finding, Severity

_QUOTA: Final = "cluster.etcd.extraArgs.quota-backend-bytes"
_DEFAULT_QUOTA: Final = 2 * 1024**3
_NEARLY_FULL: Final = 0.8

_Answer = tuple[NodeReport, MemberStatus]


def etcd_findings(survey: Survey) -> Iterator[Finding]:
    members = [
        node
        for node in survey.nodes
        if node.observed.is_control_plane and node.recorded and node.recorded.has_server
    ]
    yield from _votes(survey, members)
    answers = [(node, node.member) for node in members if node.member and node.member.is_voting]
    yield from _space(answers)
    yield from _corruption(survey, answers)


def failed_start_finding(survey: Survey, node: NodeReport) -> Finding:
    """Explain a node that `has_failed_etcd`."""
    service = node.etcd_service
    if service and service.has_rejected_snapshot:
        return Finding(node.name, f"etcd rejects the snapshot: {service.event}", ANOTHER_SNAPSHOT)
    if service and service.is_retried:
        step = (
            "Talos tries again each minute. If a change to the settings caused this, revert it, "
            "and run `pulumi up`"
        )
        return Finding(node.name, f"etcd cannot start: {service.event}", step)
    step = f"run `talosctl -n {node.address} reboot`: Talos retries etcd only after a reboot"
    if not survey.may_have_etcd_data:
        step = "run `pulumi up`, which bootstraps it again"
    return Finding(node.name, f"Talos has stopped retrying etcd: {node.given_up['etcd']}", step)


def _votes(survey: Survey, members: Sequence[NodeReport]) -> Iterator[Finding]:
    failed = [node for node in members if node.observed.is_voting is False]
    yield from (failed_start_finding(survey, node) for node in failed if node.has_failed_etcd)
    quorum = Quorum(members=len(members), voting=len(members) - len(failed))
    # A control plane that has not joined yet is no voter. Only a quorum keeps a leader.
    has_leader = any(node.observed.is_voting for node in members)
    if failed and not (quorum.holds or has_leader):
        reasons = (
            f"{node.name}: "
            f"{node.member.not_voting_reason if node.member else node.observed.down_reason}"
            for node in failed
        )
        yield Finding(
            "etcd",
            f"has no quorum: {len(failed)} of {quorum.members} members are not healthy, but "
            f"{quorum.needed} must be healthy. {'; '.join(reasons)}",
            "start any control planes that are off. If a change to the settings broke etcd, revert "
            "it. Then run `pulumi up`. Restore a snapshot only if etcd's data is lost, wiped or "
            "corrupt (docs/restore.md#which-case-is-mine)",
        ).as_consequence(when=survey.is_control_plane_changing)
        return
    learners = [node.name for node in failed if node.is_learner]
    for node in failed:
        if node.member and not node.has_failed_etcd:
            step = _member_fix(node, learners)
            yield Finding(node.name, f"etcd: {node.member.not_voting_reason}", step)


def _member_fix(node: NodeReport, learners: Sequence[str]) -> str:
    replacement = f"run `oxide replace {node.name}`, which erases the disk"
    talosctl = f"talosctl -n {node.address}"
    if node.name in learners and has_etcd_controllers(node.observed.talos_version):
        return (
            "Talos promotes it once it has caught up. If it is still a learner in ten minutes, run "
            f"`{talosctl} reboot`: it then joins from scratch. If that does not help, {replacement}"
        )
    if node.name in learners:
        # Talos promotes a member only in the start of etcd that has found its data directory empty.
        return (
            "Talos retries the promotion for ten minutes after the node has joined, and never "
            f"after a reboot. Wait that long. If it is still a learner, {replacement}"
        )
    step = (
        f"look at `{talosctl} {etcd_query(node.etcd_service)}`, and try `{talosctl} reboot`. "
        f"If that does not help, {replacement}"
    )
    if learners:
        return f"if it is new, it joins by itself once {listed(learners)} votes. Otherwise {step}"
    return step


def _space(answers: Sequence[_Answer]) -> Iterator[Finding]:
    if not answers:
        return
    members = [member for _, member in answers]
    size = max(member.size for member in members)
    in_use = max(member.size_in_use for member in members)
    quota = min(_quota(report.observed.config) for report, _ in answers)
    is_full = any(member.is_full for member in members)
    if not is_full and size < _NEARLY_FULL * quota:
        return
    disarm = _disarm(answers[0][0])
    if in_use < _NEARLY_FULL * quota:
        commands = [f"talosctl -n {report.address} etcd defrag" for report, _ in answers]
        step = f"run `{' && '.join([*commands, *[disarm] * is_full])}`"
    else:
        versions = [report.observed.talos_version for report, _ in answers]
        is_live = all(map(has_etcd_controllers, versions))
        effect = "restarts etcd" if is_live else "reboots the control planes"
        larger = (
            f'set {_QUOTA} to "{2 * max(quota, size)}" in talos.patches.controlPlanes, and run '
            f"`pulumi up`, which {effect}"
        )
        # Deleting objects does not help a full etcd: Kubernetes cannot compact it without a write.
        step = (
            f"{larger}. Each time the update waits for a node, run `{disarm}`"
            if is_full
            else f"delete unused Kubernetes objects, or {larger}"
        )
        step = f"defragmenting would not free enough space: {step}"
    usage = (
        f"{size / 1e6:.0f} MB of its quota of {quota / 1e6:.0f} MB ({in_use / 1e6:.0f} MB in use)"
    )
    if is_full:
        problem = f"etcd is full and rejects writes (alarm {NO_SPACE}): it takes {usage}"
        yield Finding("etcd database", problem, step)
    else:
        problem = f"takes {usage}. etcd rejects writes when it reaches the quota"
        yield Finding("etcd database", problem, step, Severity.WARNING)


def _quota(config: str | None) -> int:
    with suppress(TypeError, ValueError):
        quota = int(value_at(documents_by_name(config or "").get("", {}), _QUOTA))
        # A negative value disables the quota.
        return 2**63 if quota < 0 else quota or _DEFAULT_QUOTA
    return _DEFAULT_QUOTA


def _corruption(survey: Survey, answers: Sequence[_Answer]) -> Iterator[Finding]:
    alarms = {alarm for _, member in answers for alarm in member.alarms if alarm.kind != NO_SPACE}
    if not alarms:
        return
    ids = {alarm.member for alarm in alarms}
    corrupt = [report for report, member in answers if member.id in ids]
    intact = [report for report, member in answers if member.id not in ids]
    kinds = " and ".join(sorted({alarm.kind for alarm in alarms}))
    problem = f"etcd rejects requests (alarm {kinds})"
    step = (
        f"look at `talosctl -n {answers[0][0].address} etcd alarm list`. If most members are "
        "affected, restore a snapshot: docs/restore.md, 'The control planes run, etcd is lost'"
    )
    quorum = Quorum(members=len(survey.cluster.control_planes), voting=len(intact))
    if len(corrupt) == len(ids) and quorum.holds:
        names = [node.name for node in corrupt]
        problem += f", because the data of {listed(names)} differs from that of the other members"
        # Stop the corrupt members first, so that they serve no request once the alarm is cleared.
        commands = [f"talosctl -n {node.address} shutdown --force" for node in corrupt]
        commands += [_disarm(intact[0]), f"oxide replace {' '.join(names)}"]
        step = "run " + ", then ".join(f"`{command}`" for command in commands)
    yield Finding("etcd data", problem, step)


def _disarm(via: NodeReport) -> str:
    return f"talosctl -n {via.address} etcd alarm disarm"
