"""Detects another cluster with the same name in the Hetzner project."""

from oxide_components.clients.hetzner.api import HetznerObject
from oxide_components.cluster.hetzner.project import Project
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_UID
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError, listed

_RENAMED = (
    "If you gave the Cluster or ControlPlane a new name or parent, add its old URN from `pulumi "
    "stack --show-urns` to the option `aliases`."
)


def _existing(run: Run, cluster_name: str) -> list[HetznerObject]:
    """
    Return the Hetzner resources that are labeled with this cluster name. Empty if Hetzner is
    unreachable.
    """
    try:
        return Project.for_preview(run, cluster_name).namesakes()
    except OxideError:
        return []


def _named(namesakes: list[HetznerObject]) -> str:
    return listed([f"{kind} {resource.name}" for kind, resource in namesakes], 3, " and ")


def taken_refusal(run: Run, cluster_name: str) -> str | None:
    """
    Return an error message if the Hetzner project already has resources of a cluster with this
    name, and otherwise None.
    """
    if not (namesakes := _existing(run, cluster_name)):
        return None
    taken = f"oxide:clusterName: {cluster_name} is the name of a cluster"
    other = (
        "If the cluster belongs to another stack, select that stack or use a different clusterName."
    )
    if any(kind == "server" for kind, _ in namesakes):
        return (
            f"{taken} that has servers. This Hetzner project contains its {_named(namesakes)}. "
            f"{_RENAMED} If the cluster is yours and you lost its Pulumi state, delete nothing: "
            "docs/restore.md#which-case-is-mine explains how to recover the cluster with a saved "
            f"talosconfig or with exported secrets. {other}"
        )
    return (
        f"{taken} that has no servers, but this Hetzner project contains its {_named(namesakes)}. "
        f"{_RENAMED} {other} If you destroyed the cluster, delete the objects with the label "
        f"{LABEL_CLUSTER}={cluster_name}"
    )


def other_stack_warning(run: Run, name: str) -> str | None:
    """
    Return a warning if another stack manages a cluster with this name, and otherwise None.

    Call it only if this stack's state has no cluster uid yet. This stack then has not set a uid
    label, so a Hetzner resource with that label belongs to another stack.
    """
    namesakes = [
        (kind, resource)
        for kind, resource in _existing(run, name)
        if LABEL_UID in (resource.labels or {})
    ]
    if not namesakes:
        return None
    return (
        f"another stack manages a cluster {name} in this Hetzner project, with {_named(namesakes)}. "
        "If this stack's state is an older copy of that stack's state, ignore this warning. "
        "Otherwise two clusters share one name: destroy this stack, and create it again with a "
        "different clusterName. The destroy does not delete the other cluster's resources"
    )
