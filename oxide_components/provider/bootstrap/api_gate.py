"""The `ApiGate` resource, on which resources that need the Kubernetes API depend."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import pulumi

from oxide_components.clients.kubernetes.api import QUICK_API_TIMEOUT, KubernetesApi
from oxide_components.clients.kubernetes.helm_history import KnowsReleases, incomplete_releases
from oxide_components.cluster.addons.addon_guard import ENCRYPTION, switch_off_refusals
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.cluster.nodes.connection import missing_images_advice
from oxide_components.common.process.progress import log_warning
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import is_known
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
lazy from oxide_components.clients.talos.blocked_address import blocked_reason
lazy from oxide_components.clients.talos.controllers import FailureWatch
lazy from oxide_components.clients.talos.node_api import TalosNode
lazy from oxide_components.clients.talos.startup import startup_obstacle
lazy from oxide_components.clients.talos.talosctl import Talosctl, TalosError
lazy from oxide_components.cluster.bootstrap.declared_claims import declared_claims
lazy from oxide_components.cluster.bootstrap.fail_over import (
    ELECTION_TIMEOUT,
    first_ready,
    needs_selection,
    with_selection,
)
lazy from oxide_components.cluster.bootstrap.restore_label import last_restore
lazy from oxide_components.cluster.bootstrap.restored_objects import delete_stale_objects
lazy from oxide_components.cluster.hetzner.project import Project
lazy from oxide_components.cluster.nodes.polling import no_server_reason, wait_for
lazy from oxide_components.cluster.storage.encrypted_volumes import passphrase_loss
lazy from oxide_components.cluster.storage.restore_stop import restore_refusal
lazy from oxide_components.common.facts.certificates import (
    expiry_notice,
    has_expired,
    renewal_advice,
)

API_TIMEOUT = 900.0
"""Seconds to wait for the Kubernetes API after the etcd bootstrap, including image pulls."""


_CANNOT_REFRESH = (
    "the Kubernetes API at {server} is not ready ({why}), so Helm releases and Kubernetes objects "
    "cannot be refreshed. Do not remove them from the state. Run `oxide recover`, which refreshes "
    "all other resources and then runs `pulumi up`"
)


class ApiGateLifeCycle(LifeCycle[ApiGateProps]):
    """Waits for the Kubernetes API, and selects the API server for Pulumi's Kubernetes provider."""

    def check(self, olds: ApiGateProps | None, news: ApiGateProps) -> Iterable[str]:
        """Reject disabling an add-on that objects in the cluster still depend on."""
        if olds is None:
            return []
        _announce_renewal(olds, news)
        # If a preview changes the control planes, the new kubeconfig is unknown. Use the old one.
        kubeconfig = news.kubeconfig if is_known(news.kubeconfig) else olds.kubeconfig
        refusals = switch_off_refusals(olds.addons, news.addons, kubeconfig) if kubeconfig else []
        if refusals or ENCRYPTION not in olds.addons or ENCRYPTION in news.addons:
            return refusals
        loss = passphrase_loss(Project.of(news.run, news.cluster_name), kubeconfig, news.urn)
        return [loss] if loss else []

    def diff(self, olds: ApiGateProps, news: ApiGateProps) -> bool:
        # `check` cannot stop the update, because it does not get the outputs of a refresh.
        if olds.has_unsettled_restore and news.run.is_update and (refusal := restore_refusal(olds)):
            raise OxideError(refusal)
        return _needs_api(olds, news) or needs_selection(olds, news)

    def create(self, props: ApiGateProps) -> ApiGateProps:
        api = KubernetesApi(props.kubeconfig)
        # Wait for the first control plane: the providers in the user's program connect to it.
        _wait_for_any(api, api.servers[:1], props, fix=partial(_way_out, props))
        if props.restore_from:
            delete_stale_objects(api, props)
        # A server builds the schema at the first request. While a new cluster starts, that can take
        # longer than the single attempt of 32 seconds that Pulumi's Kubernetes provider makes.
        no_schema = partial(api.no_schema_reason, api.servers[0])
        wait_for("the schema of the Kubernetes API", props.urn, API_TIMEOUT, no_schema)
        return replace(props, serving=api.servers[0])

    def update(self, olds: ApiGateProps, news: ApiGateProps) -> ApiGateProps:
        if _needs_api(olds, news):
            api = KubernetesApi(news.kubeconfig)
            _wait_for_any(api, api.servers, news)
        news = _with_history(olds, news)
        return with_selection(olds, news, ELECTION_TIMEOUT)

    def previewed(self, olds: ApiGateProps, news: ApiGateProps) -> ApiGateProps:
        news = _with_history(olds, news)
        return with_selection(olds, news, 0) if is_known(news.kubeconfig) else news

    def read(self, props: ApiGateProps) -> ApiGateProps:
        """Record what to apply again. Warn of expiring credentials and an unready API."""
        if notice := expiry_notice(kubeconfig=props.kubeconfig, talosconfig=props.talosconfig):
            log_warning(props.urn, f"the stack's {notice}; {renewal_advice(props.kubeconfig)}")
        if has_expired(props.kubeconfig):
            return props
        # A refresh must succeed even with invalid credentials.
        with suppress(OxideError, OSError):
            api = KubernetesApi(props.kubeconfig, QUICK_API_TIMEOUT)
            restore = last_restore(props)
            is_due = props.has_unsettled_restore or restore != props.refreshed_restores
            if is_due and first_ready(api, api.servers):
                props = replace(props, has_unsettled_restore=bool(restore_refusal(props)) or None)
            # With one control plane, `serving` keeps the address of the creation.
            server = next((url for url in api.servers if url == props.serving), api.servers[0])
            if why := api.not_ready_reason(server):
                if not (props.can_fail_over and props.serving):
                    log_warning(props.urn, _CANNOT_REFRESH.format(server=server, why=why))
                return replace(props, was_down=True)
            if not props.has_unsettled_restore:
                props = replace(props, refreshed_restores=restore)
            if incomplete := incomplete_releases(KubernetesApi(props.kubeconfig)):
                known = props.incomplete_releases or {}
                return replace(props, incomplete_releases={**known, **incomplete})
        return props


