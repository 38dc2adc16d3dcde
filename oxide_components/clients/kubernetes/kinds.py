"""The kinds of objects of which Oxide reads only a few fields."""

import base64
from datetime import datetime

from oxide_components.common.formats.paths import list_at

from .containers import Container
from .fields import field, flag, number, parts, text, text_map, timestamp
from .kube_object import KubeObject, Reference


class Namespace(KubeObject):
    plural = "namespaces"


class ServiceAccount(KubeObject):
    plural = "serviceaccounts"


class PostgresCluster(KubeObject):
    """A database of CloudNativePG."""

    is_recovered = flag("spec.bootstrap.recovery")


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

    @property
    def blocks_evictions(self) -> bool:
        return self.expected_pods > 0 and not self.allowed_disruptions


class ConfigMap(KubeObject):
    plural = "configmaps"

    data = text_map("data")


class Secret(KubeObject):
    plural = "secrets"

    _data = text_map("data")

    def value(self, key: str) -> bytes:
        """Return the decoded value, which is empty if the key is missing."""
        return base64.b64decode(self._data.get(key, ""))


class Lease(KubeObject):
    api_root = "/apis/coordination.k8s.io/v1"
    plural = "leases"

    renew_time = text("spec.renewTime")


class ClusterRoleBinding(KubeObject):
    api_root = "/apis/rbac.authorization.k8s.io/v1"
    plural = "clusterrolebindings"

    role_name = text("roleRef.name")


class CertificateSigningRequest(KubeObject):
    api_root = "/apis/certificates.k8s.io/v1"
    plural = "certificatesigningrequests"

    username = text("spec.username")
    is_issued = flag("status.certificate")


class CustomResourceDefinition(KubeObject):
    api_root = "/apis/apiextensions.k8s.io/v1"
    plural = "customresourcedefinitions"

    @property
    def path(self) -> str:
        """A manifest can have a namespace, which Kubernetes ignores."""
        return f"{self.collection()}/{self.name}"

    def serves(self, version: str) -> bool:
        versions = list_at(self.raw, "spec.versions")
        return any(entry.get("name") == version and entry.get("served") for entry in versions)


class Job(KubeObject):
    api_root = "/apis/batch/v1"
    plural = "jobs"

    has_succeeded = flag("status.succeeded")
    has_failed_pod = flag("status.failed")


class CronJob(KubeObject):
    api_root = "/apis/batch/v1"
    plural = "cronjobs"

    schedule = text("spec.schedule")
    is_suspended = flag("spec.suspend")
    containers = parts("spec.jobTemplate.spec.template.spec.containers", Container)
    last_success = text("status.lastSuccessfulTime")
