"""Rejects new machine secrets for an existing cluster, whose nodes would not accept them."""

import pulumi

from oxide_components.clients.hetzner.api import SERVER
from oxide_components.cluster.hetzner.ownership import belongs
from oxide_components.cluster.state.in_program import alias_advice, recorded_state
from oxide_components.cluster.state.records import TalosSecretsRecord
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.cluster.state.state import State
from oxide_components.common.facts.naming import LABEL_CLUSTER
from oxide_components.common.facts.rotation import PAGE
from oxide_components.engine.component import title_of

from .moved import existing


def unless_running(
    component: pulumi.Resource, cluster_name: str, *, is_restored: bool
) -> pulumi.ResourceHookBinding:
    """Return a hook that stops the creation of machine secrets if their cluster already exists."""

    async def check(args: pulumi.ResourceHookArgs) -> None:
        if refusal := await _refusal(component, args.urn, cluster_name, is_restored=is_restored):
            raise pulumi.RunError(f"{title_of(component)}: {refusal}")

    name = f"{cluster_name}-{component.pulumi_resource_name}-unless-running"
    hook = pulumi.ResourceHook(name, check, pulumi.ResourceHookOptions(on_dry_run=True))
    return pulumi.ResourceHookBinding(before_create=[hook])


async def _refusal(
    component: pulumi.Resource, urn: str, cluster_name: str, *, is_restored: bool
) -> str | None:
    servers = await existing(component, "server")
    is_new = servers is not None and not any(belongs(s.labels, cluster_name, None) for s in servers)
    # The snapshot of a cluster that has lost all servers needs the current secrets too.
    if is_new and not is_restored:
        return None
    state = await recorded_state()
    names = [bootstrap.cluster_name for bootstrap in state.of(ResourceType.BOOTSTRAP)]
    names += [server.labels.get(LABEL_CLUSTER, "") for server in state.of(SERVER)]
    if cluster_name not in names:
        return None
    return (
        f"this would create new CAs for the existing cluster {cluster_name}, whose nodes and etcd "
        "snapshots work only with the current secrets. No secrets were changed. "
        f"{_advice(state, urn, cluster_name)}"
    )


def _advice(state: State, urn: str, cluster_name: str) -> str:
    if urn in state:
        return f"Do not replace the secrets. To rotate the CAs, see {PAGE}"
    # The cluster's resources have the Talos CA in their talosconfig, or as a rotation's old CA.
    own = [resource for resource in state.resources if resource.cluster_name == cluster_name]
    for old in state.of(TalosSecretsRecord):
        if old.ca_certificate and any(resource.mentions(old.ca_certificate) for resource in own):
            return alias_advice(state, old.urn)
    return (
        "The current secrets are missing from the state. Restore it (docs/backups.md, 'The "
        "state'), or finish the `pulumi destroy` that has removed them"
    )
