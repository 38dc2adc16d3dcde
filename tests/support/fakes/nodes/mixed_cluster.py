"""A fake cluster with per-node Talos images, etcd leader views, pods and Kubernetes versions."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.talos.talosctl import TalosError
from tests.support.etcd_files import SNAPSHOT
from tests.support.fakes.clock import Clock
from tests.support.fakes.nodes.cluster import FakeCluster
from tests.support.fakes.nodes.running_cluster import RunningCluster, config_of

_COMPONENTS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")


class MixedCluster(FakeCluster):
    """The fake cluster with nodes that all differ from each other."""

    def __init__(self, control_planes: int, workers: int, clock: Clock) -> None:
        super().__init__(control_planes, workers, clock)
        self.schematics = {name: f"made-for-{name}" for name in self.nodes}
        """Image Factory schematic that each node runs."""
        self.leaders: dict[str, str] = {}
        """The etcd leader that a control plane reports, if it differs from the others' view."""
        self.unready_pods: set[str] = set()
        self.kubernetes = dict.fromkeys(self.nodes, "v1.35.4")
        """Version of each node's kubelet, and of a control plane's pods."""
        self.stuck: set[str] = set()
        """Nodes at which an upgrade of Kubernetes fails."""
        self.upgrade_output: list[str] = []
        """Lines that `talosctl upgrade-k8s` prints."""
        self.has_pruned = False
        """Whether `talosctl upgrade-k8s` has deleted the objects of removed manifests."""
        self._images: dict[str, str] = {}

    def run(
        self,
        *args: str,
        node: str,
        endpoint: str,
        timeout: float = 30,
        progress: Callable[[str], None] | None = None,
    ) -> str:
        words = [arg for arg in args if not arg.startswith("--")]
        if "," in node or node not in self.alive:
            return super().run(*args, node=node, endpoint=endpoint, timeout=timeout)
        name = self.alive[node]
        match words:
            case ["get", "extensions", "-o", "yaml"]:
                extension = {"name": "schematic", "version": self.schematics[name]}
                return yaml.safe_dump({"node": node, "spec": {"metadata": extension}})
            case ["etcd", "status"]:
                leader = self.leader
                self.leader = self.leaders.get(name, self.leader)
                try:
                    return super().run(*args, node=node, endpoint=endpoint)
                finally:
                    self.leader = leader
            case ["etcd", "snapshot", file]:
                self.actions.append(f"snapshot of etcd {self.etcd.cluster_version}")
                Path(file).write_bytes(SNAPSHOT)
                return ""
            case ["upgrade-k8s"]:
                (version,) = (arg[5:] for arg in args if arg.startswith("--to="))
                for node_name in self.kubernetes:
                    if node_name in self.stuck:
                        raise TalosError(f"talosctl upgrade-k8s on {node}: {node_name} is stuck")
                    self.kubernetes[node_name] = f"v{version}"
                for line in self.upgrade_output if progress else ():
                    progress(line)
                self.has_pruned = "--manifests-no-prune" not in args
                self.actions.append(f"upgrade Kubernetes to {version}")
                return ""
        return super().run(*args, node=node, endpoint=endpoint, timeout=timeout)

    def _upgrade(self, name: str, image: str) -> str:
        self._images[name] = image.rpartition("/")[2].partition(":")[0]
        return super()._upgrade(name, image)

    def boot(self, name: str) -> None:
        self.schematics[name] = self._images.pop(name, self.schematics[name])
        super().boot(name)

    def boots_next(self, name: str) -> str:
        """Schematic that the node runs after its next boot."""
        return self._images.get(name, self.schematics[name])

    def pod(self, namespace: str, name: str) -> Pod | None:
        pod = super().pod(namespace, name)
        if pod is not None and name in self.unready_pods:
            pod.raw["status"]["conditions"] = [{"type": "Ready", "status": "False"}]
        return pod

    def items(self, path: str) -> list[dict[str, Any]]:
        if "/namespaces/kube-system/pods" not in path:
            return super().items(path)
        return [
            {
                "metadata": {"name": f"{component}-{name}"},
                "spec": {"containers": [{"image": f"k8s/{component}:{self.kubernetes[name]}"}]},
            }
            for name in self.members
            for component in _COMPONENTS
        ]

    def _node_object(self, name: str) -> dict[str, Any]:
        node = super()._node_object(name)
        node["status"]["nodeInfo"]["kubeletVersion"] = self.kubernetes[name]
        return node


def use_mixed_nodes(cluster: RunningCluster) -> MixedCluster:
    """Replace the fixture's uniform nodes with nodes that differ."""
    fake = MixedCluster(control_planes=3, workers=3, clock=cluster.fake.clock)
    fake.logs_cordons = True
    fake.configs = {name: config_of(name) for name in fake.nodes}
    cluster.fake = fake
    return fake
