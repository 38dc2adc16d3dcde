"""An application's pods, with its controller, scheduler and PDB, for `ServedCluster`."""

from dataclasses import dataclass, field
from itertools import count
from math import inf

from oxide_components.clients.kubernetes.scheduling import HOST

PODS = "/api/v1/namespaces/default/pods"

READY = "ready"
STARTING = "starting"
CRASHING = "crashing"
"""It has long been broken, and its replacement works."""
BROKEN = "broken"
"""Like `CRASHING`, but its replacements crash too."""

CRASH_LOOP = {"restartCount": 3, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}


@dataclass
class Workload:
    name: str
    nodes: str
    """The node of each replica."""
    policy: str = ""
    """The `externalTrafficPolicy` of its load balancer, if it has one."""
    states: tuple[str, ...] = ()
    """The states of the first replicas. The others are Ready."""
    failure: dict = field(default_factory=CRASH_LOOP.copy)
    """The status of a crashing or broken replica's container."""
    failure_seconds: float = 40
    """How long a broken replica runs until it has that status."""
    start_seconds: float = 20
    stop_seconds: float = 0
    kind: str = "ReplicaSet"
    pdb: str = ""
    """`maxUnavailable` or `minAvailable`, each with the value 1."""
    always_evicts_unready: bool = True
    scheduling: str = ""
    """`spread` is a required anti-affinity. `pinned` keeps each replica on its node."""
    primary: str = ""
    """
    If set, the Service selects one replica. With `switchover`, that pod cannot be evicted
    until another one is Ready on an uncordoned node. With `failover`, any Ready pod follows it.
    """
    has_second_service: bool = False
    """Whether the Service `<name>-all` selects all replicas."""
    prefers_last_node: bool = False
    memory: int = 0
    """The request of each replica, in GiB."""
    tolerations: list = field(default_factory=list)


@dataclass(eq=False)
class Replica:
    """One pod. `raw` is the stored object."""

    raw: dict
    index: int
    ready_at: float = inf
    fails_at: float = inf
    gone_at: float = inf
    is_replaced: bool = False

    @property
    def node(self):
        return self.raw["spec"]["nodeName"]

    @property
    def labels(self):
        return self.raw["metadata"]["labels"]

    @property
    def is_serving(self):
        return self.raw["status"]["conditions"][0]["status"] == "True" and self.gone_at == inf


