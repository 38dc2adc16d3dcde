"""Nodes, workloads and pods in the middle of a rollout, behind the real Kubernetes client."""

from datetime import UTC, datetime, timedelta

from oxide_components.clients.kubernetes.helm_history import owned_by
from tests.support.fakes.kubernetes.stored_objects import APPS, SYSTEM, StoredObjects

REVISION = "deployment.kubernetes.io/revision"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
HASH = "controller-revision-hash"


def _ago(seconds):
    return (datetime.now(UTC) - timedelta(seconds=seconds)).isoformat()


class RollingWorkloads(StoredObjects):
    def node(self, name, state="Ready", taint=None, *, since=1000, heartbeat=0, age=9000):
        """Add or replace a node. All times are in seconds before now."""
        ready = {"type": "Ready", "status": str(state in ("Ready", "cordoned"))}
        ready["lastTransitionTime"] = _ago(since)
        if state == "booting":
            ready["message"] = "NetworkPluginNotReady"
        spec = {"unschedulable": state == "cordoned"}
        if taint:
            spec["taints"] = [{"key": taint, "effect": "NoSchedule"}]
        status = {"conditions": [ready]}
        metadata = {"name": name, "creationTimestamp": _ago(age)}
        self.add("/api/v1/nodes", {"metadata": metadata, "spec": spec, "status": status})
        self.add(LEASES, {"metadata": metadata, "spec": {"renewTime": _ago(heartbeat)}})

    def workload(self, kind, name, desired, generation=1, strategy="RollingUpdate", *, age=110):
        """Add a workload, in a release of the same name. Later pods belong to it."""
        metadata = {"name": name, "namespace": "kube-system", "uid": name, **owned_by(name)}
        metadata["generation"] = generation
        metadata["annotations"][REVISION] = str(generation)
        spec = {"selector": {}, "replicas": desired}
        spec["strategy" if kind == "Deployment" else "updateStrategy"] = {"type": strategy}
        spec["template"] = {"metadata": {"labels": {}}, "spec": "new"}
        metadata["managedFields"] = [
            {"time": _ago(9000)},
            {"time": _ago(0), "subresource": "status"},
        ]
        status = {"observedGeneration": generation, "desiredNumberScheduled": desired}
        if kind == "StatefulSet":
            status["updateRevision"] = "new"
        self.add(f"{APPS}/{kind.lower()}s", {"metadata": metadata, "spec": spec, "status": status})
        self._owner = {"kind": kind, "uid": name}
        history = "replicasets" if kind == "Deployment" else "controllerrevisions"
        for number, template in ((generation, "new"), (generation - 1, "old")):
            entry = {
                "name": f"{name}-{template}",
                "uid": f"{name}-{template}",
                "labels": {HASH: template},
                "annotations": {REVISION: str(number)},
                "ownerReferences": [self._owner],
                "managedFields": [{"time": _ago(age)}],
            }
            pod = {"metadata": {"labels": {"pod-template-hash": template}}, "spec": template}
            revision = {"metadata": entry, "revision": number, "spec": {"template": pod}}
            self.add(f"{APPS}/{history}", revision)

    def pod(self, node, state="Ready", *, template="new", age=100, **spec):
        """Add or replace the pod on a node. Without a node, it is unschedulable."""
        name = f"{self._owner['uid']}-{node or 'pending'}"
        metadata = {"name": name, "uid": name, "namespace": "kube-system"}
        metadata |= {"creationTimestamp": _ago(age), "labels": {HASH: template}}
        metadata["ownerReferences"] = [self._owner]
        if self._owner["kind"] == "Deployment":
            owner = {"kind": "ReplicaSet", "uid": f"{self._owner['uid']}-{template}"}
            metadata |= {"labels": {}, "ownerReferences": [owner]}
        if state == "Terminating":
            metadata["deletionTimestamp"] = _ago(age)
        spec = {"nodeName": node, "containers": [{"readinessProbe": {}}], **spec}
        status = _status(state, age) if node else _UNSCHEDULABLE
        self.add(f"{SYSTEM}/pods", {"metadata": metadata, "spec": spec, "status": status})


_UNSCHEDULABLE = {
    "conditions": [
        {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no room"}
    ]
}


def _status(state, age):
    if state == "Evicted":
        return {
            "phase": "Failed",
            "reason": state,
            "message": "The node had condition: [DiskPressure].",
        }
    is_ready = state in ("Ready", "Terminating", "recovered", "rebooted")
    container = {"name": "main", "ready": is_ready, "restartCount": 0}
    container["state"] = {"running": {}} if is_ready else {"waiting": {"reason": state}}
    if state == "rebooted":
        container["restartCount"] = 1
        container["lastState"] = {"terminated": {"exitCode": 255, "reason": "Unknown"}}
    if state in ("CrashLoopBackOff", "recovered"):
        container["restartCount"] = 1
        container["lastState"] = {"terminated": {"exitCode": 2, "message": "planted log"}}
    ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": _ago(age)}
    return {"conditions": [ready], "containerStatuses": [container]}
