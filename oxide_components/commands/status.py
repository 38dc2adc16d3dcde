"""`oxide status`: show a cluster's current state, and its drift since the last `pulumi up`."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict
from datetime import UTC, date, datetime
from math import isnan
from typing import Any, Final

from oxide_components.common.facts.certificates import authority_expiry, client_expiry
from oxide_components.common.facts.versions import KUBERNETES_ENDS, TALOS_ENDS, Minor, oldest
from oxide_components.errors import utc_time
from oxide_components.settings.catalogue import Catalogue
from oxide_components.settings.cost import current_cost

from .advice import for_stack
from .diagnose import grouped
from .findings.cluster import credentials_of, findings, verdict
from .findings.finding import Finding
from .findings.hetzner import kind_of
from .findings.mismatches.check import brief_findings
from .findings.production import PAGE, production_gaps, state_backend
from .output.streams import print_json, publishable
from .report_blocks import Block, Line, Styled, Table, Tone
from .state.recorded_cluster import recorded_cluster
from .state.stack import PulumiCli, warn_of_unfinished_clusters
from .survey.cluster import Survey, Topic, brief_timeout
from .survey.nodes import NodeReport
from .terminal import print_report

_UNKNOWN: Final = Styled("?", Tone.WARNING)
_UNKNOWN_FACT: Final = Styled("unknown", Tone.WARNING)
_NOT_APPLICABLE: Final = "-"

_HEALTH: Final = {
    "healthy": Styled("healthy", Tone.HEALTHY, bold=True),
    "unknown": Styled("health unknown", Tone.WARNING, bold=True),
    "unhealthy": Styled("unhealthy", Tone.HARM, bold=True),
}
_READINESS: Final = {
    True: Styled("Ready", Tone.HEALTHY),
    False: Styled("NotReady", Tone.HARM),
    None: _UNKNOWN,
}
_POWER: Final = {"off": Styled("Off", Tone.HARM), "gone": Styled("NoServer", Tone.HARM)}
_ETCD_HEALTH: Final = {
    True: Styled("healthy", Tone.HEALTHY),
    False: Styled("unhealthy", Tone.HARM),
    None: _UNKNOWN,
}


def status(pulumi: PulumiCli, *, as_json: bool, timeout: float | None) -> int:
    """
    Print the cluster's status. Return the exit code: 0 if the cluster is known to be healthy,
    otherwise 1.
    """
    backend = state_backend(pulumi)
    cluster = recorded_cluster(pulumi, partial=True)
    warn_of_unfinished_clusters(pulumi, cluster.state)
    survey = Survey(cluster, timeout or brief_timeout(len(cluster.nodes)))
    survey.await_starting_pods()
    mismatches = brief_findings(survey)
    all_findings = [finding.masked() for finding in findings(survey, pulumi.cluster, mismatches)]
    gaps = production_gaps(cluster, backend.result(), pulumi.cluster)
    data = {**_data(survey, all_findings), "production_gaps": [asdict(gap) for gap in gaps]}
    if as_json:
        print_json(data)
    else:
        print_report(_blocks(data, all_findings, pulumi))
    return int(data["health"] != "healthy")


def _data(survey: Survey, all_findings: list[Finding]) -> dict[str, Any]:
    """
    Return the cluster's status as the dictionary that `--json` prints. A value of None in it means
    that the value is unknown.
    """
    cluster = survey.cluster
    components = survey.components
    configs = credentials_of(cluster)
    ends = {name: client_expiry(config) for name, config in configs.items()}
    ends["CAs"] = min(filter(None, map(authority_expiry, configs.values())), default=None)
    last = survey.backups.last_success if survey.backups else None
    backups = {"is_scheduled": bool(survey.backups), "last_success": last}
    identity = cluster.identity
    desired = {
        "talos": identity.talos_version or None,
        "kubernetes": identity.kubernetes_version or None,
        "cilium": identity.cilium_version or None,
    }
    nodes = [_node(survey, node) for node in survey.nodes]
    support = {
        f"{name}_support": _support([node[name] for node in nodes], desired[name], table)
        for name, table in (("kubernetes", KUBERNETES_ENDS), ("talos", TALOS_ENDS))
    }
    return {
        "cluster": cluster.name,
        "health": verdict(all_findings),
        "desired_versions": desired,
        "nodes": nodes,
        "workloads": None
        if components is None
        else [asdict(component) for component in components],
        "backups": None if Topic.BACKUPS in survey.unknown else backups,
        "credentials_expire": {name: end and f"{end:%Y-%m-%d}" for name, end in ends.items()},
        **support,
        "monthly_cost": _cost(survey.catalogue),
        "temporary_access": _temporary_access(survey),
        "findings": [asdict(finding) for finding in all_findings],
        "not_checked": {
            topic: publishable(survey.unknown[topic]) for topic in Topic if topic in survey.unknown
        },
    }


def _node(survey: Survey, report: NodeReport) -> dict[str, Any]:
    seen = report.observed
    own = report.recorded
    server = report.server
    node = report.observed.node
    prices = survey.catalogue.prices if survey.catalogue else {}
    is_compared = report.steps is not None and seen.is_registered is not None
    # For a node that the stack does not declare, take the Talos version from its Kubernetes Node
    # object, because Talos is only asked for its stage while it is Ready.
    reported = node.talos_version if node and not own else None
    drift = {kind: publishable(text) for kind, text in report.drift.items()}
    return {
        "name": report.name,
        "kind": kind_of(survey, report),
        "role": own.role if own else server and server.labels.get("role"),
        "server": seen.power,
        "server_type": seen.server_type,
        "location": server and server.location.name,
        "monthly_price": server and prices.get((seen.server_type or "", server.location.name)),
        "talos": seen.talos_version or reported,
        "kubernetes": (node and node.kubelet_version) or None,
        "is_ready": None if seen.is_registered is None else report.is_ready,
        "is_cordoned": node and node.is_cordoned,
        "is_healthy": False if report.is_stopped else report.is_healthy,
        "is_etcd_healthy": seen.is_voting and not seen.has_etcd_alarm,
        "drift": drift if drift or is_compared else None,
        "is_fully_compared": is_compared,
    }


def _temporary_access(survey: Survey) -> list[dict[str, str]] | None:
    if survey.servers is None or survey.servers.is_elsewhere:
        return None
    return [
        {"address": access.address, "expires": access.expiry.isoformat()}
        for access in survey.servers.temporary_access
    ]


def _cost(catalogue: Catalogue | None) -> dict[str, Any] | None:
    if not (catalogue and (billing := catalogue.billing)):
        return None
    parts = current_cost(billing.servers, catalogue, billing)
    if isnan(total := sum(parts.values())):
        return None
    rounded = {kind: round(price, 2) for kind, price in parts.items() if price}
    return {"total": round(total, 2), "currency": billing.currency, "parts": rounded}


def _support(
    running: Sequence[str | None], desired: str | None, ends: Mapping[Minor, date]
) -> dict[str, Any]:
    """Return the oldest minor version that runs, or else the desired one, and its support's end."""
    texts = [*filter(None, running)] or [desired or ""]
    version = oldest(texts)
    minor = version.series if version else None
    end = ends.get(minor) if minor else None
    return {"version": minor and str(minor), "ends": end and end.isoformat()}


