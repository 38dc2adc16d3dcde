"""Checks and runs `talosctl upgrade-k8s`, and finds the nodes and pods it has yet to reach."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import server_url
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.cluster.backups import etcd_snapshot
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts.naming import NODE_GROUP_LABEL, ROLE_CONTROL_PLANE
from oxide_components.common.facts.talosctl_versions import talosctl_problem
from oxide_components.common.facts.versions import Version, newest, oldest, version_of
from oxide_components.common.process.progress import log_progress, log_warning, stop_if_interrupted
from oxide_components.errors import OxideError
from oxide_components.settings.checks.upgrade_steps import kubernetes_step_problem, order_problem

from .health import COMPONENTS
from .loop import await_others
from .running_kubernetes import has_attempt, label_attempt, label_upgrade
from .staying import staying_nodes
from .upgrade_props import KubernetesVersionProps

UPGRADE_TIMEOUT_PER_NODE = 600
"""Seconds. talosctl allows five minutes per control plane component and three per kubelet."""


class ManifestsError(OxideError):
    """talosctl failed with all components upgraded, so presumably at the manifests."""


def check_step(before: str, news: KubernetesVersionProps) -> None:
    """
    Validate the upgrade path from the version that the cluster has reached.

    Only `diff` knows that version. `check` gets the one that the last run requested.
    """
    after = news.version
    if problem := kubernetes_step_problem(before, after):
        raise OxideError(f"kubernetesVersion: {problem}")
    if not news.is_chosen:
        raise OxideError(
            f"kubernetesVersion is not set, but an upgrade from {before} to {after} is "
            f"unfinished. To stay on {before}, run `pulumi config set "
            f"kubernetesVersion {before}`. To continue the upgrade, set it to {after}"
        )
    # Talos and Cilium are upgraded first, so their new versions must support the Kubernetes
    # version that is still running.
    if problem := order_problem(before, news.talos_version, news.cilium_version):
        raise OxideError(problem)


def unregistered_nodes(api: KubernetesApi, props: KubernetesVersionProps) -> list[str]:
    """Return the desired nodes that talosctl does not upgrade, because they have no Node object."""
    desired = {node.name for node in staying_nodes(props)}
    desired.update(Handovers.of(props).known_wanted())
    if not desired:
        return []
    registered = {node.name for node in api.list_nodes()}
    names = sorted(desired - registered)
    if unskipped := [name for name in names if name not in props.skip_nodes]:
        text = "has no Node object and was not upgraded. Run `pulumi up` again when it is back"
        log_warning(props.urn, f"{', '.join(unskipped)} {text}")
    return names


def not_at_version(
    api: KubernetesApi, props: KubernetesVersionProps, nodes: Sequence[KubeNode]
) -> list[str]:
    """Return the names of the control plane pods and nodes that do not run the desired version."""
    version = f"v{props.version}"
    kubelets = [
        node.name
        for node in nodes
        if node.kubelet_version != version
        # Ignore autoscaled nodes: they are replaced later, and may just have joined with the old
        # version.
        and NODE_GROUP_LABEL not in node.labels
    ]
    pods = [name for name, tags in _control_plane_tags(api, nodes).items() if tags - {version}]
    # Include skipped nodes that have not joined: they may join later with an old version.
    absent = sorted(set(props.skip_nodes) - {node.name for node in nodes})
    return [*pods, *kubelets, *absent]


def _control_plane_tags(api: KubernetesApi, nodes: Sequence[KubeNode]) -> dict[str, set[str]]:
    """Return the image tags of Talos' static pods by pod name. Other pods can have the label."""
    static = COMPONENTS.union(
        f"{component}-{node.name}" for component in COMPONENTS for node in nodes
    )
    return {
        pod.name: {container.image_tag for container in pod.containers}
        for pod in api.all(Pod, "kube-system", labels="tier=control-plane")
        if pod.name in static
    }