def _with_history(olds: ApiGateProps, news: ApiGateProps) -> ApiGateProps:
    claims = dict(olds.claims_at_restore or {})
    if news.restore_from:
        claims.update(declared_claims(news.urn))
    return replace(
        news,
        claims_at_restore=claims or None,
        incomplete_releases=olds.incomplete_releases,
        restores=olds.restores,
        refreshed_restores=olds.refreshed_restores,
        has_unsettled_restore=olds.has_unsettled_restore,
    )


def _needs_api(olds: ApiGateProps, news: ApiGateProps) -> bool:
    return bool(news.restore_from) or olds.addons != news.addons


def _wait_for_any(
    api: KubernetesApi,
    servers: Sequence[str],
    props: ApiGateProps,
    fix: Callable[[], str] = lambda: "",
) -> None:
    def reason() -> str | None:
        why = api.not_ready_reason(servers[0])
        return None if why is None or first_ready(api, servers[1:]) else why

    what = f"the Kubernetes API at {servers[0]}"
    cause = partial(_obstacle, props, first_times={})
    wait_for(what, props.urn, API_TIMEOUT, reason, cause=cause, fix=fix)


def _announce_renewal(olds: ApiGateProps, news: ApiGateProps) -> None:
    """Warn if expiring credentials change. An update always renews them, so skip unchanged ones."""
    old = {name: getattr(olds, name) for name in ("kubeconfig", "talosconfig")}
    if notice := expiry_notice(**{k: v for k, v in old.items() if v != getattr(news, k)}):
        fix = 'Afterwards, run `eval "$(oxide access)"`'
        log_warning(news.urn, f"the stack's {notice}; this update renews them. {fix}")


def _obstacle(props: ApiGateProps, first_times: dict[str, str]) -> str:
    """Return why the API may not have started. Raise if the machine config prevents it."""
    if (node := props.control_plane) is None:
        return ""
    if gone := no_server_reason(props.run, props.cluster_name, [node.name]):
        return gone
    with Talosctl(props.talosconfig) as talosctl:
        machine = TalosNode(talosctl, node.name, node.private_address, [node])
        watch = FailureWatch(machine, first_times)
        with suppress(TalosError):
            watch.poll()
        watch.refuse_lasting(watch.failures)
        blocked = blocked_reason(machine, node.public_address if node.is_public else "")
        return blocked or startup_obstacle(machine, is_control_plane=True)


def _way_out(props: ApiGateProps) -> str:
    """Advise no destroy in a restore, whose cluster has run before, or for a blocked address."""
    if props.restore_from or (node := props.control_plane) is None:
        return ""
    with Talosctl(props.talosconfig) as talosctl:
        machine = TalosNode(talosctl, node.name, node.private_address, [node])
        if blocked_reason(machine, node.public_address if node.is_public else ""):
            return ""
        return missing_images_advice(machine)


class ApiGate(Resource[ApiGateProps], KnowsReleases, life_cycle=ApiGateLifeCycle):
    """A resource whose creation waits until the Kubernetes API is ready."""

    serving: pulumi.Output[str | None]
    """URL of a control plane that was ready in this run; empty if none was."""
