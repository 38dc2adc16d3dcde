"""Upgrade Kubernetes with `talosctl upgrade-k8s`, after all nodes have been updated."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.kubeconfig import server_url
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.talos_manifests import coredns_reset_warning
from oxide_components.cluster.backups import etcd_snapshot
from oxide_components.cluster.nodes.kubernetes_upgrade import (
    check_step,
    control_plane_tags,
    not_at_version,
    unregistered_nodes,
)
from oxide_components.cluster.nodes.loop import await_others
from oxide_components.cluster.nodes.preview.announcement import Effect, announce
from oxide_components.cluster.nodes.running_kubernetes import (
    has_attempt,
    label_attempt,
    label_upgrade,
)
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.nodes.upgrade_props import KubernetesVersionProps
from oxide_components.common.facts.naming import (
    LABEL_KUBERNETES,
    LABEL_KUBERNETES_ATTEMPT,
    LABEL_ROLE,
    ROLE_CONTROL_PLANE,
)
from oxide_components.common.facts.talosctl_versions import talosctl_problem
from oxide_components.common.facts.versions import Version, newest, oldest, version_of
from oxide_components.common.process.progress import log_progress, log_warning, stop_if_interrupted
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.settings.checks.upgrade_steps import kubernetes_step_problem

UPGRADE_TIMEOUT_PER_NODE = 600
"""Seconds. talosctl allows five minutes per control plane component and three per kubelet."""


class KubernetesVersionLifeCycle(LifeCycle[KubernetesVersionProps]):
    """Runs `talosctl upgrade-k8s` if any Kubernetes component has a different version."""

    logs_own_diff = True

    def diff(self, olds: KubernetesVersionProps, news: KubernetesVersionProps) -> bool:
        """Report a pending upgrade in the preview. Raise if the upgrade path is not supported."""
        olds = _with_killed_upgrade(olds)
        before, after = olds.version, news.version
        # A refresh calls `diff` too, and must not fail on the version that it has just read.
        if news.run.is_update and is_known(after) and before != after:
            check_step(before, news)
        is_unskipped = not set(olds.left_out or ()) <= set(news.skip_nodes)
        if before == after and not olds.pending and not is_unskipped:
            return False
        description = (
            f"Kubernetes {before} -> {after}" if before != after else f"Kubernetes {after}"
        )
        if news.held:
            announce(news.urn, f"waits ({news.held}): {description}", Effect.WAITING)
        else:
            announce(news.urn, description, Effect.SERVING)
            # Ignore errors: a preview must work while the API is unreachable.
            with suppress(OxideError):
                api = KubernetesApi(olds.kubeconfig, timeout=QUICK_API_TIMEOUT)
                if warning := coredns_reset_warning(api):
                    log_warning(news.urn, warning)
        return not news.held

    def create(self, props: KubernetesVersionProps) -> KubernetesVersionProps:
        return self.update(props, props)

    def update(
        self, olds: KubernetesVersionProps, news: KubernetesVersionProps
    ) -> KubernetesVersionProps:
        olds = _with_killed_upgrade(olds)
        unfinished = replace(news, version=olds.version, pending=True, has_failed=olds.has_failed)
        # If the state has a different version, run talosctl even if all components are already
        # upgraded. An earlier run may have been killed before talosctl finished, and a killed run
        # leaves the old version in the state.
        is_due = olds.version != news.version or bool(olds.has_failed)
        try:
            api = KubernetesApi(news.kubeconfig)
            behind = _upgrade(api, news, is_due=is_due)
            if is_due or olds.pending:
                behind = [*behind, *unregistered_nodes(api, news)]
        except OxideError as error:
            if isinstance(error, _ManifestsError):
                unfinished = replace(unfinished, has_failed=True)
            reason = (
                f"{error}. Components that are already upgraded keep their new version. Fix the "
                "cause, then run `pulumi up` again to resume"
            )
            raise UnfinishedError(reason, unfinished) from None
        left_out = [name for name in behind if name in news.skip_nodes]
        if left_out != behind or (news.held and is_due):
            # The upgrade is paused. Keep the old version in the state, so that the user can go back
            # to it.
            return replace(unfinished, left_out=left_out)
        if olds.pending:
            # The upgrade may have been finished outside Oxide.
            _label(news)
        return replace(news, pending=False, left_out=left_out)

    def read(self, props: KubernetesVersionProps) -> KubernetesVersionProps:
        """Mark the upgrade as unfinished if a node has a different version, as after a rebuild."""
        # A refresh must succeed even if the cluster is down.
        with suppress(Exception):
            api = KubernetesApi(props.kubeconfig, timeout=5)
            nodes = api.list_nodes()
            running = _reached_version(api, props, nodes)
            if running and running.series > version_of(props.version).series:
                # There is no way back, so let previews compare with the running version. Whoever
                # upgraded the components may not have updated the manifests.
                return replace(props, version=str(running), pending=True, has_failed=True)
            behind = not_at_version(api, props, nodes)
            if not set(behind) <= {*props.skip_nodes, *(props.left_out or ())}:
                return replace(props, pending=True)
        return props


class KubernetesVersion(Resource[KubernetesVersionProps], life_cycle=KubernetesVersionLifeCycle):
    """A resource that upgrades a cluster's Kubernetes version, and records the version reached."""


