"""Detects another cluster with the same name in the Hetzner project."""

from oxide_components.engine.run import Run
from oxide_components.errors import OxideError, listed
from oxide_components.facts.naming import LABEL_CLUSTER, LABEL_UID
from oxide_components.hetzner.api import HetznerObject
from oxide_components.hetzner.project import Project


def _existing(run: Run, cluster_name: str) -> list[HetznerObject]:
    """
    Return the Hetzner resources that are labeled with this cluster name. Empty if Hetzner is
    unreachable.
    """
    try:
        return Project.for_preview(run, cluster_name).namesakes()
    except OxideError:
        return []


def _named(found: list[HetznerObject]) -> str:
    return listed([f"{kind} {one.name}" for kind, one in found], 3, " and ")


def taken_refusal(run: Run, cluster_name: str) -> str | None:
    """
    Return an error message if the Hetzner project already has resources of a cluster with this
    name, and otherwise None.
    """
    if not (found := _existing(run, cluster_name)):
        return None
    taken = f"oxide:clusterName: {cluster_name} is the name of a cluster"
    other = "If it belongs to another stack, select that stack or use a different clusterName."
    if any(kind == "server" for kind, _ in found):
        return (
            f"{taken} that has servers. If it is yours and its state is lost, delete nothing: "
            "docs/backups.md, 'The state is lost', explains how to recover it. "
            f"{other} This Hetzner project has {_named(found)}"
        )
    return (
        f"{taken} that has left {_named(found)} in this Hetzner project, and no server. {other} "
        f"If you destroyed it, delete the objects with the label {LABEL_CLUSTER}={cluster_name}"
    )


def other_stack_warning(run: Run, name: str) -> str | None:
    """
    Return a warning if Hetzner resources with this cluster name have a uid label, and otherwise
    None.

    Call it only for a cluster whose state has no uid yet. A different stack must then have set the
    label.
    """
    found = [(kind, one) for kind, one in _existing(run, name) if LABEL_UID in (one.labels or {})]
    if not found:
        return None
    return (
        f"another stack manages a cluster {name} in this Hetzner project, with {_named(found)}. "
        "If this stack's state is an older copy of that stack's state, continue. If it is a "
        "different cluster, destroy this stack and create it again with a different clusterName; "
        "the destroy deletes nothing of the other cluster"
    )
