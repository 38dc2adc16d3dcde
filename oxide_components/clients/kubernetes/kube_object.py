"""What all Kubernetes objects have in common: metadata, owners and conditions."""

from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cached_property
from typing import ClassVar, Final

from oxide_components.common.formats.json_path import values_at

from .fields import Fields, field, flag, json_list, number, parts, text, text_map, texts, timestamp

_LONG_AGO: Final = datetime.fromtimestamp(0, UTC)


class Reference(Fields):
    """The object that another one refers to, such as the PVC of a PersistentVolume."""

    kind = text("kind")
    namespace = text("namespace")
    name = text("name")
    uid = text("uid")

    @property
    def qualified_name(self) -> str:
        return qualified(self.namespace, self.name)


class Owner(Reference):
    """An owner reference. It has no namespace, because that is the owned object's."""

    is_controller = flag("controller")


class Condition(Fields):
    """An entry of `status.conditions`."""

    type = text("type")
    status = text("status")
    reason = text("reason")
    message = text("message")
    changed_at = timestamp("lastTransitionTime")
    reported_at = text("lastHeartbeatTime")


class KubeObject(Fields):
    """
    An object of any kind. A subclass adds the fields of one kind, and says where the API serves it.

    It can also wrap a manifest, or an object that Pulumi has recorded.
    """

    api_root: ClassVar[str] = "/api/v1"
    plural: ClassVar[str]

    api_version = text("apiVersion")
    name = text("metadata.name")
    namespace = text("metadata.namespace")
    uid = text("metadata.uid")
    labels = text_map("metadata.labels")
    annotations = text_map("metadata.annotations")
    finalizers = texts("metadata.finalizers")
    resource_version = text("metadata.resourceVersion")
    generation = number("metadata.generation")
    created_at = field(
        "metadata.creationTimestamp",
        lambda value: datetime.fromisoformat(value) if value else _LONG_AGO,
    )
    is_terminating = flag("metadata.deletionTimestamp")
    owners = parts("metadata.ownerReferences", Owner)
    managed_fields = json_list("metadata.managedFields")
    conditions = parts("status.conditions", Condition)

    def __repr__(self) -> str:
        """Omit the content, which can be secret."""
        return f"<{self.kind} {self.qualified_name}>"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, KubeObject) and self.raw == other.raw

    def __hash__(self) -> int:
        return hash(self.qualified_name)

    @classmethod
    def collection(cls, namespace: str = "") -> str:
        """Return the API path of all objects of this kind, or of those in one namespace."""
        scope = f"/namespaces/{namespace}" if namespace else ""
        return f"{cls.api_root}{scope}/{cls.plural}"

    @property
    def path(self) -> str:
        return f"{self.collection(self.namespace)}/{self.name}"

    @property
    def kind(self) -> str:
        """The items of a list lack the field, so each subclass has the name of its kind."""
        return str(self.raw.get("kind") or type(self).__name__)

    @cached_property
    def qualified_name(self) -> str:
        return qualified(self.namespace, self.name)

    @cached_property
    def controller(self) -> Owner | None:
        return next((owner for owner in self.owners if owner.is_controller), None)

    def has_owner(self, kind: str) -> bool:
        return any(owner.kind == kind for owner in self.owners)

    @property
    def release_name(self) -> str:
        """The name of the Helm release that it belongs to, if any."""
        return self.annotations.get("meta.helm.sh/release-name", "")

    @property
    def release_namespace(self) -> str:
        return self.annotations.get("meta.helm.sh/release-namespace", "")

    def condition(self, type_: str) -> Condition | None:
        return next((condition for condition in self.conditions if condition.type == type_), None)

    def has_condition(self, type_: str) -> bool:
        """Return whether the status of the condition is True."""
        condition = self.condition(type_)
        return condition is not None and condition.status == "True"

    def values_at(self, json_path: str) -> list[str]:
        """Return what a user's JSONPath expression selects, formatted as kubectl prints it."""
        return values_at(self.raw, json_path)


def label_selector(labels: Mapping[str, str]) -> str:
    return ",".join(f"{key}={value}" for key, value in labels.items())


def qualified(namespace: str, name: str) -> str:
    """Return `namespace/name`, or only the name if there is no namespace."""
    return f"{namespace}/{name}" if namespace else name