class Controller:
    def __init__(self, cluster, workload):
        self.workload = workload
        self.replicas = []
        self._cluster = cluster
        self._numbers = count(1)
        self._states = dict(enumerate(workload.states))
        for index, node in enumerate(workload.nodes):
            state = self._states.get(index, READY)
            age = 0 if state == STARTING else 3600
            replica = self._create(index, age)
            self._bind(replica, node, age)
            if state != STARTING:
                replica.ready_at = 0 if state == READY else inf
                replica.fails_at = inf if state == READY else 0
        self.reconcile()

    def refusal(self, pod):
        """Return why the pod cannot be evicted now."""
        workload = self.workload
        replica = self._replica_of(pod)
        if workload.primary == "switchover" and replica.labels.get("role") == "primary":
            return "the PDB protects the primary"
        needed = {"": 0, "minAvailable": 1, "maxUnavailable": len(workload.nodes) - 1}[workload.pdb]
        others = sum(other.is_serving for other in self.replicas if other is not replica)
        is_exempt = workload.always_evicts_unready and not replica.is_serving
        return None if is_exempt or others >= needed else f"the PDB needs {needed} healthy pods"

    def terminate(self, pod):
        seconds = self.workload.stop_seconds
        self._replica_of(pod).gone_at = self._cluster.clock.now + seconds
        pod["metadata"]["deletionTimestamp"] = self._cluster.timestamp(-seconds)
        pod["metadata"]["deletionGracePeriodSeconds"] = seconds
        self._cluster.objects[_path(pod)] = pod
        self._remove_stopped_pods()

    def reconcile(self):
        now = self._cluster.clock.now
        self._remove_stopped_pods()
        taken = {replica.index for replica in self.replicas if not replica.is_replaced}
        for index in range(len(self.workload.nodes)):
            if index not in taken:
                self._create(index)
        for replica in self.replicas:
            if not replica.node:
                self._schedule(replica)
            if replica.ready_at <= now:
                replica.ready_at = inf
                replica.raw["status"] = self._status("True")
            if replica.fails_at <= now:
                container = {"name": "app", "ready": False, **self.workload.failure}
                replica.raw["status"]["containerStatuses"] = [container]
        if self.workload.primary:
            self._elect_primary()

    def _remove_stopped_pods(self):
        for replica in [replica for replica in self.replicas if replica.gone_at < inf]:
            replica.is_replaced = self.workload.kind == "ReplicaSet"
            if replica.gone_at <= self._cluster.clock.now:
                self.replicas.remove(replica)
                del self._cluster.objects[_path(replica.raw)]

    def _replica_of(self, pod):
        return next(replica for replica in self.replicas if replica.raw is pod)

    def _create(self, index, age=0):
        workload = self.workload
        uid = f"{workload.name}-{next(self._numbers)}"
        metadata = {
            "name": uid if workload.kind == "ReplicaSet" else f"{workload.name}-{index + 1}",
            "namespace": "default",
            "uid": uid,
            "labels": {"app": workload.name},
            "creationTimestamp": self._cluster.timestamp(age),
            "ownerReferences": [{"kind": workload.kind, "controller": True, "uid": workload.name}],
        }
        container = {"resources": {"requests": {"memory": f"{workload.memory}Gi"}}}
        spec = {"nodeName": "", "containers": [container], "tolerations": workload.tolerations}
        if workload.scheduling == "pinned":
            spec["nodeSelector"] = {HOST: workload.nodes[index]}
        conditions = [{"type": "PodScheduled", "status": "False"}]
        status = {"phase": "Pending", "conditions": conditions}
        pod = {"metadata": metadata, "spec": spec, "status": status}
        self._cluster.objects[_path(pod)] = pod
        self.replicas.append(Replica(pod, index))
        return self.replicas[-1]

    def _schedule(self, replica):
        nodes = self._cluster.schedulable_nodes()
        nodes = [node for node in nodes if self._cluster.free_memory(node) >= self.workload.memory]
        reason = (
            "1 node(s) didn't match pod anti-affinity rules" if nodes else "1 Insufficient memory"
        )
        if self.workload.scheduling == "pinned":
            nodes = [node for node in nodes if node == self.workload.nodes[replica.index]]
        elif self.workload.scheduling == "spread":
            nodes = [node for node in nodes if all(node != other.node for other in self.replicas)]
        if nodes:
            self._bind(replica, nodes[-1 if self.workload.prefers_last_node else 0])
        else:
            message = f"0/{len(self._cluster.nodes)} nodes are available: {reason}. preemption: no."
            replica.raw["status"]["conditions"][0].update(reason="Unschedulable", message=message)

    def _bind(self, replica, node, age=0):
        replica.raw["spec"]["nodeName"] = node
        replica.raw["status"] = self._status("False", age)
        if self._states.get(replica.index) == BROKEN:
            replica.fails_at = self._cluster.clock.now + self.workload.failure_seconds
        else:
            replica.ready_at = self._cluster.clock.now + self.workload.start_seconds

    def _status(self, readiness, age=0):
        since = self._cluster.timestamp(age)
        condition = {"type": "Ready", "status": readiness, "lastTransitionTime": since}
        return {"phase": "Running", "conditions": [condition]}

    def _elect_primary(self):
        """A terminating primary keeps its label."""
        serving = [replica for replica in self.replicas if replica.is_serving]
        primary = next((replica for replica in serving if "role" in replica.labels), None)
        nodes = self._cluster.schedulable_nodes()
        if primary and self.workload.primary == "switchover" and primary.node not in nodes:
            if successors := [replica for replica in serving if replica.node in nodes]:
                del primary.labels["role"]
                successors[0].labels["role"] = "primary"
        elif serving and not primary:
            serving[0].labels["role"] = "primary"


def _path(pod):
    return f"{PODS}/{pod['metadata']['name']}"
