"""States the settings that cannot change later, in the preview of a new cluster."""

from typing import Final

import pulumi

from oxide_components.common.facts.hetzner_limits import MAX_SERVERS_PER_NETWORK
from oxide_components.engine.wording import worded
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.policy import never_failing

_PUBLIC_NODES: Final = {"all": "all nodes", "controlPlanes": "control planes only", "none": "none"}


def announce_permanent(config: ClusterConfig, parent: pulumi.Resource) -> pulumi.ResourceOptions:
    """Return options for the `ClusterIdentity`, which log the settings before it is created."""

    @never_failing()
    def log(_args: pulumi.ResourceHookArgs) -> None:
        if pulumi.runtime.is_dry_run():
            pulumi.log.info(worded(permanent_settings(config), form=config.form), parent)

    name = f"{config.cluster_name}-{parent.pulumi_resource_name}-permanent-settings"
    hook = pulumi.ResourceHook(name, log, pulumi.ResourceHookOptions(on_dry_run=True))
    return pulumi.ResourceOptions(hooks=pulumi.ResourceHookBinding(before_create=[hook]))


def permanent_settings(config: ClusterConfig) -> str:
    plan = config.address_plan
    locations = ", ".join(dict.fromkeys(config.control_plane_locations))
    most_nodes = min(plan.pod_node_capacity, plan.control_plane_capacity + plan.worker_capacity)
    room = f"room for {most_nodes} nodes"
    if most_nodes > MAX_SERVERS_PER_NETWORK:
        room += f", of which Hetzner allows {MAX_SERVERS_PER_NETWORK}"
    encryption = "off" if config.talos.disk_encryption is False else "on"
    lines = (
        f"{config.cluster_name} is a new cluster. These choices are permanent (docs/production.md):",
        f"location: {locations}, in the network zone {config.network_zone}",
        f"size: {room} (podCidr {plan.pods})",
        f"public IP addresses: {_PUBLIC_NODES[config.network.public_nodes]} (network.publicNodes)",
        f"talos.diskEncryption: {encryption} (a change requires replacing every node)",
    )
    return "\n  ".join(lines)
