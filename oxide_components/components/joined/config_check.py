"""Declares the validation of a joining pool's machine config."""

from collections.abc import Sequence
from typing import Any

import pulumi

from oxide_components.cluster.machine_config.config_validation import packed_profiles
from oxide_components.components.base.part import Part
from oxide_components.components.machine_config.cluster_args import ClusterArgs
from oxide_components.components.machine_config.documents import (
    ClusterFacts,
    NodeFacts,
    with_own_patch,
)
from oxide_components.components.machine_config.given_patches import GivenPatches, patch_texts
from oxide_components.components.machine_config.secret_patch_gate import generate_after
from oxide_components.engine.component import apply_all
from oxide_components.engine.own_process import exit_on_interrupt
from oxide_components.engine.properties import cast_input, dump, load
from oxide_components.provider.config_check import ConfigCheck, ConfigCheckProps
from oxide_components.settings.checks.node_profiles import NodeProfile, named_patches


def check_config_first(
    component: Part, cluster: ClusterArgs, node: NodeFacts, patches: Sequence[GivenPatches]
) -> None:
    """Declare a `ConfigCheck`, for which the component's later resources wait."""
    # Pulumi interrupts the program if the check fails.
    exit_on_interrupt()
    facts = {key: value for key, value in cluster.items() if key in ClusterFacts.__annotations__}

    def profiles(known: Any, of_node: Any, of_all: Sequence[str], own: Sequence[Any]) -> str:
        profile = NodeProfile(
            pool=node.pool,
            patches=[
                *named_patches("join.config_patches", of_all or (), secret=True),
                *named_patches("config_patches", patch_texts(own), secret=True),
            ],
            control_subnet=known["control_subnet_cidr"],
            worker_subnet=known["worker_subnet_cidr"],
            has_csi=bool(known.get("has_csi")),
        )
        return packed_profiles([with_own_patch(profile, known, load(NodeFacts, of_node))])

    name = component.pulumi_resource_name
    profile_inputs = facts, dump(node), cluster.get("config_patches", []), list(patches)
    properties = ConfigCheckProps(
        component=f"{type(component).__name__} {name}",
        cluster_name=cluster["name"],
        node_name=node.name,
        node_profiles=cast_input(apply_all(profiles, *profile_inputs)),
        talos_version=cast_input(cluster["talos_version"]),
        contract=cast_input(cluster["config_contract"]),
    )
    check = ConfigCheck(
        f"{name}-config-check", properties, pulumi.ResourceOptions(parent=component)
    )
    generate_after(component, check)
    component.wait_for([check])
