"""A site with a load balancer, whose pods and targets change on a fake clock."""

from datetime import UTC, datetime, timedelta
from itertools import count
from types import SimpleNamespace

from oxide_components.clients.kubernetes.objects import KubeNode
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from oxide_components.provider.hetzner.project import Project

from .clock import Clock
from .stored_objects import NODES, StoredObjects

PODS = "/api/v1/namespaces/default/pods"
SERVICES = "/api/v1/namespaces/default/services"

CHECK_SECONDS = 45
SYNC_SECONDS = 3


class ServedSite:
    """Nodes are named after their server's ID. `failures` has each second with a failed request."""

    def __init__(self, monkeypatch, nodes, pods, policy):
        self.store = StoredObjects()
        self.clock = Clock()
        self.pod_seconds = 20
        self.has_cloud_controller = True
        self.max_targets = 25
        self.listings = 0
        self.failures = []
        self._replicas = len(pods)
        self._policy = policy
        self._numbers = count(1)
        for name in nodes:
            spec = {"providerID": f"hcloud://{name}"}
            metadata = {"name": name, "labels": {}}
            self.store.add(NODES, {"metadata": metadata, "spec": spec, "status": readiness(True)})
        for node in pods:
            self.add_pod(node)
        spec = {"selector": {"app": "web"}}
        if policy:
            spec |= {"type": "LoadBalancer", "externalTrafficPolicy": policy}
        metadata = {"name": "web", "namespace": "default", "uid": "web", "annotations": {}}
        self.service = {"metadata": metadata, "spec": spec}
        self.store.add(SERVICES, self.service)
        self.targets = {name: self._serves(name) for name in nodes}
        """Whether each target is healthy."""
        self._contradicted = dict.fromkeys(nodes, 0)
        self.store.before_request = lambda _method, _path: self._replace_pods()
        monkeypatch.setattr("time.monotonic", lambda: self.clock.now)
        monkeypatch.setattr("time.sleep", self.sleep)
        monkeypatch.setattr(Project, "for_preview", lambda _run, _cluster: self)

    def node(self, name):
        return self.store.named(NODES)[name]

    def add_pod(self, node, *, is_ready=True, age=0):
        name = f"web-{next(self._numbers)}"
        created = datetime.now(UTC) - timedelta(seconds=age)
        self.store.add_pod(
            "default",
            name,
            node,
            uid=name,
            labels={"app": "web"},
            creationTimestamp=created.isoformat(),
            ownerReferences=[{"kind": "ReplicaSet", "controller": True}],
        )
        pod = self.store.named(PODS)[name]
        pod["status"] = readiness(is_ready)
        return pod

    def all(self, _kind, _selector):
        self.listings += 1
        targets = [
            SimpleNamespace(
                server=SimpleNamespace(id=int(name)),
                health_status=[
                    SimpleNamespace(listen_port=80, status="healthy" if is_healthy else "unhealthy")
                ],
            )
            for name, is_healthy in self.targets.items()
        ]
        balancer = SimpleNamespace(
            name="front",
            labels={SERVICE_LABEL: "web"},
            load_balancer_type=SimpleNamespace(max_targets=self.max_targets),
            targets=targets,
        )
        return [balancer]

    def sleep(self, seconds):
        for _ in range(max(1, int(seconds))):
            healthy = [name for name in self.targets if self.targets[name]]
            if not (healthy and all(map(self._serves, healthy))):
                self.failures.append(self.clock.now)
            self.clock.sleep(1)
            self._update_targets()

    def _replace_pods(self):
        for _ in range(self._replicas - len(self.store.named(PODS))):
            nodes = [
                name
                for name in self.store.named(NODES)
                if not KubeNode(self.node(name)).is_cordoned
            ]
            pod = self.add_pod(nodes[0] if nodes else "", is_ready=False)
            self.clock.after(self.pod_seconds, lambda pod=pod: pod.update(status=readiness(True)))

    def _update_targets(self):
        is_syncing = self.has_cloud_controller and self.clock.now % SYNC_SECONDS == 0
        for name, is_healthy in list(self.targets.items()):
            agrees = is_healthy == self._serves(name)
            self._contradicted[name] = 0 if agrees else self._contradicted[name] + 1
            if self._contradicted[name] >= CHECK_SECONDS:
                self.targets[name] = not is_healthy
            if is_syncing and not KubeNode(self.node(name)).is_balancer_target:
                del self.targets[name]

    def _serves(self, node):
        pods = self.store.named(PODS).values()
        nodes = {pod["spec"]["nodeName"] for pod in pods if pod["status"] == readiness(True)}
        return node in nodes if self._policy == "Local" else bool(nodes)


def readiness(is_ready):
    return {"conditions": [{"type": "Ready", "status": str(is_ready)}]}
