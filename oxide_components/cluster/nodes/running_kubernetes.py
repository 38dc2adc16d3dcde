"""Finds the Kubernetes version that a cluster's API servers run, and records it in labels."""

from collections.abc import Iterable
from contextlib import suppress

from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import LOOKUP_TIMEOUT, explained
from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT
from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.cluster.access import ClusterAccess
from oxide_components.cluster.hetzner.project import Project, add_label
from oxide_components.cluster.machine_config.config_diff import api_server_tag
from oxide_components.common.facts.naming import (
    LABEL_KUBERNETES,
    LABEL_KUBERNETES_ATTEMPT,
    LABEL_ROLE,
    ROLE_CONTROL_PLANE,
)
from oxide_components.common.facts.versions import oldest
from oxide_components.engine.properties import is_known, record
from oxide_components.errors import OxideError

from .connection import missing_images_advice


@record
class RunningKubernetesProps(ClusterAccess):
    """The desired Kubernetes version of a cluster, and the last observed one."""

    version: str
    """The desired Kubernetes version, without the `v` prefix."""
    held: str = ""
    """Name of the setting that pauses the upgrade, such as `rollout.pause`. Empty if not paused."""
    running: str = ""
    """The lowest version that any API server was last seen to run. Empty until it is known."""


def first_start_advice(cluster: RunningKubernetesProps) -> str:
    """Only an empty etcd proves that a cluster without an API server has never had one."""
    if not (cluster.talosconfig and cluster.control_planes):
        return ""
    first = cluster.control_planes[0]
    with Talosctl(cluster.talosconfig) as talosctl:
        machine = TalosNode(talosctl, first.name, first.private_address, [first])
        is_empty = etcd.member_status(talosctl, first).is_empty
        return missing_images_advice(machine) if is_empty else ""


def oldest_api_server(props: RunningKubernetesProps, *, is_new: bool) -> str | None:
    """Return the reachable API servers' lowest version, or the desired one for a new cluster."""
    if not (props.talosconfig and is_known(props.talosconfig)):
        return None
    names = {endpoint.name for endpoint in props.control_planes}
    with suppress(OxideError):
        names = set(Project.of(props.run, props.cluster_name, LOOKUP_TIMEOUT).with_server(names))
    if is_new and not names:
        return props.version
    tags = []
    with Talosctl(props.talosconfig) as talosctl:
        for endpoint in (endpoint for endpoint in props.control_planes if endpoint.name in names):
            with suppress(OxideError):
                node = TalosNode(talosctl, endpoint.name, endpoint.private_address, [endpoint])
                tags.append(api_server_tag(node.config(QUICK_API_TIMEOUT)))
    return _oldest(tags)


def assumed_version(olds: RunningKubernetesProps, news: RunningKubernetesProps) -> str:
    """Return the Kubernetes version for new servers when no control plane responds."""
    with suppress(OxideError):
        servers = _servers(news)
        if not (servers or olds.held or news.held):
            # No control plane has a server, so etcd may be restored from a snapshot. Use the last
            # desired version, so that the API servers are not older than those that wrote the data.
            return olds.version
        # Prefer the servers' labels: the last run may have upgraded the cluster after it had
        # recorded `running`.
        labelled = (server.labels.get(LABEL_KUBERNETES, "") for server in servers)
        return _oldest(labelled) or olds.running
    return olds.running


def has_attempt(cluster: ClusterAccess) -> bool:
    """Return whether Oxide has begun an upgrade, and has not finished it."""
    return any(LABEL_KUBERNETES_ATTEMPT in server.labels for server in _servers(cluster))


def label_attempt(cluster: ClusterAccess, version: str) -> None:
    """Record an upgrade before it begins. Unlike the state, a label survives a killed run."""
    add_label(_servers(cluster), LABEL_KUBERNETES_ATTEMPT, version)


def label_upgrade(cluster: ClusterAccess, version: str) -> None:
    """Replace the attempt on the control planes' servers with the version that was reached."""
    with explained(f"label {LABEL_KUBERNETES}"):
        for server in _servers(cluster):
            labels = {**server.labels, LABEL_KUBERNETES: version}
            labels.pop(LABEL_KUBERNETES_ATTEMPT, None)
            if labels != server.labels:
                server.update(labels=labels)


def _servers(cluster: ClusterAccess) -> list[BoundServer]:
    servers = Project.of(cluster.run, cluster.cluster_name, LOOKUP_TIMEOUT).by_node().values()
    return [server for server in servers if server.labels.get(LABEL_ROLE) == ROLE_CONTROL_PLANE]


def _oldest(tags: Iterable[str]) -> str | None:
    version = oldest(tags)
    return str(version) if version else None
