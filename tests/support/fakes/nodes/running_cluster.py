"""A running fake cluster for tests of node updates, with inputs, a clock, logs and saved state."""

from collections.abc import Iterator
from typing import Any

import pytest

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.cluster import access as cluster_access
from oxide_components.cluster.nodes import config_change, loop
from oxide_components.cluster.nodes.preview import restarts
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.common.formats import go_yaml
from oxide_components.common.process import progress
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.engine.properties import Properties, dump, load
from oxide_components.provider.nodes import node, node_update
from oxide_components.provider.nodes.node_config import NodeConfigLifeCycle
from tests.support.fakes.nodes.cluster import FakeCluster, address_of
from tests.support.fakes.nodes.hetzner_server import FakeServer
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, new_run, this_run

SECRETS = ("planted-talosconfig", "planted-kubeconfig", "planted-token", "planted-value")


LABELS: dict[str, Any] = {"nodeLabels": {"tier": "planted-value"}}
NEEDS_REBOOT: dict[str, Any] = {"udev": {"rules": ["planted-value"]}}


class NodeWithConfig(DictLifeCycle):
    """A `Node`, preceded by the `NodeConfig` that declares its `machine_configuration`."""

    def __init__(self) -> None:
        super().__init__(node.NodeLifeCycle())

    def check(self, olds, news):
        declared = DictLifeCycle(NodeConfigLifeCycle()).check(olds, news)
        return declared if declared.failures else super().check(olds, _without_config(news))

    def diff(self, id_, olds, news):
        return super().diff(id_, olds, self._declared(news))

    def create(self, news):
        return super().create(self._declared(news))

    def update(self, id_, olds, news):
        return super().update(id_, olds, self._declared(news))

    def _declared(self, news):
        # A run gives each node one turn, so whatever follows a turn belongs to the next run.
        if this_run().shared(Activity, news["cluster_name"]).attempts(news["node_name"]).tried:
            new_run()
        assert not DictLifeCycle(NodeConfigLifeCycle()).check({}, news).failures
        return _without_config(news)


def _without_config(inputs):
    return {key: value for key, value in inputs.items() if key != "machine_configuration"}


