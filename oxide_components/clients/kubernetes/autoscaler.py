"""The running cluster autoscaler, and the node groups that it serves."""

import base64
import json
from dataclasses import dataclass
from typing import Any, Final

from oxide_components.common.facts.naming import CLUSTER_AUTOSCALER, POOL_NODE_LABEL

from .api import KubernetesApi
from .containers import Container
from .fields import flag, number, parts, text_map
from .kube_object import KubeObject
from .scheduling import Place

GROUP_OPTION: Final = "--nodes="
"""Precedes `min:max:type:location:name` in the autoscaler's command."""

NAMESPACE: Final = "kube-system"


@dataclass(frozen=True, kw_only=True)
class NodeGroup:
    name: str
    most: int
    new_node: Place
    """What is known about the next node of the group."""


class Autoscaler(KubeObject):
    """The Deployment of the cluster autoscaler."""

    api_root = "/apis/apps/v1"
    plural = "deployments"

    replicas = number("spec.replicas")
    mounts_config = flag("spec.template.spec.volumes")
    _containers = parts("spec.template.spec.containers", Container)

    @property
    def command(self) -> list[str]:
        return [*container.command for container in self._containers]


class _Secret(KubeObject):
    plural = "secrets"

    data = text_map("data")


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
    secret = api.get(_Secret, CLUSTER_AUTOSCALER, NAMESPACE) or _Secret({})
    try:
        return dict(json.loads(base64.b64decode(secret.data["cluster.json"]))["nodeConfigs"])
    except KeyError, ValueError:
        return {}
