"""Whether another cluster of the Hetzner project has a name already."""

from oxide_components.engine.run import Run
from oxide_components.errors import OxideError, listed
from oxide_components.facts.naming import LABEL_CLUSTER, LABEL_UID
from oxide_components.hetzner.api import HetznerObject
from oxide_components.hetzner.project import Project


def _existing(run: Run, cluster_name: str) -> list[HetznerObject]:
    """What has the cluster's name at Hetzner; nothing if Hetzner does not say."""
    try:
        return Project.for_preview(run, cluster_name).namesakes()
    except OxideError:
        return []


def _named(found: list[HetznerObject]) -> str:
    return listed([f"{kind} {one.name}" for kind, one in found], 3, " and ")


def taken_refusal(run: Run, cluster_name: str) -> str | None:
    """Why a new cluster cannot have this name."""
    if not (found := _existing(run, cluster_name)):
        return None
    taken = f"oxide:clusterName: {cluster_name} is the name of a cluster"
    other = "If a different stack has it, change to that stack, or choose a different clusterName."
    if any(kind == "server" for kind, _ in found):
        return (
            f"{taken} that has servers. If it is yours and its state is lost, delete nothing: docs/backups.md, 'The state is lost', brings "
            f"it back. {other} In this Hetzner project there are {_named(found)}"
        )
    return (
        f"{taken} that has left {_named(found)} in this Hetzner project, and no server. {other} If you have destroyed it, delete what "
        f"is left: it has the label {LABEL_CLUSTER}={cluster_name}"
    )


def other_stack_warning(run: Run, name: str) -> str | None:
    """A warning for a cluster that has no uid yet, where the objects with its name have one."""
    found = [(kind, one) for kind, one in _existing(run, name) if LABEL_UID in (one.labels or {})]
    if not found:
        return None
    return (
        f"another stack looks after a cluster {name} in this Hetzner project, which has {_named(found)}. If this stack's state is "
        "an older copy of that one's, continue. If that is another cluster, destroy this stack and make yours with another clusterName; "
        "nothing of the other one is deleted"
    )
