"""Find the pods that the scheduler has rejected, and read its reasons."""

from collections.abc import Sequence
from datetime import datetime

from oxide_components.errors import listed

from .api import KubernetesApi
from .objects import qualified_name
from .pod_status import scheduling_failure
from .scheduling import Pod


def pending_pods(api: KubernetesApi) -> list[Pod]:
    return [*api.items("/api/v1/pods?fieldSelector=status.phase%3DPending")]


def unschedulable_pods(api: KubernetesApi) -> list[Pod]:
    return [*filter(is_unschedulable, pending_pods(api))]


def is_unschedulable(pod: Pod) -> bool:
    """A pod that waits for a scheduling gate, or for the scheduler's first attempt, is not."""
    is_rejected = (scheduling_failure(pod) or "").startswith("Unschedulable:")
    return is_rejected and "deletionTimestamp" not in pod["metadata"]


def lacks_resources(pod: Pod) -> bool:
    """Return whether a node would accept the pod, if it were not full."""
    reason = scheduling_failure(pod) or ""
    return "Insufficient " in reason or "Too many pods" in reason


def is_held_by_spread(pod: Pod) -> bool:
    """Return whether a node has room for the pod, but would violate its spread constraints."""
    return "topology spread constraints" in (scheduling_failure(pod) or "")


def is_created_since(pod: Pod, moment: datetime) -> bool:
    return datetime.fromisoformat(pod["metadata"]["creationTimestamp"]) >= moment


def controller_of(pod: Pod) -> str:
    """Return the UID of the pod's controller, such as a ReplicaSet, or "" if it has none."""
    owners = pod["metadata"].get("ownerReferences") or ()
    return next((owner.get("uid", "") for owner in owners if owner.get("controller")), "")


def described(pods: Sequence[Pod]) -> str:
    """Name the pods, with the scheduler's reason for the first."""
    return f"pod {listed([*map(qualified_name, pods)])} ({scheduling_failure(pods[0])})"
