"""Validate the machine configs of control planes and pools that are declared without `Cluster`."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import pulumi

from oxide_components.engine.component import apply_all
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.own_process import exit_on_interrupt
from oxide_components.engine.properties import as_resolved, dump, is_known, load, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
from oxide_components.facts.naming import CONTROL_PLANE_POOL
from oxide_components.hetzner.project import Project
from oxide_components.settings.checks.node_profiles import NodeProfile, named_patches
from oxide_components.talos.config_validation import (
    ValidatedProps,
    config_refusals,
    packed_profiles,
    with_validation_state,
)
from oxide_components.talos.machine_config import ClusterFacts, NodeFacts, with_own_patch
from oxide_components.talos.secret_patch_gate import generate_after

from .given_patches import GivenPatches, patch_texts

if TYPE_CHECKING:
    # Import only for typing: it loads provider SDKs, which would slow down the plugin's start.
    from .cluster_args import ClusterArgs


@record
class ConfigCheckProps(ValidatedProps):
    """The patches and settings to validate for one component's nodes."""

    component: str = ""
    """Type and name of the component, for error messages. Empty for a whole cluster."""
    cluster_name: str = ""
    node_name: str = ""
    """Name of the component's first node."""


class ConfigCheckLifeCycle(LifeCycle[ConfigCheckProps]):
    """Validates in `check`. No diff is needed: Pulumi saves changed inputs without an update."""

    def filled(self, olds: ConfigCheckProps | None, news: ConfigCheckProps) -> ConfigCheckProps:
        return with_validation_state(olds, news)

    def check(self, olds: ConfigCheckProps | None, news: ConfigCheckProps) -> Iterable[str]:
        is_whole = not news.component
        if olds is None and _may_have_server(news):
            # The servers are older than this resource, so apply the rules for existing nodes. If
            # the identity has validated them until now, new secret patches still need talosctl.
            olds = ConfigCheckProps(node_profiles=packed_profiles([]) if is_whole else "")
        return config_refusals(olds, news, news.component or "oxide", warn=not is_whole)


def _may_have_server(props: ConfigCheckProps) -> bool:
    if not is_known(props.node_name):
        return False
    with suppress(OxideError):
        project = Project.for_preview(props.run, props.cluster_name)
        return bool(project.with_server([props.node_name]))
    return True


class ConfigCheck(Resource[ConfigCheckProps], life_cycle=ConfigCheckLifeCycle):
    """A resource that fails the run if the machine config of a component's nodes is invalid."""


def after_config_check(
    component: pulumi.ComponentResource,
    opts: pulumi.ResourceOptions | None,
    cluster: "ClusterArgs",
    node: NodeFacts,
    patches: Sequence[GivenPatches],
) -> pulumi.ResourceOptions:
    """Declare a `ConfigCheck`, and return `opts` with a dependency on it, for the servers."""
    # Pulumi interrupts the program if the check fails.
    exit_on_interrupt()
    facts = {key: one for key, one in cluster.items() if key in ClusterFacts.__annotations__}
    argument = "cluster" if node.pool == CONTROL_PLANE_POOL else "join"

    def profiles(known: Any, of_node: Any, of_all: Sequence[str], own: Sequence[Any]) -> str:
        profile = NodeProfile(
            pool=node.pool,
            patches=[
                *named_patches(f"{argument}.config_patches", of_all or (), secret=True),
                *named_patches("config_patches", patch_texts(own), secret=True),
            ],
            control_subnet=known["control_subnet_cidr"],
            worker_subnet=known["worker_subnet_cidr"],
        )
        return packed_profiles([with_own_patch(profile, known, load(NodeFacts, of_node))])

    name = component.pulumi_resource_name
    given = facts, dump(node), cluster.get("config_patches", []), list(patches)
    properties = ConfigCheckProps(
        component=f"{type(component).__name__} {name}",
        cluster_name=cluster["name"],
        node_name=node.name,
        node_profiles=as_resolved(apply_all(profiles, *given)),
        talos_version=as_resolved(cluster["talos_version"]),
        contract=as_resolved(cluster["config_contract"]),
    )
    check = ConfigCheck(
        f"{name}-config-check", properties, pulumi.ResourceOptions(parent=component)
    )
    generate_after(component, check)
    return pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(depends_on=[check]))
