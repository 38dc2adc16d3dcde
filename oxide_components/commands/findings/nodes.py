"""Detects problems with the nodes, with etcd, and with this machine's access to the cluster."""

import json
import shlex
from collections.abc import Iterable, Iterator, Sequence
from typing import Final
from urllib.parse import urlsplit

from oxide_components.clients.kubernetes.stale_nodes import (
    is_stale,
    registration_command,
    stale_node_fix,
)
from oxide_components.clients.talos.controllers import FIX
from oxide_components.cluster.identity.protections import has_encryption_setting
from oxide_components.cluster.machine_config.secret_drift import drift, drift_fix, secrets_patch
from oxide_components.cluster.machine_config.volume_changes import encrypted_volumes
from oxide_components.cluster.nodes.unreachable import boot_menu_advice
from oxide_components.cluster.state.records import (
    AutoscaledPoolRecord,
    ConfigCheckRecord,
    FirewallRecord,
    IdentityRecord,
)
from oxide_components.commands.firewall.way_back import firewall_update, way_back
from oxide_components.commands.survey.cluster import Survey
from oxide_components.commands.survey.nodes import NodeReport
from oxide_components.common.facts.firewall_rules import (
    covers_port,
)
from oxide_components.common.facts.naming import LABEL_CONFIG, LABEL_POOL, is_dns_name
from oxide_components.common.facts.ports import TALOS_API_PORT
from oxide_components.errors import listed

from .finding import Finding, Severity
from .hetzner import NEEDS_OTHERS, fits_disk, is_replaceable, kind_of
from .load_balancer import repair_step
from .versions import kubernetes_fix, talos_fix

_OUT_OF_SERVICE: Final = "node.kubernetes.io/out-of-service"


def access_findings(survey: Survey) -> Iterator[Finding]:
    """Yield a finding if no running control plane responds, usually because of the firewall."""
    running = [
        node for node in survey.nodes if node.observed.is_control_plane and not node.is_stopped
    ]
    if survey.is_reachable or not running:
        return
    admitted = survey.cluster.admin_cidrs
    state = survey.cluster.state
    open_it = firewall_update(state)
    if survey.cluster.has_private_access:
        fix = way_back(state, has_control_planes=survey.cluster.has_own_control_planes)
        yield Finding(
            "control planes",
            "do not answer at their private addresses. api.access is private, so your VPN is "
            "probably not connected",
            f"connect your VPN. If it is down, {fix}",
            Severity.UNKNOWN,
        )
    elif lost := _lost_admin_cidrs(survey):
        problem = f"was changed outside Pulumi, and no longer allows {listed(lost)} to reach the Talos API"
        step = f"run {open_it.replace('--target', '--refresh --target')}"
        yield Finding("firewall", problem, step, Severity.UNKNOWN)
    elif address := survey.refused_address:
        wanted = json.dumps([*admitted, f"{address}/32"])
        step = f"run `pulumi config set adminCidrs '{wanted}'`, then {open_it}"
        if any(firewall.allows_current for firewall in survey.cluster.own.of(FirewallRecord)):
            step = f"run {open_it}"
        yield Finding(
            "firewall",
            f"does not allow your IP address {address}, only {', '.join(admitted)}",
            f"for temporary access, run `oxide firewall open`. To allow it permanently instead, {step}",
            Severity.UNKNOWN,
        )
    else:
        yield Finding(
            "control planes",
            "neither the Talos API nor the Kubernetes API answers from this machine",
            f"check your connection. If adminCidrs (now: {', '.join(admitted) or 'none'}) does not "
            "include your IP address, run `oxide firewall open`. If that does not help, see "
            "docs/troubleshooting.md#no-control-plane-answers",
            Severity.UNKNOWN,
        ).as_consequence(when=survey.is_control_plane_changing)


