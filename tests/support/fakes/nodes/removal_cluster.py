"""A fake cluster for node removal, and the inputs of its roster."""

from collections.abc import Mapping
from functools import cached_property
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from requests import ConnectTimeout

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.cluster import access as cluster_access
from oxide_components.cluster.nodes import connection, loop, removal
from oxide_components.cluster.nodes.actions import etcd_membership, executor
from oxide_components.cluster.nodes.actions.managed_node import ManagedNode
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.preview import removals, restarts
from oxide_components.cluster.run_data.handovers import Handovers
from oxide_components.common.facts import naming
from oxide_components.common.facts.nodes import WantedNode
from oxide_components.engine.life_cycle import UnfinishedError
from oxide_components.engine.properties import Properties, dump
from oxide_components.provider.nodes import roster, roster_repairs
from oxide_components.provider.nodes.roster import RosterLifeCycle
from tests.support.fakes.nodes.cluster import FakeCluster, address_of
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, new_run


class RemovalCluster(FakeCluster):
    """The fake cluster, extended with Hetzner's view of its servers."""

    protected: frozenset[str] = frozenset()
    """Names of the servers with deletion protection."""
    renamed: Mapping[str, str] = frozendict()
    """The new names of renamed servers, by node name."""
    hetzner_is_down = False
    """Whether listing the servers fails."""
    hetzner_objects: Mapping[str, list[Any]] = frozendict()
    """The cluster's other Hetzner objects, keyed by client attribute, such as `primary_ips`."""
    foreign_servers: Mapping[int, str] = frozendict()
    """Names of servers outside the cluster, by ID."""

    @cached_property
    def labels(self) -> dict[str, dict[str, str]]:
        """The labels of the servers that have been updated."""
        return {}

    def hetzner(self, _account: Any, **_options: Any) -> Any:
        """Hetzner's client."""
        kinds = ("networks", "primary_ips", "placement_groups", "load_balancers", "firewalls")
        lists = {
            kind: SimpleNamespace(get_all=lambda kind=kind, **_: self.hetzner_objects.get(kind, []))
            for kind in kinds
        }
        servers = SimpleNamespace(
            get_all=self._servers, get_by_id=lambda id_: self._servers()[int(id_) - 1]
        )
        return SimpleNamespace(servers=servers, **lists)

    def _servers(self, **_selector: Any) -> list[Any]:
        if self.hetzner_is_down:
            raise ConnectTimeout("timed out")
        own = [self._server(id_, name) for id_, name in enumerate(self.addresses, start=1)]
        others = self.foreign_servers.items()
        return own + [
            SimpleNamespace(id=id_, name=name, labels={}, private_net=[]) for id_, name in others
        ]

    def _server(self, id_: int, name: str) -> Any:
        def switch(*, on: bool) -> Any:
            self.power("demo", name, on=on)
            return SimpleNamespace(status="success", wait_until_finished=lambda: None)

        def update(*, labels: dict[str, str]) -> Any:
            self.labels[name] = labels
            return self._server(id_, name)

        def delete() -> Any:
            del self.addresses[name]
            self.actions.append(f"delete the server of {name}")
            return SimpleNamespace(status="success", wait_until_finished=lambda: None)

        return SimpleNamespace(
            id=id_,
            delete=delete,
            name=self.renamed.get(name, name),
            labels=self.labels.get(name) or labels_of(name),
            update=update,
            protection={"delete": name in self.protected},
            server_type=SimpleNamespace(name="cpx21"),
            public_net=SimpleNamespace(
                ipv4=SimpleNamespace(ip=f"192.0.2.{id_}"), ipv6=None, firewalls=[]
            ),
            status="running" if name in self.alive.values() else "off",
            STATUS_OFF="off",
            private_net=[SimpleNamespace(ip=self.addresses[name], network=SimpleNamespace(id=1))],
            power_on=lambda: switch(on=True),
            power_off=lambda: switch(on=False),
        )


