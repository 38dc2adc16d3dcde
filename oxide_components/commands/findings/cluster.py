"""
Derives problems and warnings (`Finding` objects) from the data that a `Survey` has collected about
a cluster. This module sends no requests.

Problems that are likely causes are listed before their consequences.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from oxide_components.clients.kubernetes.kinds import PodDisruptionBudget
from oxide_components.cluster.state.records import ReleaseDriftRecord
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.commands.survey.cluster import Survey, Topic
from oxide_components.commands.survey.workloads import RELEASE, Component
from oxide_components.common.facts import versions
from oxide_components.common.facts.certificates import (
    NOTICE,
    authority_expiry,
    expiry_notice,
    has_expired,
    renewal_advice,
)
from oxide_components.common.facts.naming import CERTIFICATE_APPROVER, ETCD_BACKUP
from oxide_components.common.facts.rotation import PAGE as ROTATION_PAGE
from oxide_components.errors import listed

from .etcd import etcd_findings
from .finding import Consequence, Finding, Severity
from .first_run import first_run_findings
from .hetzner import firewall_findings, removed_pool_findings, server_findings, stock_findings
from .last_update import with_last_update
from .load_balancer import load_balancer_findings
from .nodes import (
    access_findings,
    address_findings,
    drift_findings,
    encryption_findings,
    health_findings,
    provider_id_findings,
    secret_findings,
    silent_findings,
    taint_findings,
)
from .support import csi_findings, support_findings
from .volumes import volume_findings

_OPERATOR_LABELS: Final = {("cnpg.io/cluster", None), ("application", "spilo")}
"""
The labels that identify the PDBs of CloudNativePG and Zalando's Postgres operator, as (key, value).
A value of None matches any value.
"""


def findings(
    survey: Survey,
    selected: str | None = None,
    mismatches: Sequence[Finding] = (),
    before_refresh: str | None = None,
) -> list[Finding]:
    """
    Return the problems and warnings of a cluster.

    `selected` is the value of `--cluster`, for the suggested commands. `before_refresh` is a
    command that has to precede the fixes that can refresh the stack.
    """

    def postponed(*checks: Callable[[Survey], Iterable[Finding]]) -> Iterator[Finding]:
        return (finding.after(before_refresh) for check in checks for finding in check(survey))

    cluster = survey.cluster
    configs = credentials_of(survey.cluster)
    all_findings = [*_expiry(configs), *_rotation(cluster), *postponed(server_findings)]
    all_findings += [*postponed(load_balancer_findings), *removed_pool_findings(survey)]
    # Skip these checks if credentials have expired. They would only report that nothing responds,
    # and the expired credentials are already reported as the cause.
    if not any(map(has_expired, configs.values())):
        all_findings += [*access_findings(survey), *first_run_findings(survey)]
        changing = survey.changing_nodes
        checks = [etcd_findings] if survey.is_bootstrapped else []
        for check in (*checks, secret_findings, health_findings, silent_findings, address_findings):
            # Skip a node or object that an earlier check has already reported, because further
            # findings about it are usually consequences of the first.
            named = {
                finding.subject for finding in all_findings if finding.severity != Severity.WARNING
            }
            all_findings += [
                finding.as_consequence(when=finding.subject in changing)
                for finding in check(survey)
                if finding.subject not in named
            ]
    with_other_secrets = {finding.subject for finding in secret_findings(survey)}
    all_findings += [
        finding
        for finding in postponed(drift_findings)
        if finding.subject not in with_other_secrets
    ]
    all_findings += [
        *provider_id_findings(survey),
        *taint_findings(survey),
        *mismatches,
        *postponed(volume_findings, _releases, _components, _certificates),
    ]
    all_findings += [*_budgets(survey), *_backups(survey)]
    all_findings += [
        *encryption_findings(survey),
        *firewall_findings(survey),
        *_conditions(survey),
        *stock_findings(survey),
        *_leftover_findings(survey.verify_leftovers),
        *support_findings(cluster, versions.today()),
        *csi_findings(cluster, versions.today()),
    ]
    all_findings = with_last_update(survey, all_findings, before_refresh)
    if all(finding.severity == Severity.WARNING for finding in all_findings):
        all_findings += _unchecked(survey)
    return [
        replace(finding, next_step=cluster.advice(finding.next_step, selected))
        for finding in all_findings
    ]


def verdict(all_findings: list[Finding]) -> str:
    """Summarize the findings as "healthy", "unhealthy" or "unknown"."""
    severities = {finding.severity for finding in all_findings}
    if Severity.PROBLEM in severities:
        return "unhealthy"
    return "unknown" if Severity.UNKNOWN in severities else "healthy"


def credentials_of(cluster: RecordedCluster) -> dict[str, str]:
    return {name: cluster.outputs[name] for name in ("kubeconfig", "talosconfig")}


def _expiry(configs: Mapping[str, str]) -> Iterator[Finding]:
    if notice := expiry_notice(**configs):
        is_over = any(map(has_expired, configs.values()))
        step = renewal_advice(configs["kubeconfig"])
        yield Finding(
            "credentials", notice, step, Severity.PROBLEM if is_over else Severity.WARNING
        )
    end = min(filter(None, map(authority_expiry, configs.values())), default=None)
    # Warn earlier than for client certificates, because replacing the CAs takes longer.
    if end and end < datetime.now(UTC) + 6 * NOTICE:
        step = (
            f"rotate the CAs ({ROTATION_PAGE}). A rotation does not renew the etcd CA: for that, "
            "move to a new cluster"
        )
        yield Finding("CAs", f"are valid until {end:%Y-%m-%d}", step, Severity.WARNING)


def _rotation(cluster: RecordedCluster) -> Iterator[Finding]:
    if cluster.keyring and cluster.is_rotating:
        generation, last_pass = cluster.keyring.stage
        problem = (
            f"the rotation to generation {generation} is not finished: it has reached {last_pass}"
        )
        yield Consequence("CAs", problem, f"run `pulumi up` ({ROTATION_PAGE})", Severity.WARNING)


def _releases(survey: Survey) -> Iterator[Finding]:
    for name in survey.cluster.enabled_releases:
        if revision := (survey.incomplete_releases or {}).get(name):
            problem = f"its {revision} is pending or has failed, or was made with the helm command, so it may not have the settings' values"
            step = "unless an update is running, run `pulumi up --refresh`, which applies the settings' values and can restart its pods"
            yield Consequence(f"{RELEASE} {name}", problem, step)


def _components(survey: Survey) -> Iterator[Finding]:
    can_restore = bool(survey.cluster.own.of(ReleaseDriftRecord))
    for component in survey.components or ():
        subject = f"{component.kind} {component.name}"
        if component.kind == RELEASE and component.name not in survey.cluster.installed_releases:
            step = "run `pulumi up`, which installs it or reports the cause"
            yield Consequence(subject, "is enabled in the settings, but not installed", step)
        elif not component.exists:
            owner = f" from the Helm release {component.release}" if component.release else ""
            yield Finding(
                subject, f"is missing{owner}", _restoring(component, can_restore=can_restore)
            )
        elif component.ready < component.desired:
            step = f"look at `kubectl -n {component.namespace} get pods -o wide`"
            finding = Finding(
                subject, f"has {component.ready} of {component.desired} pods ready", step
            )
            yield finding.as_consequence(when=bool(survey.changing_nodes))
        elif not component.desired and component.kind == "Deployment":
            scale = (
                f"kubectl -n {component.namespace} scale deployment {component.name} --replicas=1"
            )
            yield Finding(subject, "is scaled to 0", f"run `{scale}`", Severity.WARNING)


def _restoring(component: Component, *, can_restore: bool) -> str:
    if can_restore or not component.release or component.kind == RELEASE:
        return "run `pulumi up --refresh`, which creates it again"
    # `pulumi up --refresh` restores objects of a Helm release only through the `ReleaseDrift`
    # resource. This stack has none, because an older Oxide last updated it or because it has no
    # `Cluster`.
    manifest = f"helm -n kube-system get manifest {component.release}"
    return f"run `{manifest} | kubectl -n kube-system apply -f -`"


def _certificates(survey: Survey) -> Iterator[Finding]:
    registered = {node.name for node in survey.nodes if node.observed.node} - survey.changing_nodes
    if names := [name for name in survey.uncertified or () if name in registered]:
        yield Finding(
            "kubelet certificates",
            f"the requests of {listed(names)} are pending or denied. Without a certificate, "
            "`kubectl logs`, `kubectl exec` and metrics fail for a node",
            "look at `kubectl get csr` and `kubectl -n kube-system describe pods -l "
            f"app.kubernetes.io/name={CERTIFICATE_APPROVER}`. If the approver is missing, run "
            "`pulumi config set --path talos.signedKubeletCertificates true` and `pulumi up "
            "--refresh`. Meanwhile, read logs with `talosctl -n NODE logs --namespace cri ID`",
        )


def _budgets(survey: Survey) -> Iterator[Finding]:
    """Yield a finding for each PodDisruptionBudget that would block a drain."""
    for budget in survey.budgets or ():
        if not budget.blocks_evictions:
            continue
        subject = f"PDB {budget.qualified_name}"
        if budget.healthy_pods >= budget.expected_pods and _is_of_operator(budget):
            problem = (
                "allows no eviction, so a drain waits until the operator that manages these pods "
                "has moved them"
            )
            step = "no action is needed if that operator can fail over to another replica"
            yield Finding(subject, problem, step, Severity.WARNING)
        else:
            # Another replica would not help while one lacks a node, or keeps failing.
            is_complete = budget.healthy_pods >= budget.expected_pods
            step = "add a replica" if is_complete else "fix the pods that are Pending or not Ready"
            yield Finding(
                subject,
                f"allows no eviction: it needs {budget.required_pods} healthy pods and "
                f"has {budget.healthy_pods}, so no node with these pods can be drained",
                f"{step}, or change the PodDisruptionBudget",
            )


def _is_of_operator(budget: PodDisruptionBudget) -> bool:
    """
    Return whether a Kubernetes operator manages the PodDisruptionBudget.

    Database operators protect their primary pod with a PDB that allows no eviction. Such a PDB does
    not block a drain for long, because the operator switches to a replica when the primary's node
    is cordoned.
    """
    labels = budget.labels.items()
    is_known = any({(key, None), (key, value)} & _OPERATOR_LABELS for key, value in labels)
    return is_known or bool(budget.owners)


def _conditions(survey: Survey) -> Iterator[Finding]:
    for line in survey.unmet_conditions or ():
        setting, _, reason = line.partition(": ")
        step = (
            "wait for the objects to recover, or correct this setting. Node drains wait until the "
            "condition is met"
        )
        yield Finding(setting, reason, step)


def _backups(survey: Survey) -> Iterator[Finding]:
    if (backups := survey.backups) is None:
        return
    good = f"last successful backup: {backups.last_success or 'none'}"
    kubectl = "kubectl -n kube-system"
    if backups.is_suspended:
        patch = '{"spec":{"suspend":false}}'
        step = f"run `{kubectl} patch cronjob {ETCD_BACKUP} -p '{patch}'`"
        yield Finding("backups", f"the CronJob is suspended; {good}", step)
    elif backups.failure:
        yield Finding(
            "backups",
            f"the last etcd backup failed: {backups.failure}; {good}",
            "correct backup.bucket, run `pulumi up`, and try again with "
            f"`{kubectl} create job --from=cronjob/{ETCD_BACKUP} {ETCD_BACKUP}-$(date +%s)-$RANDOM`",
        )


def _unchecked(survey: Survey) -> list[Finding]:
    """Return a `Finding` for each check (`Topic`) that could not be completed, with the reason."""
    return [
        Finding(
            topic,
            f"could not be checked: {reason}",
            "check again",
            Severity.WARNING if topic in (Topic.PRICES, Topic.LOGS) else Severity.UNKNOWN,
        )
        for topic, reason in survey.unknown.items()
    ]


def _leftover_findings(names: Sequence[str]) -> Iterator[Finding]:
    """Warn of the objects that `oxide verify` has not deleted."""
    if names:
        problem = f"is running, or has left objects behind: {', '.join(sorted(names))}"
        step = "unless it is running, run `oxide verify`, which deletes them"
        yield Finding("oxide verify", problem, step, Severity.WARNING)