def _blocks(
    data: Mapping[str, Any], all_findings: Sequence[Finding], pulumi: PulumiCli
) -> Iterator[Block]:
    yield Line(Styled(f"Cluster {data['cluster']}: ", bold=True), _HEALTH[data["health"]])
    if all(data["desired_versions"].values()):
        desired = "Talos {talos}, Kubernetes v{kubernetes}, Cilium {cilium}"
        yield Line(f"Desired: {desired.format_map(data['desired_versions'])}")
    yield Line()
    head = "NODE", "TYPE", "LOCATION", "TALOS", "KUBERNETES", "STATUS", "ETCD", "DRIFT"
    yield Table([head, *map(_node_row, data["nodes"])])
    if data["workloads"]:
        yield Line()
        yield Table(
            [("WORKLOAD", "KIND", "VERSION", "READY"), *map(_workload_row, data["workloads"])]
        )
    yield Line()
    for title, text in _facts(data):
        yield Line(Styled(f"{title + ':':<14}", bold=True), text, indent=14, always_wrap=True)
    if all_findings:
        yield Line()
    for subject, problem, _ in grouped(all_findings):
        yield Line("- ", subject, f" {problem}", always_wrap=True)
    if all_findings or data["production_gaps"]:
        yield Line(for_stack("Run `oxide diagnose` for the fixes.", pulumi.stack, pulumi.cluster))