def upgrade(api: KubernetesApi, props: KubernetesVersionProps, *, is_due: bool) -> list[str]:
    """
    Upgrade Kubernetes, and return the paused or skipped nodes and pods that are still behind.

    With `is_due`, talosctl runs even if all components already have the desired version.
    """
    version = props.version
    skipped = set(props.skip_nodes)
    nodes = api.list_nodes()
    behind = not_at_version(api, props, nodes)
    if props.held or (set(behind) <= skipped and not is_due):
        return behind
    # talosctl checks only the oldest component, and its error suggests no fix.
    running = reached_version(api, props, nodes)
    if running and (problem := kubernetes_step_problem(str(running), version)):
        raise OxideError(f"kubernetesVersion: {problem}")
    if dead := [node.name for node in nodes if not node.is_ready and node.name in skipped]:
        raise OxideError(
            f"{', '.join(dead)} is not Ready. talosctl cannot upgrade Kubernetes while a node is "
            "unreachable, even a node in rollout.skipNodes. Remove the node by scaling down, or "
            f"run `kubectl delete node {' '.join(dead)}`. That command deletes only the Node "
            "object, and the node registers again when it is back"
        )
    with props.locked() as talosctl:
        if problem := talosctl_problem(talosctl.client_version(), props.talos_version):
            raise OxideError(problem)
        # talosctl upgrades every node that has a Node object, even if it is in `rollout.skipNodes`.
        # Only skipped nodes without a Node object can be left out.
        absent = skipped - {node.name for node in nodes}
        present = [endpoint for endpoint in props.control_planes if endpoint.name not in absent]
        if not present:
            raise OxideError(
                "rollout.skipNodes lists all control planes; remove a healthy one from the list"
            )
        cluster = replace(props, skip_nodes=sorted(absent))
        await_others(talosctl, api, cluster, ROLE_CONTROL_PLANE, name="", pool="")
        # Kubernetes cannot be downgraded to an older minor version, so take a snapshot first.
        etcd_snapshot.take_once(talosctl, replace(props, control_planes=present))
        stop_if_interrupted("the Kubernetes upgrade")
        label_attempt(props, version)
        is_behind = False
        try:
            talosctl.run(
                "upgrade-k8s",
                f"--to={version}",
                # By default, talosctl deletes the objects of removed manifests, even namespaces.
                "--manifests-no-prune",
                # The kubeconfig from Talos has an endpoint that only nodes can reach.
                f"--endpoint={server_url(present[0].address)}",
                node=present[0].private_address,
                endpoint=present[0].address,
                timeout=float(UPGRADE_TIMEOUT_PER_NODE * len(nodes)),
                progress=_progress_without_manifests(props.urn),
            )
        except OxideError as error:
            # `ManifestsError` forces the next run to call talosctl, so do not raise it if some
            # components still have the old version. Otherwise talosctl would run needlessly after a
            # user reverts an upgrade that changed nothing.
            with suppress(OxideError):
                is_behind = not set(not_at_version(api, props, api.list_nodes())) <= skipped
            raise (OxideError if is_behind else ManifestsError)(str(error)) from None
    behind = not_at_version(api, props, api.list_nodes())
    if missed := [name for name in behind if name not in skipped]:
        raise OxideError(
            f"still not at Kubernetes {version} after the upgrade: {', '.join(missed)}"
        )
    label_if_possible(props)
    return behind


def label_if_possible(props: KubernetesVersionProps) -> None:
    # Ignore errors: the upgrade is done, and the next run finds the outdated labels.
    with suppress(OxideError):
        label_upgrade(props, props.version)


def _progress_without_manifests(urn: str | None) -> Callable[[str], None]:
    """Log talosctl's output as progress, up to the manifests, which contain secrets."""
    is_hidden = False

    def show(line: str) -> None:
        nonlocal is_hidden
        if not is_hidden:
            log_progress(urn, line)
        is_hidden = is_hidden or line.startswith("updating manifests")

    return show


def reached_version(
    api: KubernetesApi, props: KubernetesVersionProps, nodes: Sequence[KubeNode]
) -> Version | None:
    """
    Return the version of the control plane from which the next change starts.

    Oxide's own unfinished upgrade can be reverted while a component has the old version. After an
    upgrade with talosctl, an old component proves nothing: its node may have joined afterwards.
    """
    tags = [*pod_tags for pod_tags in _control_plane_tags(api, nodes).values()]
    lowest = oldest(tags)
    highest = newest(tags)
    is_ahead = highest and highest.series > version_of(props.version).series
    if is_ahead and highest != lowest and not has_attempt(props):
        return highest
    return lowest
