"""Detects why a new cluster's etcd or Kubernetes API has not started."""

from collections.abc import Iterator

from oxide_components.cluster.nodes.connection import NO_IMAGES
from oxide_components.cluster.state.records import BootstrapRecord, IdentityRecord
from oxide_components.commands.state.recorded_cluster import RecordedCluster
from oxide_components.commands.survey.cluster import Survey
from oxide_components.commands.survey.nodes import NodeReport

from .etcd import failed_start_finding
from .finding import Finding


def first_run_findings(survey: Survey) -> Iterator[Finding]:
    if survey.cluster.outputs["kubeconfig"]:
        return
    for node in survey.nodes:
        if _keeps_old_version(survey, node):
            problem = f"has not started Kubernetes {node.api_server_tag}, its first version"
            step = f"look at `talosctl -n {node.address} logs kubelet`. {NO_IMAGES}"
            yield Finding(node.name, problem, step)
        elif node.etcd_service and node.etcd_service.is_crashing:
            step = f"look at `talosctl -n {node.address} logs etcd`. Fix the cause, and run `pulumi up`"
            yield Finding(node.name, f"etcd keeps exiting: {node.etcd_service.event}", step)
        elif node.has_failed_etcd and not survey.is_bootstrapped:
            yield failed_start_finding(survey, node)


def _keeps_old_version(survey: Survey, node: NodeReport) -> bool:
    """Return whether a changed kubernetesVersion cannot reach a node that may lack its images."""
    if not (_is_new(survey.cluster) and node.recorded and node.may_lack_images):
        return False
    return node.api_server_tag not in ("", f"v{node.recorded.kubernetes_version}")


def _is_new(cluster: RecordedCluster) -> bool:
    """Return whether the state shows that the cluster is not restored from one that has run."""
    # The bootstrap is not recorded if the kubelet has never started.
    records = [*cluster.own.of(BootstrapRecord), *cluster.own.of(IdentityRecord)]
    is_restore = cluster.identity.is_restore or any(record.restore_from for record in records)
    return bool(records) and not is_restore
