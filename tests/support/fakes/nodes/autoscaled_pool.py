"""An autoscaled pool in the fake cluster, with its servers and its autoscaler."""

import json
from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

import pytest
from requests import ConnectTimeout

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.cluster import access as cluster_access
from oxide_components.cluster.autoscaling import pending_pods, pool_nodes
from oxide_components.common.facts import naming
from oxide_components.common.facts.naming import NODE_GROUP_LABEL, node_group
from oxide_components.provider import autoscaled_pool
from tests.support.fakes.nodes.running_cluster import RunningCluster

GROUP = node_group("demo", "worker")


def autoscaler(max_nodes: int, groups: Iterable[str]) -> dict[str, Any]:
    """The autoscaler's pod."""
    command = [f"--nodes=0:{max_nodes}:cx33:nbg1:{group}" for group in groups]
    return {"metadata": {"name": "autoscaler-1"}, "spec": {"containers": [{"command": command}]}}


def server(name: str, address: str, config: str = "", network: int = 7) -> Any:
    """A Hetzner server. With a config, it is one that the autoscaler created."""
    initial_labels = (
        {NODE_GROUP_LABEL: "demo-worker", "pool": "worker", "config": config} if config else {}
    )
    initial_labels["cluster"] = "demo"
    link = SimpleNamespace(network=SimpleNamespace(id=network), ip=address)
    id_ = int(name.rsplit("-", 1)[1])
    fake_server = SimpleNamespace(
        id=id_, name=name, labels=initial_labels, private_net=[link], protection={}
    )

    def update(*, labels: dict[str, str]) -> Any:
        fake_server.labels = labels
        return fake_server

    fake_server.update = update
    fake_server.reload = lambda: None
    fake_server.status = "running"
    return fake_server


class Pool:
    """The fake cluster's three workers as autoscaled nodes. All but the last have an old config."""

    def __init__(self, cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> None:
        self.cluster = cluster
        self.fake = cluster.fake
        self.servers = [
            server(f"demo-worker-{i}", f"10.0.1.{i}", "old" if i < 3 else "new") for i in (1, 2, 3)
        ]
        self.node_groups: list[str] = []
        """The node groups that the autoscaler manages. Empty if it has no Deployment."""
        self.replicas = 1
        self.max_nodes = 5
        self.autoscaler_pods: list[Any] = []
        """The pods of its Deployment."""
        self.pods: dict[str, Any] = {}
        """Pods on nodes."""
        self.hetzner_is_down = False
        """Whether Hetzner is unreachable."""
        fakes: Any = self.fake
        fakes.request = self._request
        self._cluster_items, fakes.items = self.fake.items, self._items
        for module in (cluster_access, pending_pods):
            monkeypatch.setattr(module, "Talosctl", lambda _: self.fake)
        monkeypatch.setattr(autoscaled_pool, "KubernetesApi", lambda *_, **__: self.fake)
        hetzner = SimpleNamespace(
            servers=SimpleNamespace(get_all=self._list_servers),
            firewalls=SimpleNamespace(get_all=lambda **_: []),
        )
        monkeypatch.setattr(hetzner_api, "client", lambda *_: hetzner)
        monkeypatch.setattr(pool_nodes, "remove_server", self._remove)

    def _list_servers(self, **_selector: Any) -> list[Any]:
        if self.hetzner_is_down:
            raise ConnectTimeout("timed out")
        # A user has renamed it.
        control_plane = server("office-1", "10.0.0.11")
        control_plane.labels = naming.labels("demo", pool="cp", index=1)
        return [control_plane, *self.servers]

    def _remove(self, server: Any) -> None:
        self.servers.remove(server)
        self.fake.actions.append(f"remove {server.name}")

    def _request(self, method: str, path: str, patch: Any = None, *_: str) -> tuple[int, bytes]:
        if method == "DELETE":
            self.fake.actions.append(f"delete pod {path.rpartition('/pods/')[2]}")
            return 200, b"{}"
        assert path.endswith("/deployments/cluster-autoscaler")
        if not self.node_groups:
            return 404, b""
        if method == "PATCH":
            (container,) = patch["spec"]["template"]["spec"]["containers"]
            self.node_groups = [option.rpartition(":")[2] for option in container["command"]]
            self.replicas = patch["spec"]["replicas"]
            served = ", ".join(self.node_groups) if self.replicas else "nothing"
            self.fake.actions.append(f"the autoscaler serves {served}")
        return 200, json.dumps(self._deployment()).encode()

    def _items(self, path: str) -> list[dict[str, Any]]:
        if "/deployments?" in path:
            return [self._deployment()] if self.node_groups else []
        if path.startswith("/api/v1/nodes?labelSelector=hcloud"):
            nodes = self._cluster_items("/api/v1/nodes")
            return [node for node in nodes if "-worker-" in node["metadata"]["name"]]
        if path.endswith("labelSelector=app%3Dcluster-autoscaler"):
            return self.autoscaler_pods
        if (name := path.rpartition("spec.nodeName%3D")[2]) in self.pods:
            return [self.pods[name]]
        return self._cluster_items(path)

    def _deployment(self) -> dict[str, Any]:
        return {
            "spec": {
                "replicas": self.replicas,
                "template": autoscaler(self.max_nodes, self.node_groups),
            }
        }

    def props(self, **changes: Any) -> dict[str, Any]:
        node_props = self.cluster.props("demo-cp-1")
        return {
            **{key: node_props[key] for key in ("cluster_name", "control_planes")},
            "pool": "worker",
            "config": "new",
            "held": "",
            "option": f"0:{self.max_nodes}:cx33:nbg1:{GROUP}",
            "kubeconfig": "planted-kubeconfig",
            "talosconfig": "planted-talosconfig",
            "drain_timeout": 60.0,
            "node_timeout": 60.0,
            "max_unavailable": 1.0,
            "skip_nodes": [],
            "urn": "",
            **changes,
        }
