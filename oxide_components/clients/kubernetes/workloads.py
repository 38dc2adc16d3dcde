"""The DaemonSet, Deployment and StatefulSet, and the records of their pod templates."""

from collections.abc import Mapping
from datetime import datetime
from math import ceil
from typing import Final

from .containers import Container
from .fields import Json, field, flag, json_object, number, parts, text, text_map
from .kube_object import KubeObject, label_selector
from .volumes import PersistentVolumeClaim

TEMPLATE_HASH: Final = "controller-revision-hash"
"""The label that names the template of a DaemonSet's or StatefulSet's pod."""

_APPS: Final = "/apis/apps/v1"
_REVISION: Final = "deployment.kubernetes.io/revision"


class ControllerRevision(KubeObject):
    """One pod template of a DaemonSet or StatefulSet."""

    api_root = _APPS
    plural = "controllerrevisions"

    revision = number("revision")


class ReplicaSet(KubeObject):
    api_root = _APPS
    plural = "replicasets"

    template = json_object("spec.template")


class Workload(KubeObject):
    """A DaemonSet, Deployment or StatefulSet."""

    api_root = _APPS

    desired = number("spec.replicas", 1)
    ready = number("status.readyReplicas")
    containers = parts("spec.template.spec.containers", Container)
    has_selector_expressions = flag("spec.selector.matchExpressions")
    _match_labels = text_map("spec.selector.matchLabels")
    _observed_generation = number("status.observedGeneration")
    _is_paused = flag("spec.paused")
    _strategy = text("spec.updateStrategy.type")
    _limits = json_object("spec.updateStrategy.rollingUpdate")

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"

    @property
    def addon(self) -> str:
        """The name of its Helm release, or its own name if it has none."""
        return self.release_name or self.name

    @property
    def selector(self) -> str:
        """The label selector of its pods, without any `matchExpressions`."""
        return label_selector(self._match_labels)

    @property
    def is_observed(self) -> bool:
        """Whether its controller has seen the last change."""
        return self._observed_generation >= self.generation

    @property
    def is_new(self) -> bool:
        return self.generation == 1

    @property
    def version(self) -> str:
        """Changes with each rollout that the controller has observed, including a revert."""
        return str(self.generation)

    @property
    def strategy(self) -> str:
        """The type of its update strategy, or "paused" or "partitioned"."""
        if self._is_paused:
            return "paused"
        return "partitioned" if self._limits.get("partition") else self._strategy

    @property
    def stops_pods_first(self) -> bool:
        return self.strategy == "Recreate" or self._limits.get("maxSurge") == 0

    @property
    def pods_at_once(self) -> int:
        """The number of stuck pods that can stop its rollout."""
        return 1

    def changed_at(self, revision: KubeObject | None) -> datetime | None:
        """A change that only removes fields, as many reverts do, shows only in the revision."""
        writes = [*self.managed_fields, *(revision.managed_fields if revision else ())]
        times = [write["time"] for write in writes if _is_change(write)]
        return max(map(datetime.fromisoformat, times), default=None)


class DaemonSet(Workload):
    plural = "daemonsets"

    desired = number("status.desiredNumberScheduled")
    ready = number("status.numberReady")
    updated = number("status.updatedNumberScheduled")
    available = number("status.numberAvailable")

    @property
    def pods_at_once(self) -> int:
        limit = self._limits.get("maxSurge") or self._limits.get("maxUnavailable") or 1
        if isinstance(limit, str):
            return max(1, ceil(int(limit.removesuffix("%")) * self.desired / 100))
        return int(limit)


class Deployment(Workload):
    plural = "deployments"

    existing = number("status.replicas")
    updated = number("status.updatedReplicas")
    available = number("status.availableReplicas")
    _template = json_object("spec.template")
    _strategy = text("spec.strategy.type")
    _limits = json_object("spec.strategy.rollingUpdate")

    @property
    def version(self) -> str:
        """A Deployment's generation also counts changes of its annotations."""
        return f"{self.annotations.get(_REVISION)}/{self.desired}"

    def is_rolling_out(self, replica_set: ReplicaSet) -> bool:
        """Return whether the ReplicaSet has the current template and revision."""
        has_template = _without_hash(replica_set.template) == _without_hash(self._template)
        revision = replica_set.annotations.get(_REVISION)
        return has_template and revision == self.annotations.get(_REVISION)


class StatefulSet(Workload):
    plural = "statefulsets"

    template_hash = text("status.updateRevision")
    claim_templates = parts("spec.volumeClaimTemplates", PersistentVolumeClaim)
    sets_replicas = field("spec.replicas", lambda value: isinstance(value, int))
    """False for a program's manifest in which the number is missing, secret or not yet known."""
    first_ordinal = number("spec.ordinals.start")
    claim_retention_when_scaled = text("spec.persistentVolumeClaimRetentionPolicy.whenScaled")

    @property
    def claim_prefixes(self) -> list[str]:
        """The `namespace/name` of each PVC of a replica, without the ordinal."""
        return [f"{self.namespace}/{entry.name}-{self.name}" for entry in self.claim_templates]


WORKLOADS: Final[Mapping[str, type[Workload]]] = frozendict(
    DaemonSet=DaemonSet, Deployment=Deployment, StatefulSet=StatefulSet
)


def _is_change(write: Json) -> bool:
    return bool(write.get("time")) and write.get("subresource") != "status"


def _without_hash(template: Json) -> Json:
    """Return the pod template, without the label in which a ReplicaSet's differs."""
    metadata = template["metadata"]
    labels = {**metadata["labels"], "pod-template-hash": None}
    return {**template, "metadata": {**metadata, "labels": labels}}