def _node_row(node: Mapping[str, Any]) -> list[str]:
    absent = _NOT_APPLICABLE if node["server"] == "gone" else _UNKNOWN
    cells = [node[key] or absent for key in ("server_type", "location", "talos", "kubernetes")]
    state = _POWER.get(node["server"], _READINESS[node["is_ready"]])
    if node["is_cordoned"]:
        state = Styled(f"{state},Cordoned", Tone.HARM if state.tone == Tone.HARM else Tone.WARNING)
    if node["kind"] != "declared":
        return [node["name"], *cells, state, _NOT_APPLICABLE, f"({node['kind']})"]
    is_member = node["role"] == "control-plane"
    member = _ETCD_HEALTH[node["is_etcd_healthy"]] if is_member else _NOT_APPLICABLE
    drift = [*(node["drift"] or ()), *([] if node["is_fully_compared"] else [_UNKNOWN])]
    return [node["name"], *cells, state, member, Styled(", ".join(drift), Tone.WARNING) or "none"]


def _workload_row(workload: Mapping[str, Any]) -> list[str]:
    pods = f"{workload['ready']}/{workload['desired']}" if workload["exists"] else "missing"
    is_healthy = workload["exists"] and workload["ready"] >= workload["desired"]
    tone = Tone.HEALTHY if is_healthy else Tone.HARM
    return [
        workload["name"],
        workload["kind"],
        workload["version"] or _NOT_APPLICABLE,
        Styled(pods, tone),
    ]


def _facts(data: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    if data["workloads"] is None:
        yield "Workloads", _UNKNOWN_FACT
    yield "Last backup", _backup(data["backups"])
    ends = (f"{name} until {end or _UNKNOWN}" for name, end in data["credentials_expire"].items())
    yield "Credentials", ", ".join(ends)
    for access in data["temporary_access"] or ():
        expiry = utc_time(datetime.fromisoformat(access["expires"]))
        yield "Firewall", f"temporary access for {access['address']} (expiry: {expiry})"
    support = [
        f"{name} {period['version']} until {period['ends'] or otherwise}"
        for name, otherwise in (("Kubernetes", _UNKNOWN), ("Talos", "its next minor release"))
        if (period := data[f"{name.lower()}_support"])["version"]
    ]
    if support:
        yield "Support", ", ".join(support)
    text: str = _UNKNOWN_FACT
    if cost := data["monthly_cost"]:
        parts = ", ".join(f"{kind} {price:.2f}" for kind, price in cost["parts"].items())
        text = f"{cost['total']:.2f} {cost['currency']} at list prices without VAT ({parts})"
    yield "Monthly cost", text
    gaps = Styled(", ".join(gap["name"] for gap in data["production_gaps"]), Tone.WARNING)
    yield "Production", gaps or f"no gaps found; {PAGE} lists what to check yourself"


def _backup(backups: Mapping[str, Any] | None) -> str:
    if backups is None:
        return _UNKNOWN_FACT
    if not backups["last_success"]:
        return "none yet" if backups["is_scheduled"] else "none (backup.schedule is not set)"
    time = datetime.fromisoformat(backups["last_success"])
    hours = (datetime.now(UTC) - time).total_seconds() / 3600
    age = f"{hours:.1f} hours" if hours < 48 else f"{hours / 24:.0f} days"
    return f"{utc_time(time)}, {age} ago"
