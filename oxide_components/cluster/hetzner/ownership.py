"""
Determines which cluster owns a Hetzner resource.

Two clusters can have the same name, so each cluster also labels its resources with a unique ID, its
uid. Resources that older Oxide releases created get this label in the next `pulumi up`.
"""

import hashlib
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pulumi
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import KINDS
from oxide_components.common.facts.naming import (
    LABEL_CLUSTER,
    LABEL_INDEX,
    LABEL_STACK,
    LABEL_UID,
    node_name,
)
from oxide_components.common.formats.urns import project_of, stack_of
from oxide_components.engine.component import computed
from oxide_components.engine.dependencies import without_dependencies

from .custom_labels import Labels, with_custom

_LABEL_VALUE = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?")


def labelled(
    uid: Callable[[], pulumi.Input[str | None]],
    custom: Callable[[], pulumi.Input[Labels | None]] = dict,
) -> pulumi.ResourceOptions:
    """
    Return resource options for a component, with a transformation that labels the component's
    Hetzner resources with the cluster's unique ID (uid) and its `custom` labels. A resource's own
    labels take precedence over the custom ones.

    The arguments are callables because the values are not available yet: the component is created
    before its cluster's settings are read, and before the `ClusterIdentity` generates the uid.
    """

    def label(
        args: pulumi.ResourceTransformationArgs,
    ) -> pulumi.ResourceTransformationResult | None:
        labels = args.props.get("labels") if args.type_ in KINDS else None
        if labels is None or (isinstance(labels, Mapping) and LABEL_UID in labels):
            return None
        labels = with_custom(labels, without_dependencies(custom()))
        own = without_dependencies(uid())
        marked = (
            # Add the uid as a single entry, so that the other labels stay known in a preview in
            # which the uid is unknown.
            {**labels, LABEL_UID: own}
            if isinstance(labels, Mapping)
            else computed(with_uid_label, labels, own)
        )
        return pulumi.ResourceTransformationResult({**args.props, "labels": marked}, args.opts)

    return pulumi.ResourceOptions(transformations=[label])


def with_uid_label(labels: Mapping[str, str], uid: str | None) -> dict[str, str]:
    return {**labels, LABEL_UID: uid} if uid else dict(labels)


def stack_label() -> str:
    """Return the value of the Hetzner label that identifies the running program's stack."""
    return stack_label_for(pulumi.get_project(), pulumi.get_stack())


def stack_label_in(urn: str | None) -> str:
    return stack_label_for(project_of(urn or ""), stack_of(urn or ""))


def stack_label_for(project: str, stack: str) -> str:
    """Return `<project>.<stack>`, or its hash if it is not a valid label value."""
    name = f"{project}.{stack}"
    return name if _LABEL_VALUE.fullmatch(name) else hashlib.sha256(name.encode()).hexdigest()[:32]


def with_stack_label(labels: Mapping[str, str]) -> dict[str, str]:
    return {**labels, LABEL_STACK: stack_label()}


def belongs(labels: Mapping[str, str] | None, cluster_name: str, uid: str | None) -> bool:
    """
    Return whether a Hetzner resource with these labels belongs to the given cluster.

    If the resource has a label with a cluster's unique ID (uid) and `uid` is set, the two IDs are
    compared. Otherwise the cluster names are compared. Resources that older Oxide releases or the
    cluster autoscaler created have no uid label.
    """
    present = labels or {}
    actual_uid = present.get(LABEL_UID)
    return actual_uid == uid if actual_uid and uid else present.get(LABEL_CLUSTER) == cluster_name


def is_unlabelled(resource: Any) -> bool:
    """
    Return whether a Hetzner resource has neither of the labels that identify a cluster: the
    cluster's name and its unique ID.
    """
    return not {LABEL_CLUSTER, LABEL_UID} & {*(resource.labels or {})}


def by_node(
    servers: Iterable[BoundServer], clusters: Mapping[str, str | None], recorded: Mapping[str, str]
) -> dict[str, BoundServer]:
    """
    Return those of `servers` that belong to one of `clusters`, keyed by node name.

    `clusters` maps each cluster's name to its unique ID. `recorded` maps node names to the server
    IDs in the Pulumi state. A server with such an ID is included even if its labels were removed.
    All other servers are identified by their labels.
    """
    existing = {str(server.id): server for server in servers}
    node_servers = {node: existing[id_] for node, id_ in recorded.items() if id_ in existing}
    known = {str(server.id) for server in node_servers.values()}
    others = [server for id_, server in existing.items() if id_ not in known]
    # If two servers map to the same node, prefer the one with a node index label. A server without
    # that label is identified only by its current name.
    for server in sorted(others, key=lambda server: LABEL_INDEX not in (server.labels or {})):
        if any(belongs(server.labels, name, uid) for name, uid in clusters.items()):
            node_servers.setdefault(node_name(server.name, server.labels), server)
    return node_servers
