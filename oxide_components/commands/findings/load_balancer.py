"""Detects an API load balancer that was deleted or changed outside Pulumi."""

from collections.abc import Iterator
from typing import Any

from oxide_components.cluster.state.records import KubernetesProviderRecord, LoadBalancerRecord
from oxide_components.commands.survey.cluster import Survey
from oxide_components.common.facts.naming import api_load_balancer_name
from oxide_components.common.facts.ports import KUBERNETES_API_PORT
from oxide_components.common.formats.urns import is_in_oxide
from oxide_components.errors import listed

from .finding import Finding


def load_balancer_findings(survey: Survey) -> Iterator[Finding]:
    if not survey.servers or survey.servers.is_elsewhere:
        return
    name = api_load_balancer_name(survey.cluster.name)
    live = {str(balancer.id): balancer for balancer in survey.servers.load_balancers}
    for recorded in survey.cluster.state.of(LoadBalancerRecord):
        if recorded.hetzner_name != name:
            continue
        balancer = live.get(recorded.id)
        if problem := _problem(survey, balancer):
            finding = Finding(f"load balancer {name}", problem, repair_step(survey))
            # An update adds the port and the targets late, and removes a target while it restarts.
            is_unfinished = survey.cluster.last_update.is_unfinished
            yield finding.as_consequence(when=is_unfinished and balancer is not None)


def repair_step(survey: Survey) -> str:
    """A refresh would fail at a Kubernetes provider of the program that uses the load balancer."""
    providers = survey.cluster.state.of(KubernetesProviderRecord)
    has_own_provider = any(not is_in_oxide(provider.urn) for provider in providers)
    return "run `oxide recover`" if has_own_provider else "run `pulumi up --refresh`"


def _problem(survey: Survey, balancer: Any) -> str | None:
    if balancer is None:
        return "no longer exists at Hetzner"
    if not balancer.private_net:
        return "is not attached to the cluster's network"
    if all(service.listen_port != KUBERNETES_API_PORT for service in balancer.services):
        return f"has no service for port {KUBERNETES_API_PORT}"
    if any(target.type != "server" for target in balancer.targets):
        return None
    targets = {target.server.id for target in balancer.targets}
    nodes = [node for node in survey.nodes if node.name not in survey.changing_nodes]
    planes = [node for node in nodes if node.observed.is_control_plane]
    missing = [node.name for node in planes if node.server and node.server.id not in targets]
    return f"does not target {listed(missing)}" if missing else None
