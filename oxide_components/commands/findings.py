"""What `oxide diagnose` hears from the cluster itself: from Talos about etcd and the kubelets, from Kubernetes about backups."""

from collections.abc import Iterator, Mapping, Sequence, Sized
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from oxide_components.facts.naming import ETCD_BACKUP, ROLE_CONTROL_PLANE
from oxide_components.facts.nodes import Endpoint
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.talos import etcd
from oxide_components.talos.node_api import TalosNode
from oxide_components.talos.secret_drift import drift, drift_fix, secrets_patch
from oxide_components.talos.talosctl import Talosctl, TalosError

_TALOS_TIMEOUT = 8.0
"""Seconds that a node may take to return its machine config."""

Nodes = Sequence[Mapping[str, Any]]
"""The output `nodes` of a stack."""


@dataclass
class Finding:
    """One thing that is wrong, in one line, and what to do about it."""

    subject: str
    """Node, budget or part of the cluster that it is about."""
    problem: str
    next_step: str


def control_planes_of(nodes: Nodes) -> list[Endpoint]:
    """The control planes among the nodes of a stack's output."""
    return [
        Endpoint(
            name=node["name"],
            private_address=node["privateAddress"],
            public_address=node["publicAddress"] or node["privateAddress"],
        )
        for node in nodes
        if node["role"] == ROLE_CONTROL_PLANE
    ]


def quorum_without(control_planes: Sized, lost: Sized) -> etcd.Quorum:
    """The quorum of etcd without some of its members."""
    return etcd.Quorum(members=len(control_planes), voting=len(control_planes) - len(lost))


def etcd_findings(talosconfig: str, control_planes: Sequence[Endpoint]) -> Iterator[Finding]:
    """Control planes that say that etcd is unhealthy, or say nothing."""
    with Talosctl(talosconfig) as talosctl, ThreadPoolExecutor() as threads:
        # Each that is silent takes its time.
        answers = threads.map(lambda node: etcd.unhealthy_reasons(talosctl, [node]), control_planes)
        failed = {node: why[0] for node, why in zip(control_planes, answers, strict=True) if why}
        quorum = quorum_without(control_planes, failed)
        addresses = {node.name: node.private_address for node in failed}
        given_up = _given_up(talosctl, control_planes, addresses, "etcd")
        is_founded = quorum.voting > 0 or etcd.may_hold_data(talosctl, failed)
    for name, event in given_up.items():
        restart = f"run `talosctl -n {addresses[name]} reboot`, since nothing else starts it again"
        step = restart if is_founded else "run `pulumi up`, which bootstraps it again"
        yield Finding(name, f"Talos has given its etcd up: {event}", step)
    if not quorum.holds:
        # One cause may keep all of them from saying so.
        reasons = "; ".join(failed.values())
        yield Finding(
            "etcd",
            f"{quorum.voting} of {quorum.members} control planes say that it is healthy, and {quorum.needed} have to: {reasons}",
            "start servers that are off; run `pulumi up` if a certificate has expired; restore a snapshot only if disks are lost "
            "(docs/backups.md)",
        )
        return
    for node, reason in failed.items():
        if node.name not in given_up:
            step = f"look at `talosctl -n {node.private_address} service etcd`, or replace the node (docs/troubleshooting.md)"
            yield Finding(node.name, f"etcd: {reason.removeprefix(f'{node.name}: ')}", step)


def kubelet_findings(
    talosconfig: str, control_planes: Sequence[Endpoint], addresses: Mapping[str, str]
) -> Iterator[Finding]:
    """Those of some nodes, private addresses by name, whose kubelet Talos has given up."""
    with Talosctl(talosconfig) as talosctl:
        given_up = _given_up(talosctl, control_planes, addresses, "kubelet")
    for name, event in given_up.items():
        step = f"run `talosctl -n {addresses[name]} service kubelet start`"
        yield Finding(name, f"Talos has given its kubelet up: {event}", step)


def _given_up(
    talosctl: Talosctl,
    control_planes: Sequence[Endpoint],
    addresses: Mapping[str, str],
    service: str,
) -> dict[str, str]:
    """What happened to a service on the nodes where it has failed for good, as without its image; silent nodes tell nothing."""

    def event(name: str) -> str:
        with suppress(TalosError):
            found = TalosNode(talosctl, name, addresses[name], control_planes).service(service)
            return found.event if found.is_given_up else ""
        return ""

    with ThreadPoolExecutor() as threads:
        events = dict(zip(addresses, threads.map(event, addresses), strict=True))
    return {name: text for name, text in events.items() if text}


def secret_findings(
    talosconfig: str, nodes: Nodes, join: Mapping[str, Any], stack: str | None
) -> Iterator[Finding]:
    """Nodes whose secrets differ from those in the state. Other checks report silent nodes."""
    control_planes = control_planes_of(nodes)
    with Talosctl(talosconfig) as talosctl, ThreadPoolExecutor() as threads:

        def finding(node: Mapping[str, Any]) -> Finding | None:
            name, role, address = node["name"], node["role"], node["privateAddress"]
            with suppress(TalosError):
                live = TalosNode(talosctl, name, address, control_planes).config(_TALOS_TIMEOUT)
                if problem := drift(live, secrets_patch(join["machine_secrets"], role)):
                    fix = drift_fix(role, address, join["name"], stack or "")
                    return Finding(name, problem, fix)
            return None

        yield from filter(None, threads.map(finding, nodes))


def backup_findings(api: KubernetesApi) -> Iterator[Finding]:
    """Scheduled backups that are not made: somebody has suspended them, or the last one failed."""
    batch = "/apis/batch/v1/namespaces/kube-system"
    label = f"?labelSelector=app.kubernetes.io%2Fname%3D{ETCD_BACKUP}"
    schedules = api.items(f"{batch}/cronjobs{label}")
    if not schedules:
        return
    good = (schedules[0].get("status") or {}).get("lastSuccessfulTime", "none")
    if schedules[0]["spec"].get("suspend"):
        yield Finding(
            "backups",
            f"no backup of etcd is made any more, because the CronJob is suspended; last good one: {good}",
            f"""run `kubectl -n kube-system patch cronjob {ETCD_BACKUP} -p '{{"spec":{{"suspend":false}}}}'`""",
        )
    elif reason := _failure(
        api.items(f"{batch}/jobs{label}"),
        api.items(f"/api/v1/namespaces/kube-system/pods{label}"),
    ):
        yield Finding(
            "backups",
            f"the last backup of etcd failed: {reason}; last good one: {good}",
            "correct backup.bucket, run `pulumi up`, and try again with "
            f"`kubectl -n kube-system create job --from=cronjob/{ETCD_BACKUP} try`",
        )


def _failure(jobs: Sequence[Mapping[str, Any]], pods: Sequence[Mapping[str, Any]]) -> str:
    """Why the last job failed, in one line; empty if it did not."""
    last = max(jobs, key=lambda job: str(job["metadata"]["creationTimestamp"]), default=None)
    if last is None or last["status"].get("succeeded"):
        return ""
    reasons = [condition.get("message", "") for condition in last["status"].get("conditions", ())]
    # One that was ended after its deadline has no pod any more.
    if not last["status"].get("failed") and not reasons:
        return ""
    for pod in pods:
        owners = [owner["name"] for owner in pod["metadata"].get("ownerReferences", ())]
        if last["metadata"]["name"] in owners:
            for container in pod["status"].get("containerStatuses", ()):
                reasons.append(container["state"].get("terminated", {}).get("message", ""))
    known = [reason.strip() for reason in reasons if reason.strip()]
    return str(known[-1].splitlines()[-1]) if known else "no reason is known"