class _ManifestsError(OxideError):
    """talosctl failed with all components upgraded, so presumably at the manifests."""


def _with_killed_upgrade(olds: KubernetesVersionProps) -> KubernetesVersionProps:
    """Add an upgrade that the servers' labels record, and the state does not."""
    servers = Servers(olds)
    # While the servers are unknown, `Roster` is updated, and fails unless it can list them.
    if olds.pending or not (olds.run.is_update and servers.are_known()):
        return olds
    all_labels = [
        server.labels
        for server in servers.by_node().values()
        if server.labels.get(LABEL_ROLE) == ROLE_CONTROL_PLANE
    ]
    if any(LABEL_KUBERNETES_ATTEMPT in labels for labels in all_labels):
        # talosctl has to run: a machine config can have a version that no pod shows yet.
        return replace(olds, pending=True, has_failed=True)
    if any(labels.get(LABEL_KUBERNETES, olds.version) != olds.version for labels in all_labels):
        return replace(olds, pending=True)
    return olds


def _upgrade(api: KubernetesApi, props: KubernetesVersionProps, *, is_due: bool) -> list[str]:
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
    running = _reached_version(api, props, nodes)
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
                f"--endpoint={server_url(present[0].public_address)}",
                node=present[0].private_address,
                endpoint=present[0].public_address,
                timeout=float(UPGRADE_TIMEOUT_PER_NODE * len(nodes)),
                progress=_progress_without_manifests(props.urn),
            )
        except OxideError as error:
            # `_ManifestsError` forces the next run to call talosctl, so do not raise it if some
            # components still have the old version. Otherwise talosctl would run needlessly after a
            # user reverts an upgrade that changed nothing.
            with suppress(OxideError):
                is_behind = not set(not_at_version(api, props, api.list_nodes())) <= skipped
            raise (OxideError if is_behind else _ManifestsError)(str(error)) from None
    behind = not_at_version(api, props, api.list_nodes())
    if missed := [name for name in behind if name not in skipped]:
        raise OxideError(
            f"still not at Kubernetes {version} after the upgrade: {', '.join(missed)}"
        )
    _label(props)
    return behind


def _label(props: KubernetesVersionProps) -> None:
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


def _reached_version(
    api: KubernetesApi, props: KubernetesVersionProps, nodes: Sequence[KubeNode]
) -> Version | None:
    """
    Return the version of the control plane from which the next change starts.

    Oxide's own unfinished upgrade can be reverted while a component has the old version. After an
    upgrade with talosctl, an old component proves nothing: its node may have joined afterwards.
    """
    tags = [*pod_tags for pod_tags in control_plane_tags(api, nodes).values()]
    lowest = oldest(tags)
    highest = newest(tags)
    is_ahead = highest and highest.series > version_of(props.version).series
    if is_ahead and highest != lowest and not has_attempt(props):
        return highest
    return lowest
