"""Sets the outputs that a program exports for a cluster."""

from collections.abc import Sequence
from functools import partial

import pulumi

from oxide_components.cluster.hetzner.ownership import stack_label
from oxide_components.cluster.identity.admin_address import warn_of_new_address
from oxide_components.cluster.identity.temporary_address import temporary_cidrs
from oxide_components.cluster.nodes.node_info import node_table
from oxide_components.components.servers.join import for_export
from oxide_components.engine.component import none_if_skipped
from oxide_components.provider.identity.running_versions import RunningVersions
from oxide_components.settings.outputs import pending_paths

from . import resource_args
from .context import Assembly
from .summary import print_summary, what_next, with_removals


def set_outputs(
    cluster: Assembly,
    versions: RunningVersions,
    after: Sequence[pulumi.Resource],
    last: pulumi.Resource,
) -> None:
    """Set `join` and `outputs` of the `ControlPlane`, and log the summary at the end of the run."""
    config = cluster.config
    plane = cluster.control_plane
    plane.join = resource_args.join_of_others(cluster)
    if cluster.rotation:
        plane.join["machine_secrets"] = cluster.rotation.secrets_after(after)
    unknown_settings = config.once_validated(pending_paths)
    plane.outputs = {
        "endpoint": plane.endpoint,
        "adminCidrs": none_if_skipped(cluster.admin_cidrs),
        "nodes": none_if_skipped(node_table(cluster.nodes)),
        "kubeconfig": plane.kubeconfig,
        "talosconfig": plane.talosconfig,
        # Make the whole value secret: YAML programs do not keep nested values secret, and the value
        # is too long to display.
        "join": pulumi.Output.secret(for_export(plane.join, unknown_settings)),
        "versions": versions.after(after, is_held=bool(resource_args.pausing_setting(config))),
        # Pulumi sorts the outputs by name, so this one is shown last.
        "whatNext": with_removals(what_next(plane.kubeconfig), plane.roster.to_remove),
    }
    if resource_args.detects_admin_cidrs(config):
        account = cluster.account.with_environment()
        temporary = partial(temporary_cidrs, account, stack_label(), config.cluster_name)
        warn_of_new_address(cluster.identity.admin_cidrs, temporary, config.form)
    print_summary(
        config.cluster_name, cluster.nodes, plane.outputs, after, cluster.scope.parent, last=last
    )
