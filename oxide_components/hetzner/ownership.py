"""
Determines which cluster owns a Hetzner resource.

Two clusters can have the same name, so each cluster labels its resources with a uid. Resources from
earlier releases get the label with the next `pulumi up`.
"""

import hashlib
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pulumi

from oxide_components.engine.component import computed
from oxide_components.engine.dependencies import without_dependencies
from oxide_components.facts.naming import (
    LABEL_CLUSTER,
    LABEL_INDEX,
    LABEL_STACK,
    LABEL_UID,
    node_name,
)

from .api import KINDS

_LABEL_VALUE = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?")


def labelled(uid: Callable[[], pulumi.Input[str | None]]) -> pulumi.ResourceOptions:
    """
    Return component options that add the cluster's uid label to the component's Hetzner resources.

    `uid` is a callable, because the component is created before the `ClusterIdentity` that
    generates the uid.
    """

    def label(
        args: pulumi.ResourceTransformationArgs,
    ) -> pulumi.ResourceTransformationResult | None:
        labels = args.props.get("labels") if args.type_ in KINDS else None
        if labels is None or (isinstance(labels, Mapping) and LABEL_UID in labels):
            return None
        own = without_dependencies(uid())
        marked = (
            # Add it as one entry, so that a preview without the uid still knows the other labels.
            {**labels, LABEL_UID: own}
            if isinstance(labels, Mapping)
            else computed(with_uid, labels, own)
        )
        return pulumi.ResourceTransformationResult({**args.props, "labels": marked}, args.opts)

    return pulumi.ResourceOptions(transformations=[label])


def with_uid(labels: Mapping[str, str], uid: str | None) -> dict[str, str]:
    """Return the labels plus the uid label, if there is a uid."""
    return {**labels, LABEL_UID: uid} if uid else dict(labels)


def stack_label() -> str:
    """Return `<project>.<stack>` as a label value, or its hash if Hetzner would reject it."""
    name = f"{pulumi.get_project()}.{pulumi.get_stack()}"
    return name if _LABEL_VALUE.fullmatch(name) else hashlib.sha256(name.encode()).hexdigest()[:32]


def with_stack(labels: Mapping[str, str]) -> dict[str, str]:
    """Return a server's labels plus the label of the current stack."""
    return {**labels, LABEL_STACK: stack_label()}


def belongs(labels: Mapping[str, str] | None, cluster_name: str, uid: str | None) -> bool:
    """
    Return whether a resource with these labels belongs to the cluster.

    Compare the uids if both the resource and the cluster have one, otherwise the cluster names.
    Resources from earlier releases and from the cluster autoscaler have no uid.
    """
    found = labels or {}
    theirs = found.get(LABEL_UID)
    return theirs == uid if theirs and uid else found.get(LABEL_CLUSTER) == cluster_name


def is_unlabelled(thing: Any) -> bool:
    """Return whether a Hetzner resource has neither a cluster label nor a uid label."""
    return not {LABEL_CLUSTER, LABEL_UID} & {*(thing.labels or {})}


def by_node(
    servers: Iterable[Any], clusters: Mapping[str, str | None], recorded: Mapping[str, str]
) -> dict[str, Any]:
    """
    Return the clusters' servers by node name. `clusters` maps cluster names to uids.

    `recorded` maps node names to server IDs, which match even if the labels were removed. Other
    servers are matched by their labels.
    """
    there = {str(one.id): one for one in servers}
    found = {node: there[id_] for node, id_ in recorded.items() if id_ in there}
    known = {str(one.id) for one in found.values()}
    others = [one for id_, one in there.items() if id_ not in known]
    # Prefer servers with an index label. The others can be matched only by name.
    for one in sorted(others, key=lambda one: LABEL_INDEX not in (one.labels or {})):
        if any(belongs(one.labels, name, uid) for name, uid in clusters.items()):
            found.setdefault(node_name(one.name, one.labels), one)
    return found
