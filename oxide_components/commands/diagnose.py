"""`oxide diagnose`: what is wrong with a cluster, and what to do next."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict
from functools import partial
from typing import Any
from urllib.parse import urlsplit

from hcloud import Client

from oxide_components.cluster.admin_address import stranger_address
from oxide_components.errors import OxideError
from oxide_components.facts.naming import (
    LABEL_POOL,
    NODE_GROUP_LABEL,
    ROLE_CONTROL_PLANE,
    is_dns_name,
    node_name,
)
from oxide_components.hetzner import api as hetzner_api
from oxide_components.hetzner.api import SERVER, explained
from oxide_components.hetzner.lost_objects import View
from oxide_components.kubernetes.api import KubernetesApi
from oxide_components.kubernetes.objects import not_ready_reason
from oxide_components.settings.account import Account
from oxide_components.settings.hetzner_client import ERRORS, by_id, way_out

from .accounts import Accounts, token_fix, token_source
from .findings import (
    Finding,
    Nodes,
    backup_findings,
    control_planes_of,
    etcd_findings,
    kubelet_findings,
    quorum_without,
    secret_findings,
)
from .stack import PulumiCli, exported, for_stack, identities_of

_API_TIMEOUT = 5.0
"""Seconds that a server of the Kubernetes API may take for one answer."""


def findings(pulumi: PulumiCli) -> list[Finding]:
    """Everything that is wrong with the stack's cluster, causes before their consequences."""
    outputs = pulumi.outputs("nodes", "kubeconfig", "talosconfig")
    nodes = outputs["nodes"]
    deployment = exported(pulumi, "--show-secrets")
    accounts = Accounts(pulumi, deployment)
    account = accounts.of(_identity(deployment, outputs))
    hetzner = hetzner_api.client(account)
    try:
        found = list(
            _at_hetzner(account, accounts.view(account, deployment), nodes, outputs.get("join"))
        )
    except ERRORS as error:
        found = [Finding("Hetzner", f"does not answer: {error}", way_out(error))]
    talosconfig, control_planes = outputs["talosconfig"], control_planes_of(nodes)
    kubelets = partial(kubelet_findings, talosconfig, control_planes)
    api = KubernetesApi(outputs["kubeconfig"], timeout=_API_TIMEOUT)
    silent = {server: api.not_ready_reason(server) for server in api.servers}
    own = {node.public_address for node in control_planes}
    direct = [reason for server, reason in silent.items() if urlsplit(server).hostname in own]
    # A load balancer may let everybody in.
    is_kept_out = all(direct or silent.values())
    stranger = list(_access(outputs.get("adminCidrs") or [])) if is_kept_out else []
    found += stranger or _probe("etcd", etcd_findings(talosconfig, control_planes), found)
    if not stranger and (join := outputs.get("join")):
        named = {one.subject for one in found}
        running = [one for one in nodes if one["name"] not in named and "etcd" not in named]
        found += _probe("secrets", secret_findings(talosconfig, running, join, pulumi.stack), found)
    if all(silent.values()):
        if stranger:
            # Whatever else cannot be reached from here may be healthy.
            return found
        # Their kubelets start the API servers.
        addresses = {node.name: node.private_address for node in control_planes}
        found += _probe("kubelets", kubelets(addresses), found)
        reasons = "; ".join(f"{server}: {reason}" for server, reason in silent.items())
        step = "solve what stands above; without anything above, run `pulumi up`"
        return [*found, Finding("Kubernetes API", f"does not answer: {reasons}", step)]
    named = {one.subject for one in found}
    left = [node for node in nodes if node["name"] not in named]
    found += _probe("nodes", _nodes(api, left, kubelets), found)
    if not stranger:
        found += _probe("addresses", _addresses(hetzner, silent, nodes), found)
    found += _probe("budgets", _budgets(api), found)
    return found + _probe("backups", backup_findings(api), found)


