"""The changes of a cluster's settings that `ClusterIdentity` rejects."""

import json
from dataclasses import fields

from oxide_components.cluster.addons.gateway_crds import new_cluster_reason
from oxide_components.cluster.addons.gateway_source import unavailable_reason
from oxide_components.cluster.hetzner.conflicts import conflicts
from oxide_components.cluster.nodes.omitted_pools import is_composed, omission_refusal
from oxide_components.common.facts.versions import gateway_api_of
from oxide_components.engine.compression import unpack
from oxide_components.engine.properties import is_known
from oxide_components.messages.config_commands import set_command
from oxide_components.settings.helm_switches import POD_ROUTES

from .props import SETTING, IdentityProps


def address_conflicts(olds: IdentityProps | None, news: IdentityProps) -> list[str]:
    """Reject a new control plane or API load balancer whose name or private IP is in use."""
    before = olds.fixed_addresses if olds else {}
    new = dict((news.fixed_addresses or {}).items() - (before or {}).items())
    # Earlier releases of Oxide did not store `fixed_addresses`, so existing servers look new. Skip
    # the name check in that case, because the names may belong to this cluster.
    return conflicts(news.run, news.cluster_name, new, news.network_id, names=before is not None)


def gateway_api_refusal(olds: IdentityProps | None, news: IdentityProps) -> str | None:
    """Return an error if the Gateway API CRDs that this run needs cannot be loaded or used."""
    if not news.gateway_api:
        return None
    version = gateway_api_of(news.cilium_version)
    # Earlier releases of Oxide did not store the source. Treat None as unchanged, because the
    # cluster may already have the CRDs.
    has_source = olds and olds.gateway_api in (None, news.gateway_api)
    if olds and has_source and gateway_api_of(olds.cilium_version) == version:
        return None
    if reason := unavailable_reason(version, news.gateway_api, news.urn):
        return reason
    # A cluster with imported secrets can already have newer CRDs.
    if olds or news.secrets_file:
        return None
    return new_cluster_reason(version, news.gateway_api, news.urn)


def change_refusal(olds: IdentityProps, news: IdentityProps) -> str | None:
    """Return an error that lists the changed immutable settings."""
    changed = [
        f"oxide:{member.metadata[SETTING]}: {before} cannot become {_shown(after)}"
        for member in fields(news)
        if SETTING in member.metadata
        and (before := getattr(olds, member.name)) != (after := getattr(news, member.name))
    ]
    if olds.cluster_name != news.cluster_name:
        command = set_command("clusterName", olds.cluster_name)
        changed.append(
            f"To keep the cluster's name, as after `pulumi stack rename`, run {command}."
        )
    if olds.routing_mode != news.routing_mode:
        changed.append(
            "The routing mode can also come from a Helm value: Cilium's `routingMode`, or the cloud "
            f"controller's `env.{POD_ROUTES}`."
        )
    # Reject a new secrets file, because Pulumi would replace the cluster's secrets with the file's.
    if news.secrets_file and news.secrets_file != olds.secrets_file:
        changed.append(f"oxide:backup.secretsFile: {news.secrets_file} is for new clusters only")
    head = f"These settings of the cluster {olds.cluster_name} cannot be changed:"
    fix = (
        "Restore the old values, or create a second cluster in a new stack with a different "
        "clusterName and move the workloads: docs/operations.md, 'Moving to a new cluster'."
    )
    return "\n  ".join([head, *changed, fix]) if changed else None


def _shown(value: object) -> object:
    return value if is_known(value) else "a value that is not known until the update"


def omitted_pools_refusal(olds: IdentityProps | None, news: IdentityProps) -> str | None:
    """Reject the omission of a composed cluster's pool before the run changes anything."""
    if not (olds and olds.node_profiles and is_composed(news.urn)):
        return None
    omitted = _pools(olds) - _pools(news) - {*(news.empty_pools or ())}
    return omission_refusal(news.run, olds.cluster_name, omitted)


def _pools(props: IdentityProps) -> set[str]:
    """Return the pools that can have nodes."""
    return {profile["pool"] for profile in json.loads(unpack(props.node_profiles))}


def lower_generation(olds: IdentityProps, news: IdentityProps) -> str | None:
    before = olds.generation or 1
    after = news.generation or 1
    if after >= before:
        return None
    return (
        f"oxide:credentials.generation: {after} is lower than the cluster's {before}. A rotation "
        "of the CAs cannot be undone, so you cannot lower or remove this setting. Run "
        f"`pulumi config set --path credentials.generation {before}`"
    )
