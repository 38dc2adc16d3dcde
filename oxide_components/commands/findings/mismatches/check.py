"""Runs the comparison, which changes nothing. Only `oxide diagnose` sends its requests."""

from dataclasses import replace

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.survey.cluster import THOROUGH_TIMEOUT, Survey, Topic
from oxide_components.commands.survey.deadlines import TimedApi
from oxide_components.commands.survey.inventory import HetznerInventory, KubernetesInventory
from oxide_components.engine.properties import load
from oxide_components.errors import OxideError, listed
from oxide_components.provider.teardown.cloud_cleanup import ClusterNetwork

from .attachments import attachment_findings
from .balancers import balancer_findings
from .claims import claim_findings
from .comparison import Comparison


def check_mismatches(survey: Survey) -> list[Finding]:
    """Return the mismatches, and record in the survey whether they could be checked."""
    networks = survey.cluster.inputs("CloudCleanup")
    if not networks:
        # The stack has only a worker pool or standalone components.
        return []
    survey.topics.append(Topic.MISMATCHES)
    try:
        return _lasting_mismatches(survey, load(ClusterNetwork, networks[0]))
    except OxideError as error:
        survey.unknown[Topic.MISMATCHES] = str(error)
        return []


def _lasting_mismatches(survey: Survey, network: ClusterNetwork) -> list[Finding]:
    """Ask Hetzner before and after Kubernetes, so that a concurrent change is no mismatch."""
    # With the token of another project, every volume would seem to be deleted.
    if not (survey.servers and survey.servers.by_node):
        raise OxideError("the servers are unknown")
    api = _ready_api(survey)
    hetzner = HetznerInventory(survey.cluster)
    comparison = Comparison(
        cluster=survey.cluster,
        network=network,
        node_names={server.id: name for name, server in survey.servers.by_node.items()},
        hetzner=hetzner,
        kubernetes=KubernetesInventory(api),
    )
    suspects = {(finding.subject, finding.problem) for finding in _mismatches(comparison)}
    if not suspects:
        return []
    current = _mismatches(replace(comparison, hetzner=HetznerInventory(survey.cluster)))
    return [finding for finding in current if (finding.subject, finding.problem) in suspects]


def _ready_api(survey: Survey) -> KubernetesApi:
    if not survey.ready_api_servers:
        raise OxideError("the Kubernetes API does not answer")
    kubeconfig = survey.cluster.outputs["kubeconfig"]
    return TimedApi(kubeconfig, 6 * THOROUGH_TIMEOUT, survey.ready_api_servers)


def _mismatches(comparison: Comparison) -> list[Finding]:
    of_volumes = [*attachment_findings(comparison), *claim_findings(comparison)]
    if of_volumes and (names := comparison.stale_nodes()):
        # A moved pod could mount a volume before the user detaches it.
        step = f"first repair {listed(names)}, which moves pods. Then run `oxide diagnose` again"
        of_volumes = [replace(finding, next_step=step) for finding in of_volumes]
    return [*of_volumes, *balancer_findings(comparison)]