class RunningCluster:
    """A cluster of three control planes and three workers, and one run of Oxide on it."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, directory: Any) -> None:
        self.fake = FakeCluster(control_planes=3, workers=3)
        self.fake.logs_cordons = True
        self.fake.configs = {name: config_of(name) for name in self.fake.nodes}
        self.messages: list[str] = []
        self.progress: list[str] = []
        self.recorded: list[tuple[str, dict[str, Any], str]] = []
        # Use a private lock directory, so that concurrent test runs do not block each other.
        monkeypatch.setattr("tempfile.tempdir", str(directory))
        monkeypatch.setattr("time.sleep", self._sleep)
        monkeypatch.setattr("time.monotonic", lambda: self.fake.clock.now)
        for module in (cluster_access, config_change, node):
            monkeypatch.setattr(module, "Talosctl", self._talosctl)
        for module in (loop, config_change, restarts, node):
            monkeypatch.setattr(module, "KubernetesApi", self._kubernetes_api)
        monkeypatch.setattr(progress, "_log", self._log)
        monkeypatch.setattr(node_update, "UnfinishedError", self._unfinished)
        self.server = FakeServer(self.fake, "demo-worker-1")
        """The fake server for all nodes, unless a test sets its own."""
        monkeypatch.setattr(hetzner_api, "client", lambda *_options: self.server)

    def _sleep(self, seconds: float) -> None:
        """Oversleep by up to 2% of the elapsed time, so that a long wait takes fewer polls."""
        clock = self.fake.clock
        clock.sleep(max(seconds, clock.now / 50))

    def _talosctl(self, talosconfig: str) -> FakeCluster:
        assert talosconfig == "planted-talosconfig"
        return self.fake

    def _kubernetes_api(self, kubeconfig: str, timeout: float = 10) -> FakeCluster:
        assert kubeconfig == "planted-kubeconfig"
        return self.fake

    def _log(self, _urn: str | None, text: str, *, ephemeral: bool, severity: Any) -> None:
        (self.progress if ephemeral else self.messages).append(text)

    def _unfinished(self, reason: str, recorded: Properties) -> UnfinishedError:
        self.recorded.append((recorded.id, dump(recorded), reason))
        return UnfinishedError(reason, recorded)

    @property
    def endpoints(self) -> list[Endpoint]:
        """The endpoints of the control planes."""
        return [load(Endpoint, endpoint) for endpoint in self.props("demo-cp-1")["control_planes"]]

    def props(self, name: str, **changes: Any) -> dict[str, Any]:
        """Inputs of the resources of one node."""
        _, pool, index = name.split("-")
        return {
            "node_name": name,
            "role": "control-plane" if pool == "cp" else "worker",
            "pool": pool,
            "server_id": "11",
            "private_address": self.fake.addresses[name],
            "public_address": f"192.0.2.{index}" if pool == "cp" else f"192.0.2.10{index}",
            "cluster_name": "demo",
            "control_planes": [
                {
                    "name": f"demo-cp-{i}",
                    "private_address": address_of(i),
                    "public_address": f"192.0.2.{i}",
                }
                for i in (1, 2, 3)
            ],
            "kubeconfig": "planted-kubeconfig",
            "talosconfig": "planted-talosconfig",
            # The engine passes numbers as floats.
            "drain_timeout": 60.0,
            "max_unavailable": 1.0,
            "node_timeout": 300.0,
            "skip_nodes": [],
            "etcd_snapshot_directory": "",
            "server_type": "cpx21",
            "made_as": "cpx21",
            "server_urn": "urn:server",
            "talos_version": "v1.13.9",
            "schematic_id": "abc",
            "held": "",
            "machine_configuration": self.fake.configs[name],
            "urn": "",
            **changes,
        }

    def preview(self, provider: LifeCycle, olds: dict[str, Any], news: dict[str, Any]) -> bool:
        """Whether the preview shows a change. Its log is in `messages`."""
        return bool(provider.diff("id", olds, news).changes)

    def texts(self) -> Iterator[str]:
        """All text that is shown to users."""
        yield from (*self.messages, *self.progress, *(reason for _, _, reason in self.recorded))


def config_of(name: str, *, kubernetes: str = "v1.35.4", **machine: Any) -> str:
    """A machine config in Talos' form; keyword arguments go into its machine section."""
    main = {
        "version": "v1alpha1",
        "machine": {
            "type": "controlplane" if "-cp-" in name else "worker",
            "token": "planted-token",
            "kubelet": {"image": f"ghcr.io/siderolabs/kubelet:{kubernetes}"},
            **machine,
        },
        "cluster": {"clusterName": "demo", "secret": "planted-value"},
    }
    hostname = {"apiVersion": "v1alpha1", "kind": "HostnameConfig", "auto": "off", "hostname": name}
    return go_yaml.dump_all([main, hostname])


def update(cluster: RunningCluster, name: str, **changes: Any) -> dict[str, Any]:
    """Update the node as the engine does, and return the resulting state."""
    return (
        NodeWithConfig().update(name, cluster.props(name), cluster.props(name, **changes)).outs
        or {}
    )


def config(name: str, **machine: Any) -> dict[str, str]:
    """Inputs with a changed machine config."""
    return {"machine_configuration": config_of(name, **machine)}


def taints(*keys: str) -> dict[str, Any]:
    """Machine section of a worker that registers with these taints."""
    taints = [{"key": key, "value": "", "effect": "NoSchedule"} for key in keys]
    return {
        "kubelet": {
            "image": "ghcr.io/siderolabs/kubelet:v1.35.4",
            "extraConfig": {"registerWithTaints": taints},
        }
    }


def set_not_ready(cluster: RunningCluster, name: str) -> None:
    cluster.fake.nodes[name]["status"]["conditions"] = [
        {"type": "Ready", "status": "False", "message": "no network"}
    ]
