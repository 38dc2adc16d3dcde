"""
Whose an object at Hetzner is.

A cluster's name proves nothing, because another cluster may have it too. So each cluster has a uid, which is a label of its objects. Those
that an earlier release has made get it with the next `pulumi up`.
"""

import hashlib
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pulumi

from oxide_components.engine.component import computed
from oxide_components.engine.dependencies import fact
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
    Options of a component: all objects at Hetzner that are declared below it get its cluster's uid, if any, as a label.

    `uid` is called for each object, because a component is older than the identity below it.
    """

    def label(
        args: pulumi.ResourceTransformationArgs,
    ) -> pulumi.ResourceTransformationResult | None:
        labels = args.props.get("labels") if args.type_ in KINDS else None
        if labels is None:
            return None
        own = fact(uid())
        marked = (
            # Only this one is unknown in a preview that does not know the uid.
            {**labels, LABEL_UID: own}
            if isinstance(labels, Mapping)
            else computed(with_uid, labels, own)
        )
        return pulumi.ResourceTransformationResult({**args.props, "labels": marked}, args.opts)

    return pulumi.ResourceOptions(transformations=[label])


def with_uid(labels: Mapping[str, str], uid: str | None) -> dict[str, str]:
    """Labels of an object, and the uid of its cluster where that has one."""
    return {**labels, LABEL_UID: uid} if uid else dict(labels)


def stack_label() -> str:
    """Project and stack of the running program, as far as Hetzner takes them in a label."""
    name = f"{pulumi.get_project()}.{pulumi.get_stack()}"
    return name if _LABEL_VALUE.fullmatch(name) else hashlib.sha256(name.encode()).hexdigest()[:32]


def with_stack(labels: Mapping[str, str]) -> dict[str, str]:
    """Labels of a server, and which stack has made it."""
    return {**labels, LABEL_STACK: stack_label()}


def belongs(labels: Mapping[str, str] | None, cluster_name: str, uid: str | None) -> bool:
    """
    Whether an object is the cluster's, as its labels tell.

    The uid decides where both have one. An earlier release has made objects without, and so does the cluster autoscaler.
    """
    found = labels or {}
    theirs = found.get(LABEL_UID)
    return theirs == uid if theirs and uid else found.get(LABEL_CLUSTER) == cluster_name


def is_bare(thing: Any) -> bool:
    """Whether somebody has taken away all labels that tell whose an object is."""
    return not {LABEL_CLUSTER, LABEL_UID} & {*(thing.labels or {})}


def by_node(
    servers: Iterable[Any], clusters: Mapping[str, str | None], recorded: Mapping[str, str]
) -> dict[str, Any]:
    """
    Servers by the names of their nodes. `clusters` has the uid of each cluster by its name.

    A server whose id is `recorded` is that node's even if somebody has taken its labels away. For the others, labels tell.
    """
    there = {str(one.id): one for one in servers}
    found = {node: there[id_] for node, id_ in recorded.items() if id_ in there}
    known = {str(one.id) for one in found.values()}
    others = [one for id_, one in there.items() if id_ not in known]
    # Without an index, only the name is left to go by.
    for one in sorted(others, key=lambda one: LABEL_INDEX not in (one.labels or {})):
        if any(belongs(one.labels, name, uid) for name, uid in clusters.items()):
            found.setdefault(node_name(one.name, one.labels), one)
    return found
