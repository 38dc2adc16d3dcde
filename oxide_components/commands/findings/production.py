"""Lists what a cluster lacks for production. docs/production.md has the same checklist."""

import json
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from ipaddress import ip_network
from typing import Final

from oxide_components.clients.kubernetes.kubeconfig import credentials, server_url
from oxide_components.clients.pulumi_errors import PulumiError
from oxide_components.cluster.state.records import AutoscaledPoolRecord, IdentityRecord
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.common.facts.naming import DEFAULT_WORKER_POOL
from oxide_components.errors import listed
from oxide_components.messages.config_commands import set_command

PAGE: Final = "docs/production.md"

RISKS: Final = {
    "one control plane": "the API is down whenever this node reboots or fails",
    "one worker": "pods have no other node to run on when this one reboots or fails",
    "no scheduled backup": "if etcd is lost, you have no recent snapshot to restore",
    "local state": "the cluster's keys are lost with this disk, and no snapshot works without them",
    "unpinned versions": "a recreated or copied stack can get different versions",
    "no deletion protection": "one `pulumi destroy` deletes the cluster",
    "adminCidrs not set": "only the IP address that created the cluster can manage it",
    "open APIs": "the whole internet can connect to the Kubernetes and Talos APIs",
    "no API endpoint": "the default kubeconfig context fails when the first control plane is down",
}
"""The checklist: the risk of each gap, by its name."""


@dataclass(frozen=True)
class Gap:
    """An unmet item of the checklist. Unlike a `Finding`, it says nothing about health."""

    name: str
    risk: str
    next_step: str


def state_backend(pulumi: PulumiCli) -> Future[str]:
    """Start looking up the URL of the state backend, which is empty if Pulumi does not tell it."""

    def look_up() -> str:
        try:
            return pulumi.backend()
        except PulumiError:
            return ""

    threads = ThreadPoolExecutor(1)
    backend = threads.submit(look_up)
    threads.shutdown(wait=False)
    return backend


def production_gaps(cluster: RecordedCluster, backend: str, selected: str | None) -> list[Gap]:
    """Judge by the state alone. `selected` is the value of `--cluster`, for the commands."""
    steps = {}
    if backend.startswith("file:"):
        steps["local state"] = "move it to a bucket or to Pulumi Cloud (docs/backups.md#the-state)"
    # A stack with only a `WorkerPool` has no identity, and does not own the other settings.
    if cluster.own.of(IdentityRecord):
        steps.update([*_availability(cluster), *_recovery(cluster), *_access(cluster)])
    return [
        Gap(name, risk, cluster.advice(steps[name], selected))
        for name, risk in RISKS.items()
        if name in steps
    ]


def _availability(cluster: RecordedCluster) -> Iterator[tuple[str, str]]:
    if sum(node.is_control_plane for node in cluster.nodes) == 1:
        yield "one control plane", _run(set_command("controlPlanes", "3"))
    workers = [node for node in cluster.nodes if not node.is_control_plane]
    if len(workers) != 1 or cluster.own.of(AutoscaledPoolRecord):
        return
    if workers[0].pool == DEFAULT_WORKER_POOL and workers[0].name.endswith("-1"):
        yield "one worker", f"to add one to the default pool, {_run(set_command('workers', '2'))}"
    else:
        yield "one worker", f"add a node to the pool {workers[0].pool} (docs/scaling.md)"


def _recovery(cluster: RecordedCluster) -> Iterator[tuple[str, str]]:
    if not cluster.own.of("kubernetes:batch/v1:CronJob"):
        yield "no scheduled backup", "set one up (docs/backups.md#scheduling-backups-to-s3)"
    if unpinned := cluster.identity.unpinned:
        yield "unpinned versions", _run(*(set_command(*setting) for setting in unpinned.items()))
    if not cluster.identity.is_protected:
        yield "no deletion protection", _run(set_command("deletionProtection", "true"))


def _access(cluster: RecordedCluster) -> Iterator[tuple[str, str]]:
    cidrs = cluster.admin_cidrs
    if cluster.identity.detects_admin_cidrs and cluster.identity.access != "private":
        command = set_command("adminCidrs", json.dumps(cidrs))
        yield "adminCidrs not set", f"add your office or VPN to this list, and {_run(command)}"
    if everyone := [cidr for cidr in cidrs if ip_network(cidr, strict=False).prefixlen == 0]:
        yield "open APIs", f"replace {listed(everyone)} in adminCidrs with your own CIDRs"
    addresses = [endpoint.address for endpoint in cluster.control_planes]
    kubeconfig = cluster.outputs["kubeconfig"]
    direct = set(map(server_url, addresses))
    if kubeconfig and len(addresses) > 1 and direct.issuperset(credentials(kubeconfig).servers):
        step = f"set apiHostname to a DNS name for {listed(addresses)}, or set api.loadBalancer"
        if cluster.has_private_access:
            step = "set api.loadBalancer to private"
        yield "no API endpoint", step


def _run(*commands: str) -> str:
    return f"run {', '.join(commands)} and `pulumi up`"
