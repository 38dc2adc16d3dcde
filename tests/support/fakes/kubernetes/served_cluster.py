"""A cluster whose pods and load balancer targets change on a fake clock."""

from datetime import UTC, datetime, timedelta
from functools import cache
from types import SimpleNamespace

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.cluster.hetzner.project import Project
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from oxide_components.common.facts.naming import NOT_A_LOAD_BALANCER_TARGET
from oxide_components.common.process import progress
from tests.support.fakes.clock import Clock
from tests.support.fakes.kubernetes.stored_objects import NODES, StoredObjects
from tests.support.fakes.kubernetes.workload import Controller

SERVICES = "/api/v1/namespaces/default/services"

CHECK_SECONDS = 45
SYNC_SECONDS = 3

NODE_MEMORY = 8
"""In GiB."""

_EPOCH = datetime(2027, 1, 1, tzinfo=UTC)

_client = cache(lambda: StoredObjects().client())


class ServedCluster(StoredObjects):
    """Nodes are named after their server's ID. Controllers act once a second."""

    def __init__(self, monkeypatch, nodes):
        super().__init__()
        self.clock = Clock()
        self.has_cloud_controller = True
        self.max_targets = 25
        self.listings = 0
        self.warnings = []
        self.controllers = {}
        self.services = {}
        self._time = 0.0
        for name in nodes:
            self.add_node(name)
        self.api = _client()
        monkeypatch.setattr(self.api, "request_to", self._answer)
        monkeypatch.setattr(KubernetesApi, "now", lambda _api: self._moment())
        monkeypatch.setattr("time.monotonic", lambda: self._time)
        monkeypatch.setattr("time.sleep", self.sleep)
        monkeypatch.setattr(Project, "for_preview", lambda _run, _cluster: self)
        monkeypatch.setattr(progress, "_log", self._log)

    def add_node(self, name, labels=()):
        spec = {"providerID": f"hcloud://{name}"}
        metadata = {"name": name, "labels": dict(labels)}
        self.add(NODES, {"metadata": metadata, "spec": spec, "status": readiness(True)})
        self.nodes = self.named(NODES)

    def free_memory(self, node):
        controllers = self.controllers.values()
        return NODE_MEMORY - sum(
            controller.workload.memory
            for controller in controllers
            for replica in controller.replicas
            if replica.node == node
        )

    def deploy(self, workload):
        """Return the Service with the workload's name."""
        controller = self.controllers[workload.name] = Controller(self, workload)
        selector = {"app": workload.name}
        if workload.has_second_service:
            self.expose(f"{workload.name}-all", controller, selector)
        if workload.primary:
            selector = {**selector, "role": "primary"}
        return self.expose(workload.name, controller, selector, workload.policy)

    def expose(self, name, controller, selector, policy=""):
        self.services[name] = ServedService(self, name, controller, selector, policy)
        self.add(SERVICES, self.services[name].raw)
        return self.services[name]

    def schedulable_nodes(self):
        return [name for name, node in self.nodes.items() if not node["spec"].get("unschedulable")]

    def timestamp(self, age=0):
        return (self._moment() - timedelta(seconds=age)).isoformat()

    def all(self, _kind, _selector):
        self.listings += 1
        return [service.balancer() for service in self.services.values() if service.policy]

    def sleep(self, seconds):
        self._time += seconds
        while self.clock.now + 1 <= self._time:
            for service in self.services.values():
                service.serve_for_a_second()
            self.clock.sleep(1)
            for controller in self.controllers.values():
                controller.reconcile()

    def _moment(self):
        return _EPOCH + timedelta(seconds=self.clock.now)

    def _log(self, _urn, text, *, ephemeral, **_):
        if not ephemeral:
            self.warnings.append(text)

    def _evict(self, pod_path, eviction):
        pod = self.objects.get(pod_path)
        if pod is None or "deletionTimestamp" in pod["metadata"]:
            return (201 if pod else 404), {}
        controller = self.controllers[pod["metadata"]["labels"]["app"]]
        if refusal := controller.refusal(pod):
            return 429, {"message": refusal}
        response = super()._evict(pod_path, eviction)
        if pod_path not in self.objects:
            controller.terminate(pod)
        return response


class ServedService:
    def __init__(self, cluster, name, controller, selector, policy):
        self.name = name
        self.policy = policy
        self.workload = controller.workload
        self.has_replicas = len(self.workload.nodes) > 1 and "role" not in selector
        self._cluster = cluster
        self._controller = controller
        self._selector = selector.items()
        spec = {"selector": selector}
        if policy:
            spec |= {"type": "LoadBalancer", "externalTrafficPolicy": policy}
        metadata = {"name": name, "namespace": "default", "uid": name, "annotations": {}}
        self.raw = {"metadata": metadata, "spec": spec}
        self.targets = {node: node in self._serving_nodes() for node in cluster.nodes}
        """Whether each target is healthy."""
        self._contradicted = dict.fromkeys(cluster.nodes, 0)
        self.failures = []
        """Each second in which a request could fail."""
        self.outages = []
        """Each second in which no request could reach a Ready pod."""

    def serve_for_a_second(self):
        serving = self._serving_nodes()
        routes = {node for node in self.targets if self.targets[node]} if self.policy else serving
        if not routes & serving:
            self.outages.append(self._cluster.clock.now)
        if not (routes and routes <= serving):
            self.failures.append(self._cluster.clock.now)
        if self.policy:
            self._update_targets(serving)

    def _update_targets(self, serving):
        cluster = self._cluster
        for name, is_healthy in self.targets.items():
            agrees = is_healthy == (name in serving)
            self._contradicted[name] = 0 if agrees else self._contradicted[name] + 1
            if self._contradicted[name] >= CHECK_SECONDS:
                self.targets[name] = not is_healthy
        if cluster.has_cloud_controller and cluster.clock.now % SYNC_SECONDS == 0:
            for name, node in cluster.nodes.items():
                if node["metadata"]["labels"].get(NOT_A_LOAD_BALANCER_TARGET, "false") != "false":
                    self.targets.pop(name, None)
                elif name not in self.targets:
                    self.targets[name] = False
                    self._contradicted[name] = 0

    def balancer(self):
        targets = [
            SimpleNamespace(
                server=SimpleNamespace(id=int(name)),
                health_status=[SimpleNamespace(listen_port=80, status=self._health_of(name))],
            )
            for name in self.targets
        ]
        return SimpleNamespace(
            name=f"{self.name}-front",
            labels={SERVICE_LABEL: self.name},
            load_balancer_type=SimpleNamespace(max_targets=self._cluster.max_targets),
            targets=targets,
        )

    def _health_of(self, node):
        """Hetzner has no verdict until enough checks have agreed."""
        if self.targets[node]:
            return "healthy"
        return "unknown" if self._contradicted[node] else "unhealthy"

    def _serving_nodes(self):
        replicas = [replica for replica in self._controller.replicas if replica.is_serving]
        nodes = {replica.node for replica in replicas if self._selector <= replica.labels.items()}
        if self.policy == "Cluster" and nodes:
            return {name for name, node in self._cluster.nodes.items() if node["status"] == _READY}
        return nodes


def readiness(is_ready):
    conditions = [{"type": "Ready", "status": str(is_ready)}]
    return {"conditions": conditions, "allocatable": {"memory": f"{NODE_MEMORY}Gi", "cpu": "4"}}


_READY = readiness(True)
