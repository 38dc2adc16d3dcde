"""The running cluster autoscaler, and the node groups that it serves."""

import json
from dataclasses import dataclass
from typing import Any, Final

from oxide_components.common.facts.naming import CLUSTER_AUTOSCALER, POOL_NODE_LABEL

from .api import KubernetesApi
from .fields import flag, number
from .kinds import Secret
from .scheduling import Place
from .workloads import Deployment

GROUP_OPTION: Final = "--nodes="
"""Precedes `min:max:type:location:name` in the autoscaler's command."""

NAMESPACE: Final = "kube-system"


@dataclass(frozen=True, kw_only=True)
class NodeGroup:
    name: str
    most: int
    new_node: Place
    """What is known about the next node of the group."""


class Autoscaler(Deployment):
    """The Deployment of the cluster autoscaler."""

    replicas = number("spec.replicas")
    mounts_config = flag("spec.template.spec.volumes")

    @property
    def command(self) -> list[str]:
        return [*container.command for container in self.containers]


def node_groups(api: KubernetesApi) -> list[NodeGroup]:
    """Return no groups if the autoscaler is not installed."""
    groups = []
    for deployment in api.all(Autoscaler, NAMESPACE, fields=f"metadata.name={CLUSTER_AUTOSCALER}"):
        configs = _node_configs(api) if deployment.mounts_config else {}
        for argument in deployment.command:
            if argument.startswith(GROUP_OPTION):
                _, most, _, location, name = argument.split(":")
                config = configs.get(name, {})
                pool = config.get("labels", {}).get(POOL_NODE_LABEL, "")
                new_node = Place.planned(location, pool, taints=config.get("taints", ()))
                groups.append(NodeGroup(name=name, most=int(most), new_node=new_node))
    return groups


def _node_configs(api: KubernetesApi) -> dict[str, Any]:
    """Return the entries of the autoscaler's config file by group, or none if it is unreadable."""
    secret = api.get(Secret, CLUSTER_AUTOSCALER, NAMESPACE) or Secret({})
    try:
        return dict(json.loads(secret.value("cluster.json"))["nodeConfigs"])
    except KeyError, ValueError:
        return {}
