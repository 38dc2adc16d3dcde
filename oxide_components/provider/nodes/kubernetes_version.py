"""Upgrade Kubernetes with `talosctl upgrade-k8s`, after all nodes have been updated."""

from contextlib import suppress
from dataclasses import replace

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.cluster.nodes.upgrade_props import KubernetesVersionProps
from oxide_components.common.facts.naming import (
    LABEL_KUBERNETES,
    LABEL_KUBERNETES_ATTEMPT,
    LABEL_ROLE,
    ROLE_CONTROL_PLANE,
)
from oxide_components.common.facts.versions import version_of
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
lazy from oxide_components.clients.kubernetes.talos_manifests import coredns_reset_warning
lazy from oxide_components.cluster.nodes.kubernetes_upgrade import (
    ManifestsError,
    check_step,
    label_if_possible,
    not_at_version,
    reached_version,
    unregistered_nodes,
    upgrade,
)
lazy from oxide_components.cluster.nodes.preview.announcement import Effect, announce
lazy from oxide_components.cluster.nodes.servers import Servers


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
            behind = upgrade(api, news, is_due=is_due)
            if is_due or olds.pending:
                behind = [*behind, *unregistered_nodes(api, news)]
        except OxideError as error:
            if isinstance(error, ManifestsError):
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
            label_if_possible(news)
        return replace(news, pending=False, left_out=left_out)

    def read(self, props: KubernetesVersionProps) -> KubernetesVersionProps:
        """Mark the upgrade as unfinished if a node has a different version, as after a rebuild."""
        # A refresh must succeed even if the cluster is down.
        with suppress(Exception):
            api = KubernetesApi(props.kubeconfig, timeout=5)
            nodes = api.list_nodes()
            running = reached_version(api, props, nodes)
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