def labels_of(node: str) -> dict[str, str]:
    cluster, pool, *generation, index = node.split("-")
    number = int(generation[0].removeprefix("g")) if generation else 1
    return naming.labels(cluster, pool=pool, index=int(index), generation=number)


def removal_cluster(
    monkeypatch: pytest.MonkeyPatch, directory: Path, *, control_planes: int, workers: int
) -> RemovalCluster:
    """Connect the roster to a fake cluster, with all waits disabled."""
    cluster = RemovalCluster(control_planes=control_planes, workers=workers)
    # Use a private lock directory, so that concurrent test runs do not block each other.
    monkeypatch.setattr("tempfile.tempdir", str(directory))
    monkeypatch.setattr(removal, "DEAD_AFTER", 0.0)
    monkeypatch.setattr(etcd_membership, "ETCD_TIMEOUT", 0.0)
    monkeypatch.setattr("time.sleep", lambda _seconds: None)
    monkeypatch.setattr(cluster_access, "Talosctl", lambda _talosconfig: cluster)
    monkeypatch.setattr(hetzner_api, "_client", cluster.hetzner)

    def unfinished(reason: str, recorded: Properties) -> UnfinishedError:
        cluster.recorded.append(dump(recorded))
        return UnfinishedError(reason, recorded)

    monkeypatch.setattr(roster, "UnfinishedError", unfinished)
    for module in (removals, roster_repairs):
        monkeypatch.setattr(module, "Talosctl", lambda _talosconfig: cluster)
    monkeypatch.setattr(connection, "external_kubeconfig", lambda *_: "kubeconfig")
    for module in (connection, removals, loop, restarts, roster_repairs):
        monkeypatch.setattr(module, "KubernetesApi", lambda *_: cluster)
    return cluster


def fake_rebuilds(monkeypatch: pytest.MonkeyPatch, cluster: FakeCluster) -> None:
    """Only log rebuilds. tests/model/test_readmission.py runs the real action."""

    def rebuild(node: ManagedNode) -> None:
        node.record(Do.REBUILD)
        cluster.power("demo", node.name, on=True)
        cluster.actions[-1] = f"rebuild {node.name}"

    monkeypatch.setitem(executor._ACTIONS, Do.REBUILD, rebuild)


def start_run(props: Mapping[str, Any], **changes: Any) -> None:
    """Start a new run, and declare the nodes of a roster as their `NodeConfig` resources do."""
    run = new_run()
    run.is_update = True
    for node in props["nodes"]:
        wanted = {
            **{key: node[key] for key in ("name", "role", "pool")},
            "server_type": "cpx21",
            "config": "machine: {}\n",
            "talos_version": "v1.13.9",
            "schematic_id": "abc",
        }
        run.shared(Handovers, "demo").record_wanted(WantedNode(**wanted | changes))


def roster_props(control_planes: int, workers: int) -> dict[str, Any]:
    """Inputs of the roster of a cluster of this size."""
    nodes = [
        {"name": f"demo-{pool}-{i}", "role": role, "pool": pool, "index": float(i)}
        for pool, role, count in (
            ("cp", "control-plane", control_planes),
            ("worker", "worker", workers),
        )
        for i in range(1, count + 1)
    ]
    return {
        "cluster_name": "demo",
        "nodes": nodes,
        "control_planes": [
            {
                "name": f"demo-cp-{i}",
                "private_address": address_of(i),
                "public_address": f"192.0.2.{i}",
            }
            for i in range(1, control_planes + 1)
        ],
        "talosconfig": "planted-talosconfig",
        "drain_timeout": 0.01,
        "urn": "",
    }


def update_roster(olds: dict[str, Any], news: dict[str, Any]) -> dict[str, Any]:
    """Update the roster as the engine does, and return the resulting state."""
    return DictLifeCycle(RosterLifeCycle()).update("demo", olds, news).outs or {}