def _lost_admin_cidrs(survey: Survey) -> list[str]:
    """
    Return the CIDRs that may reach the Talos API according to the firewall rules in the state, but
    that the actual firewall at Hetzner no longer allows.
    """
    recorded = {
        firewall.hetzner_name: firewall.sources_by_port
        for firewall in survey.cluster.own.of(FirewallRecord)
    }
    lost = set[str]()
    if survey.servers:
        for firewall in survey.servers.firewalls:
            before = recorded.get(firewall.name, ())
            after = [(rule.port, rule.source_ips) for rule in firewall.rules]
            lost |= _to_talos(before) - _to_talos(after)
    return sorted(lost)


def _to_talos(rules: Iterable[tuple[str | None, Sequence[str] | None]]) -> set[str]:
    matching = (cidrs for port, cidrs in rules if covers_port(port or "", TALOS_API_PORT))
    return {*(cidrs or ()) for cidrs in matching}


def secret_findings(survey: Survey) -> Iterator[Finding]:
    secrets = survey.cluster.join.get("machine_secrets")
    cluster = survey.cluster
    for node in survey.nodes:
        own = node.recorded
        live = node.observed.config
        # If the node's machine config equals the desired config, its secrets are correct too. Skip
        # the comparison of secrets in that case, because parsing the config is slow.
        if not (secrets and own and live) or (own.wanted and "config" not in node.drift):
            continue
        # During a CA rotation, use the node's desired config: the secrets in the stack outputs can
        # be those of the previous update.
        wanted = own.wanted.config if cluster.keyring and own.wanted else ""
        if problem := drift(live, wanted or secrets_patch(secrets, own.role)):
            fix = drift_fix(own.role, node.address, cluster.name, cluster.stack or "")
            yield Finding(node.name, problem, fix)


def health_findings(survey: Survey) -> Iterator[Finding]:
    for report in survey.nodes:
        kind = kind_of(survey, report)
        # Ignore autoscaled servers that have not joined: the autoscaler deletes them itself.
        is_other = kind in ("autoscaled", "external") and report.observed.node
        if is_other or (kind == "declared" and not report.is_stopped):
            causes = list(_causes(report))
            yield from causes
            if all(cause.severity == Severity.WARNING for cause in causes):
                yield from _health(survey, report)


def _causes(report: NodeReport) -> Iterator[Finding]:
    """Yield the causes that Talos names. They take the place of the symptoms."""
    for section, problem in report.config_problems.items():
        severity = Severity.PROBLEM if section.is_needed_at_boot else Severity.WARNING
        yield Finding(report.name, problem, f"{FIX}, and run `pulumi up`", severity)
    if report.stopped_component and report.observed.is_registered is None and not report.given_up:
        step = "unless the node is still starting, correct the cause, and then run `pulumi up`"
        yield Finding(report.name, report.stopped_component, step)


def _health(survey: Survey, report: NodeReport) -> Iterator[Finding]:
    name = report.name
    seen = report.observed
    talosctl = f"talosctl -n {report.address}"
    if event := report.given_up.get("kubelet"):
        step = f"run `{talosctl} service kubelet start`"
        yield Finding(name, f"Talos has stopped retrying the kubelet: {event}", step)
    elif seen.is_registered is False:
        step = (
            f"run `{registration_command(name, report.address)}`, and look at "
            f"`{talosctl} logs kubelet` if that does not help"
        )
        if seen.is_talos_silent and report.recorded:
            step = f"its Talos API does not answer. {_restart_advice(survey, report)}"
        yield Finding(name, "its server is running, but it has no Node object in Kubernetes", step)
    elif report.unhealthy and not (seen.has_etcd_alarm and report.unhealthy.startswith("etcd:")):
        step = f"look at `{talosctl} dmesg` and `{talosctl} service kubelet`"
        if seen.is_talos_silent and report.recorded:
            step = f"its Talos API does not answer. {_restart_advice(survey, report)}"
        yield Finding(name, report.unhealthy, step)
    elif report.is_ready and (boot := report.unfinished_boot):
        yield Finding(name, boot.reason, boot.fix)
    elif seen.node and seen.node.is_cordoned:
        resume = "run `pulumi up`, which resumes the change"
        step = resume if seen.node.has_cordon_annotation else f"run `kubectl uncordon {name}`"
        finding = Finding(name, "accepts no new pods: it is cordoned", step)
        yield finding.as_consequence(when=seen.node.has_cordon_annotation)


