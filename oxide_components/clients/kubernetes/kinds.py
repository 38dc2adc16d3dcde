"""The kinds of objects of which Oxide reads only a few fields."""

from datetime import datetime

from .fields import field, number, text, timestamp
from .kube_object import KubeObject, Reference


class Namespace(KubeObject):
    plural = "namespaces"


class Event(KubeObject):
    plural = "events"

    subject = field("involvedObject", lambda value: Reference(value or {}))
    reason = text("reason")
    message = text("message")
    _repeated_at = timestamp("lastTimestamp")

    @property
    def last_seen_at(self) -> datetime:
        return self._repeated_at or self.created_at


class PodDisruptionBudget(KubeObject):
    api_root = "/apis/policy/v1"
    plural = "poddisruptionbudgets"

    expected_pods = number("status.expectedPods")
    healthy_pods = number("status.currentHealthy")
    required_pods = number("status.desiredHealthy")
    allowed_disruptions = number("status.disruptionsAllowed")
