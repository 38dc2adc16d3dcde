"""
Logs the summary at the end of a run: the node counts, the versions, and, if the cluster has new
credentials or addresses, the command that sets up kubectl and talosctl.
"""

import hashlib
import shlex
from collections.abc import Mapping, Sequence
from typing import Any

import pulumi
from pulumi.runtime import get_root_resource

from oxide_components.cluster.nodes.node_info import NodeInfo
from oxide_components.common.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.engine.component import apply_all, none_if_skipped, none_if_unknown
from oxide_components.engine.history import previous_history
from oxide_components.errors import counted, listed
from oxide_components.messages.own_command import command
from oxide_components.settings.policy import never_failing


def print_summary(
    name: str,
    nodes: Sequence[NodeInfo],
    outputs: Mapping[str, Any],
    finished: Sequence[pulumi.Resource],
    parent: pulumi.Resource,
    *,
    last: pulumi.Resource,
) -> None:
    """
    Log the node counts and versions of a cluster once the resources in `finished` are done.

    The history of `last` has the `access_entry` of the last successful update.
    """
    kubeconfig = outputs["kubeconfig"]
    # Use `apply` to delay the check until the program has exported its outputs.
    pulumi.Output.from_input(name).apply(lambda _: _warn_of_lost_outputs(name, kubeconfig, parent))
    if pulumi.runtime.is_dry_run():
        return

    async def tell(running: Mapping[str, str], server_ids: Sequence[str | None], *_: str) -> None:
        # With `--target`, the engine can skip the creation of servers.
        roles = [node["role"] for node, id_ in zip(nodes, server_ids, strict=True) if id_]
        planes = roles.count(ROLE_CONTROL_PLANE)
        size = f"{counted(planes, 'control plane')} and {counted(len(roles) - planes, 'worker')}"
        versions = "Talos {talos}, Kubernetes {kubernetes}, Cilium {cilium}".format_map(running)
        pulumi.log.info(f"{name}: {size}, {versions}", parent)
        entry = await access_entry(kubeconfig, outputs["talosconfig"]).future()
        if entry not in await previous_history(last):
            # Repeat the stack output `whatNext` here, because `--suppress-outputs` hides it.
            pulumi.log.info(f"To use kubectl and talosctl, run: {_access(kubeconfig)}", parent)

    ids = none_if_skipped([node["server"].id for node in nodes])
    apply_all(tell, outputs["versions"], ids, *(step.urn for step in finished))


def access_entry(
    kubeconfig: pulumi.Output[str], talosconfig: pulumi.Output[str]
) -> pulumi.Output[str]:
    """Return an entry for the history that changes with the files of `oxide access`."""

    def entry(*configs: str) -> str:
        return f"access:{hashlib.sha256(ascii(configs).encode()).hexdigest()[:16]}"

    return apply_all(entry, kubeconfig, talosconfig)


def what_next(kubeconfig: pulumi.Output[str]) -> pulumi.Output[str]:
    """
    Return the shell command that sets up kubectl and talosctl for a cluster. `kubeconfig` only
    serves to find the cluster among the stack outputs.
    """
    # Use `apply` to delay the lookup until the program has exported its outputs.
    return pulumi.Output.from_input("").apply(lambda _: _access(kubeconfig))


def with_removals(
    next_step: pulumi.Output[str], to_remove: pulumi.Output[Sequence[str] | None]
) -> pulumi.Output[str]:
    """
    In a preview that removes nodes, name them instead of `next_step`.

    Pulumi prints the changes of `nodes` after the diagnostics, and they can fill the screen.
    """
    if not pulumi.runtime.is_dry_run():
        return next_step
    return none_if_unknown(to_remove).apply(
        lambda names: f"{listed(names, 3)} will be removed" if names else next_step
    )


def _access(kubeconfig: pulumi.Output[str]) -> str:
    option = f" --cluster {shlex.quote(exported)}" if (exported := _exported_as(kubeconfig)) else ""
    return f'eval "$({command()} access{option})"'


@never_failing()
def _warn_of_lost_outputs(
    name: str, kubeconfig: pulumi.Output[str], parent: pulumi.Resource
) -> None:
    """
    Warn if the stack exports the kubeconfig of another cluster, but not that of the cluster `name`.

    This happens if two clusters export outputs with the same names: Pulumi silently keeps the later
    ones.
    """
    if "kubeconfig" in _exports() and _exported_as(kubeconfig) is None:
        pulumi.log.warn(
            f"the `oxide` command does not find {name}, because the stack exports the outputs of "
            "another cluster instead. Export each cluster under its own name, such as "
            f'`pulumi.export("{name}", cluster.outputs)`',
            parent,
        )


def _exported_as(kubeconfig: pulumi.Output[str]) -> str | None:
    """
    Return the name of the stack output that holds the cluster's outputs: "" if they are at the top
    level, and None if they are not exported.
    """
    if _exports().get("kubeconfig") is kubeconfig:
        return ""
    for name, value in _exports().items():
        if isinstance(value, Mapping) and value.get("kubeconfig") is kubeconfig:
            return name
    return None


def _exports() -> Mapping[str, Any]:
    """
    Return the stack outputs that the program has exported. Empty if the program is not written in
    Python.
    """
    return getattr(get_root_resource(), "outputs", {})