def _restart_advice(survey: Survey, report: NodeReport) -> str:
    name = report.name
    server = report.server
    advice = f"Run `hcloud server reset {shlex.quote(server.name) if server else name}`"
    if server:
        advice = boot_menu_advice(name, server, report.address) or advice
    if is_replaceable(survey, report):
        advice += (
            f". If the node is not Ready after ten minutes, run `oxide replace {name}`, "
            "which erases the disk"
        )
    return advice


def provider_id_findings(survey: Survey) -> Iterator[Finding]:
    for report in survey.nodes:
        if report.server and report.is_ready and is_stale(report.observed.node, report.server.id):
            problem = (
                f"its Node has the provider ID of an earlier server instead of {report.server.id}, "
                "so load balancers do not target it"
            )
            yield Finding(report.name, problem, stale_node_fix(report.name, report.address))


def taint_findings(survey: Survey) -> Iterator[Finding]:
    for report in survey.nodes:
        node = report.observed.node
        is_tainted = node and node.has_taint(_OUT_OF_SERVICE)
        if is_tainted and report.is_ready and not report.is_stopped:
            problem = "is Ready, but runs no ordinary pods: it is marked as out of service"
            command = f"kubectl taint node {report.name} {_OUT_OF_SERVICE}-"
            yield Finding(report.name, problem, f"unless you are about to stop it, run `{command}`")


def silent_findings(survey: Survey) -> Iterator[Finding]:
    if not survey.is_reachable:
        return
    for node in survey.nodes:
        # Until the first run has finished, the state may lack the addresses of the workers.
        is_expected = node.address or survey.cluster.outputs["kubeconfig"]
        if node.recorded and is_expected and not node.is_stopped and node.observed.config is None:
            reason = node.observed.talos_error or "its IP address is unknown"
            step = f"check again; `talosctl -n {node.address} version` waits longer"
            yield Finding(
                node.name, f"its Talos API does not answer: {reason}", step, Severity.UNKNOWN
            )


def drift_findings(survey: Survey) -> Iterator[Finding]:
    pools = {pool.pool: pool for pool in survey.cluster.own.of(AutoscaledPoolRecord)}
    for node in survey.nodes:
        paused_by = node.recorded.held if node.recorded else {}
        if open_ := {kind: text for kind, text in node.drift.items() if kind not in paused_by}:
            fixes = (fix(survey, node) for kind, fix in _DRIFT_FIXES.items() if kind in open_)
            step = next(filter(None, fixes), "run `pulumi up --refresh`")
            finding = Finding(node.name, f"has {', '.join(open_.values())}", step)
            is_outstanding = bool(node.recorded and open_.keys() <= node.recorded.outstanding)
            yield finding.as_consequence(when=is_outstanding or node.name in survey.changing_nodes)
        if waiting := {
            text: paused_by[kind] for kind, text in node.drift.items() if kind in paused_by
        }:
            settings = " and ".join(sorted({*waiting.values()}))
            step = f"to continue, remove {settings} and run `pulumi up`"
            problem = f"has {', '.join(waiting)}, because of {settings}"
            yield Finding(node.name, problem, step, Severity.WARNING)
        pool = pools.get(node.server.labels.get(LABEL_POOL, "")) if node.server else None
        if pool and node.server and node.server.labels.get(LABEL_CONFIG) != pool.config:
            severity = Severity.WARNING if pool.held else Severity.PROBLEM
            step = f"remove {pool.held} and run" if pool.held else "run"
            step += " `pulumi up`, which replaces it"
            finding = Finding(node.name, "has an outdated config", step, severity)
            yield finding.as_consequence(when=not pool.held)


def _type_fix(survey: Survey, report: NodeReport) -> str:
    assert report.recorded and report.recorded.wanted  # noqa: S101, PT018
    has = report.observed.server_type or ""
    wanted = report.recorded.wanted.server_type
    keep = f"to keep {has}, add it to fallbackServerTypes and run `pulumi up --refresh`"
    if fits_disk(survey, report, wanted):
        return f"{keep}. To restart the node as {wanted} instead, run only that command"
    keep += f". Its disk is too large for {wanted}"
    if is_replaceable(survey, report):
        keep += f", so a change back erases it: `oxide replace {report.name} --new-server`"
    return keep


