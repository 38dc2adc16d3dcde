"""What a run says at its end: the cluster, and the command that gives access to it, which is an output because those come last."""

import os
import shlex
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.runtime import get_root_resource

from oxide_components.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.settings.cluster_config import ClusterConfig

if TYPE_CHECKING:
    from .cluster import Cluster


def print_summary(
    cluster: "Cluster", config: ClusterConfig, finished: Sequence[pulumi.Resource]
) -> None:
    """Tell nodes and versions once all nodes are finished."""
    name = config.cluster_name
    # By then the program has exported what it exports.
    pulumi.Output.from_input(name).apply(lambda _: _warn_of_lost_outputs(cluster, name))
    if pulumi.runtime.is_dry_run():
        return
    planes = sum(node["role"] == ROLE_CONTROL_PLANE for node in cluster.nodes)
    workers = len(cluster.nodes) - planes
    nodes = f"{_count(planes, 'control plane')} and {_count(workers, 'worker')}"

    def tell(known: Sequence[Mapping[str, str]]) -> None:
        versions = "Talos {talos}, Kubernetes {kubernetes}, Cilium {cilium}".format_map(known[0])
        pulumi.log.info(f"{name}: {nodes}, {versions}", cluster)
        # `--suppress-outputs` hides the output whatNext.
        pulumi.log.info(f"To use kubectl and talosctl, run: {_access(cluster.kubeconfig)}", cluster)

    pulumi.Output.all(cluster.versions, *(one.urn for one in finished)).apply(tell)


def what_next(kubeconfig: pulumi.Output[str]) -> pulumi.Output[str]:
    """The command that gives access to the cluster with this kubeconfig."""

    # By then the program has exported what it exports.
    return pulumi.Output.from_input("").apply(lambda _: _access(kubeconfig))


def _access(kubeconfig: pulumi.Output[str]) -> str:
    option = f" --cluster {shlex.quote(exported)}" if (exported := _exported_as(kubeconfig)) else ""
    return f'eval "$({_command()} access{option})"'


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def _warn_of_lost_outputs(cluster: "Cluster", name: str) -> None:
    """A second cluster whose outputs have the names of the first one's takes their place without a word."""
    if "kubeconfig" in _exports() and _exported_as(cluster.kubeconfig) is None:
        pulumi.log.warn(
            f"the stack's outputs are those of another cluster, so that `oxide` does not find {name}; export each cluster under a "
            f'name of its own, such as `pulumi.export("{name}", cluster.outputs)`',
            cluster,
        )


def _exported_as(kubeconfig: pulumi.Output[str]) -> str | None:
    """Name of the output that holds a cluster's outputs: empty for one that has an output for each, None where there is none."""
    if _exports().get("kubeconfig") is kubeconfig:
        return ""
    for name, value in _exports().items():
        if isinstance(value, Mapping) and value.get("kubeconfig") is kubeconfig:
            return name
    return None


def _exports() -> Mapping[str, Any]:
    """What this program has exported; in another language only the engine knows."""
    return getattr(get_root_resource(), "outputs", {})


def _command() -> str:
    """The command `oxide` as people type it in the project's directory."""
    if Path("bin/oxide").exists():
        return "bin/oxide"
    installed = Path(sys.prefix) / "bin" / "oxide"
    return os.path.relpath(installed) if installed.exists() else "oxide"