def _identity(deployment: Mapping[str, Any], outputs: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the identity resource of the cluster with these outputs; empty if it is unknown."""
    urn = (outputs.get("join") or {}).get("identity")
    return next((one for one in identities_of(deployment) if urn in (None, one["urn"])), {})


def _probe(subject: str, probe: Iterator[Finding], causes: Sequence[Finding]) -> list[Finding]:
    """What a generator finds, or why it fails. Further findings about the subjects of the causes are taken for consequences and left out."""
    named = {one.subject for one in causes}
    try:
        return [one for one in probe if one.subject not in named]
    except OxideError as error:
        step = "solve what stands above, then try again"
        return [Finding(subject, f"cannot be looked at: {error}", step)]


def _at_hetzner(
    account: Account, view: View, nodes: Nodes, join: Mapping[str, Any] | None
) -> Iterator[Finding]:
    if view.is_elsewhere:
        yield Finding(
            "Hetzner",
            f"{token_source(account)} is of a project that has nothing of this cluster",
            f"set {token_fix(account)}. Do not run `pulumi refresh` before that: it would remove the cluster from the state",
        )
        return
    yield from _servers(view.servers_of_nodes, nodes)
    # Another program may have further pools.
    pools = {node["pool"] for node in nodes}
    for (type_token, _), found in view.unrecorded.items():
        if type_token == SERVER and found.labels.get(LABEL_POOL) in pools:
            step = "run `oxide recover`, which takes it over again; it stays as it is"
            name = node_name(found.name, found.labels)
            yield Finding(name, "the stack's state does not know its server", step)
    # Existing nodes do without the image that they came from, so that only the next new one would notice.
    for architecture, id_ in ((join or {}).get("images") or {}).items():
        image = by_id(hetzner_api.client(account).images, id_)
        if (status := image.status if image else "gone") != "available":
            step = "run `pulumi up --refresh`; if talos.image names it, make that snapshot again"
            problem = f"snapshot {id_} is {status}, and no new server can boot without it"
            yield Finding(f"Talos image for {architecture}", problem, step)


def _servers(known: Mapping[str, Any], nodes: Nodes) -> Iterator[Finding]:
    servers = {node["name"]: known.get(node["name"]) for node in nodes}
    restore = "bring them back with a snapshot: docs/backups.md, 'All control planes are lost'"
    if nodes and not any(servers.values()):
        yield Finding("Hetzner", "has none of the cluster's servers", restore)
        return
    control_planes = [node["name"] for node in nodes if node["role"] == ROLE_CONTROL_PLANE]
    lost = [name for name in control_planes if servers[name] is None]
    if lost and not quorum_without(control_planes, lost).holds:
        yield Finding("etcd", f"has lost its quorum: {', '.join(lost)} have no server", restore)
        servers = {name: server for name, server in servers.items() if name not in lost}
    for name, server in servers.items():
        if server is None:
            step = "run `pulumi up --refresh`, which makes it anew"
            yield Finding(name, "has no server at Hetzner any more", step)
        elif server.status == server.STATUS_OFF:
            step = f"start it: `hcloud server poweron {server.name}`"
            yield Finding(name, "its server is off", step)
        elif server.status != server.STATUS_RUNNING:
            yield Finding(name, f"its server is {server.status}", "wait, then look again")
    yield from _moved(servers, nodes)


def _moved(servers: Mapping[str, Any], nodes: Nodes) -> Iterator[Finding]:
    """Nodes whose public address is not the recorded one any more."""
    for node in nodes:
        server, recorded = servers.get(node["name"]), node.get("publicAddress")
        if not server or not recorded:
            continue
        address = server.public_net.ipv4.ip if server.public_net.ipv4 else "no public address"
        if address != recorded:
            # Those of control planes are objects of their own in the state.
            is_kept = node["role"] == ROLE_CONTROL_PLANE
            step = f"run `{'oxide recover' if is_kept else 'pulumi up --refresh'}`"
            yield Finding(node["name"], f"has {address} at Hetzner in place of {recorded}", step)


def _access(admitted: Sequence[str]) -> Iterator[Finding]:
    """Only where nothing answers: who gets through need not care from where."""
    if admitted and (address := stranger_address(admitted)):
        wanted = json.dumps([*admitted, f"{address}/32"])
        yield Finding(
            "firewall",
            f"does not admit your address {address}, but {', '.join(admitted)}",
            f"run `pulumi config set adminCidrs '{wanted}'`, then `pulumi up --target '**Firewall**'`",
        )


def _nodes(
    api: KubernetesApi, nodes: Nodes, kubelets: Callable[[Mapping[str, str]], Iterable[Finding]]
) -> Iterator[Finding]:
    known = {one.name: one for one in api.list_nodes()}
    autoscaled = [one for one in known.values() if NODE_GROUP_LABEL in one.labels]
    addresses = {node["name"]: node["privateAddress"] for node in nodes}
    addresses |= {one.name: one.internal_address for one in autoscaled}
    silent = {name: ip for name, ip in addresses.items() if not_ready_reason(known.get(name))}
    for finding in kubelets(silent) if silent else ():
        del addresses[finding.subject]
        yield finding
    for name, address in addresses.items():
        found, talosctl = known.get(name), f"talosctl -n {address}"
        if found is None:
            # Somebody may have deleted it. Only a kubelet that starts registers its node.
            step = f"run `{talosctl} service kubelet restart`, and look at `{talosctl} logs kubelet` if that does not help"
            yield Finding(name, "its server runs, but Kubernetes has no such node", step)
        elif reason := not_ready_reason(found) or found.no_network_reason:
            step = f"look at `{talosctl} dmesg` and `{talosctl} service kubelet`"
            yield Finding(name, reason, step)
        elif found.is_cordoned:
            fix = (
                "`pulumi up`, which resumes the change"
                if found.is_marked
                else f"`kubectl uncordon {name}`"
            )
            yield Finding(name, "takes no new pods: it is cordoned", f"run {fix}")


def _addresses(
    hetzner: Client, silent: Mapping[str, str | None], nodes: Nodes
) -> Iterator[Finding]:
    """Addresses of the Kubernetes API that do not serve, while others do."""
    failed = {urlsplit(server).hostname: reason for server, reason in silent.items() if reason}
    if not failed:
        return
    look = "look at `talosctl -n {privateAddress} dmesg`"
    owners = {
        node["publicAddress"] or node["privateAddress"]: (node["name"], look.format_map(node))
        for node in nodes
    }
    is_public = any(node["publicAddress"] for node in nodes if node["role"] == ROLE_CONTROL_PLANE)
    with explained("load balancers"):
        balancers = hetzner.load_balancers.get_all()
    for one in balancers:
        step = f"run `pulumi up`; `hcloud load-balancer describe {one.id}` tells which control planes it finds healthy"
        owner = f"load balancer {one.name}", step
        if one.public_net.enabled:
            owners |= {one.public_net.ipv4.ip: owner, one.public_net.ipv6.ip: owner}
        for link in one.private_net or ():
            owners[link.ip] = owner
            if is_public and not one.public_net.enabled:
                # It serves its network, and this machine need not be in there.
                failed.pop(link.ip, None)
    for address, reason in failed.items():
        if address not in owners and not is_dns_name(str(address)):
            # Hetzner does not show whose it is.
            continue
        subject, step = owners.get(address, (str(address), "check its DNS record"))
        yield Finding(subject, f"the Kubernetes API does not answer at {address}: {reason}", step)


def _budgets(api: KubernetesApi) -> Iterator[Finding]:
    """Budgets that would hold up the drain of a node."""
    for budget in api.items("/apis/policy/v1/poddisruptionbudgets"):
        status = budget.get("status") or {}
        if status.get("expectedPods") and not status.get("disruptionsAllowed"):
            name = f"{budget['metadata']['namespace']}/{budget['metadata']['name']}"
            yield Finding(
                f"budget {name}",
                f"lets no pod go: {status.get('currentHealthy', 0)} are well and {status.get('desiredHealthy', 0)} have to "
                "be, so that no node with these pods can be drained",
                "add a replica, mend the pods that are not well, or change the budget",
            )


def diagnose(pulumi: PulumiCli, *, as_json: bool) -> int:
    """Print what is wrong; 0 where nothing is."""
    found = findings(pulumi)
    for one in found:
        one.next_step = for_stack(one.next_step, pulumi.stack)
    if as_json:
        print(json.dumps([asdict(one) for one in found], indent=2))
    elif not found:
        print("everything is well")
    else:
        print("\n".join(f"{one.subject}: {one.problem}\n  -> {one.next_step}" for one in found))
    return 1 if found else 0