_DRIFT_FIXES: Final = {"Kubernetes": kubernetes_fix, "Talos": talos_fix, "type": _type_fix}
"""The kinds of drift for which `pulumi up --refresh` may not be enough."""


def encryption_findings(survey: Survey) -> Iterator[Finding]:
    """
    Yield a warning for each node whose system disk encryption differs from the settings.

    Enabling or disabling encryption takes effect only when a node is reinstalled.
    """
    for node in survey.nodes:
        wanted = node.recorded and node.recorded.wanted
        live = node.observed.config
        if not (wanted and wanted.config and live) or live == wanted.config:
            continue
        encrypted = encrypted_volumes(live)
        to_encrypt = encrypted_volumes(wanted.config)
        if encrypted - to_encrypt and _has_encryption_setting(survey):
            problem = (
                "loses disk encryption if it is replaced: a patch overrides talos.diskEncryption"
            )
            step = "if that is not intended, remove the patch of VolumeConfig and run `pulumi up`"
            yield Finding(node.name, problem, step, Severity.WARNING)
        elif encrypted != to_encrypt:
            problem = f"has {'an encrypted' if encrypted else 'an unencrypted'} system disk"
            step = f"run `oxide replace {node.name}`, which erases the disk"
            if not is_replaceable(survey, node):
                step = f"add or repair control planes first: {NEEDS_OTHERS}"
            yield Finding(node.name, f"{problem}, unlike its settings", step, Severity.WARNING)


def _has_encryption_setting(survey: Survey) -> bool:
    checks = (*survey.cluster.own.of(IdentityRecord), *survey.cluster.own.of(ConfigCheckRecord))
    return any(has_encryption_setting(check.node_profiles) for check in checks)


def address_findings(survey: Survey) -> Iterator[Finding]:
    """Yield a finding for each Kubernetes API endpoint that is not ready."""
    errors = dict(sorted(survey.api_errors.items()))
    if not (survey.is_reachable and errors):
        return
    if all(errors.values()):
        reasons = "; ".join(f"{server}: {reason}" for server, reason in errors.items())
        step = "fix the problems above; if there are none, run `pulumi up`"
        finding = Finding("Kubernetes API", f"does not answer: {reasons}", step)
        yield finding.as_consequence(when=survey.is_control_plane_changing)
        return
    owners = dict(_owners(survey))
    for server, reason in errors.items():
        host = str(urlsplit(server).hostname)
        owner = owners.get(host, (host, "check its DNS record") if is_dns_name(host) else None)
        if reason and owner:
            problem = f"the Kubernetes API does not answer at {host}: {reason}"
            yield Finding(owner[0], problem, owner[1])


def _owners(survey: Survey) -> Iterator[tuple[str, tuple[str, str]]]:
    """
    Yield each Kubernetes API address that should be reachable, as (address, (owner, advice)).

    `owner` is the control plane or load balancer with that address. `advice` tells the user what to
    do if the address does not respond.
    """
    control_planes = survey.cluster.control_planes
    stopped = {node.name for node in survey.nodes if node.is_stopped}
    for node in (endpoint for endpoint in control_planes if endpoint.name not in stopped):
        yield (
            node.address,
            (node.name, f"look at `talosctl -n {node.private_address} dmesg`"),
        )
    if not survey.servers:
        return
    for balancer in survey.servers.load_balancers:
        step = f"{repair_step(survey)}; `hcloud load-balancer describe {balancer.id}` shows its targets' health"
        net = balancer.public_net
        addresses = [net.ipv4.ip, net.ipv6.ip] if net.enabled else []
        # If the load balancer has no public interface, check its private IPs only if the control
        # planes are reached at theirs too. Otherwise this machine may be outside the private
        # network.
        if net.enabled or all(node.address == node.private_address for node in control_planes):
            addresses += [link.ip for link in balancer.private_net or ()]
        yield from ((address, (f"load balancer {balancer.name}", step)) for address in addresses)
