"""
The dependency graph that Pulumi's engine walks after a failed deletion.

It follows every path through the recorded dependencies (`markAsDependency` in pkg/resource/graph),
so each dense part of the graph multiplies the time: ten million calls take half a minute. It
deletes every resource that it does not reach from the failed one.
"""

import time
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import pulumi
import pytest

from oxide_components import Cluster, WorkerPool
from oxide_components.engine.dependencies import without_dependencies
from tests.support import recording
from tests.support.state_shape import cluster

_BUCKET = {
    "endpoint": "https://fsn1.your-objectstorage.com",
    "bucket": "etcd-backups",
    "access_key": "planted",
    "secret_key": "planted",
    "age_public_key": "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p",
}

SHAPES: dict[str, dict[str, Any]] = {
    "one node": {"control_planes": 1, "workers": 0, "addons": {"cloud_controller": True}},
    "usual": {"control_planes": 3, "workers": 2},
    "largest": {
        "control_planes": 9,
        "workers": 20,
        "pod_cidr": "10.244.0.0/16",
        "rollout": {"max_unavailable": 10},
        "worker_pools": [
            {"name": "burst", "autoscale": {"max": 1}},
            *({"name": name, "count": 20} for name in ("a", "b", "c")),
            {"name": "d", "count": 10},
        ],
    },
}


class _DependencyGraph(recording.Recorder):
    """Each resource's dependencies, repeated as often as the state lists them."""

    def __init__(self) -> None:
        super().__init__()
        self.dependencies: dict[str, list[str]] = {}
        self.parents: dict[str, str] = {}
        self.by_property: dict[str, dict[str, list[str]]] = {}

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802  the wire's name
        response = super().RegisterResource(request)
        urns_by_property = {
            key: list(dependencies.urns)
            for key, dependencies in request.propertyDependencies.items()
        }
        self.by_property[response.urn] = urns_by_property
        by_property = urns_by_property.values()
        provider = request.provider.rpartition("::")[0]
        dependencies = [*request.dependencies, *(urn for urns in by_property for urn in urns)]
        self.dependencies[response.urn] = [
            *dependencies,
            *filter(None, (request.deletedWith, provider)),
        ]
        self.parents[response.urn] = request.parent
        return response

    def calls(self) -> int:
        """The engine's number of recursive calls from the worst-case resource."""

        @cache
        def calls_from(urn: str) -> int:
            return 1 + sum(map(calls_from, self.dependencies.get(urn, ())))

        return max(map(calls_from, self.dependencies))

    def reachable_from(self, urn: str) -> Iterator[str]:
        """The resources that the engine keeps if this resource's deletion fails."""
        visited = set()
        pending = [urn]
        while pending:
            current = pending.pop()
            if current and current not in visited:
                visited.add(current)
                yield current
                pending += [*self.dependencies.get(current, ()), self.parents.get(current, "")]


@pytest.fixture
def full_args(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, offline: None
) -> Iterator[dict[str, Any]]:
    """Arguments of a cluster with all add-ons."""
    monkeypatch.setattr(recording, "Recorder", _DependencyGraph)
    manifest = tmp_path / "api.yaml"
    manifest.write_text("kind: CustomResourceDefinition\n")
    full_args = cluster(manifest)
    full_args["addons"]["metrics_server"] = True
    full_args["backup"] = {"bucket": _BUCKET, "schedule": "0 3 * * *"}
    full_args["network"] = {"rdns": "{name}.example.com"}
    yield full_args
    pulumi.runtime.set_all_config({})


@pytest.mark.parametrize(
    "shape", ["one node", "usual", pytest.param("largest", marks=pytest.mark.slow)]
)
def test_a_rejected_destroy_finishes_quickly_and_keeps_every_resource(
    shape: str, full_args: dict[str, Any]
) -> None:
    def program() -> None:
        full_cluster = Cluster("full", full_args | SHAPES[shape])
        WorkerPool("beside", {"join": full_cluster.join, "count": 2})

    graph: Any = recording.record(program)
    (guard,) = (urn for urn in graph.dependencies if urn.endswith("::full-destroy-guard"))

    assert graph.calls() < 1_000_000
    assert set(graph.dependencies) - set(graph.reachable_from(guard)) == set()


def test_the_bootstrap_inputs_depend_on_each_control_plane_server(
    full_args: dict[str, Any],
) -> None:
    """
    The engine marks inputs that come from the server as unknown. The quorum check relies on that.
    """
    graph: Any = recording.record(lambda: Cluster("full", full_args | SHAPES["usual"]))
    (bootstrap_dependencies,) = (
        dependencies
        for urn, dependencies in graph.by_property.items()
        if urn.endswith("-cp-bootstrap")
    )

    for name in ("full-cp-1", "full-cp-2", "full-cp-3"):
        (server,) = (
            urn for urn in graph.dependencies if urn.endswith(f"hcloud:index/server:Server::{name}")
        )
        assert server in bootstrap_dependencies["control_planes"]
        assert bootstrap_dependencies[f"server_of_{name}"] == [server]
        assert server not in bootstrap_dependencies.get(f"way_to_{name}", [])


def test_addons_are_registered_after_the_node_configs(
    full_args: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    make = recording._ProviderMocks.new_resource

    def slowly(self: Any, args: Any) -> Any:
        if args.typ == "oxide:index:NodeConfig":
            time.sleep(0.2)
        return make(self, args)

    monkeypatch.setattr(recording._ProviderMocks, "new_resource", slowly)
    order = [
        registration.name
        for registration in recording.record(lambda: Cluster("full", full_args)).registrations
    ]

    last = max(index for index, name in enumerate(order) if name == "full-worker-1")
    # No kubelet may be newer than the API servers.
    late = ("full-cloud-nodes", "full-csi", "full-etcd-backup", "full-autoscaler-config")
    assert last < min(map(order.index, late))


def test_the_ipsec_key_depends_on_the_kubernetes_provider(full_args: dict[str, Any]) -> None:
    """The nodes would lose connectivity if the new key were only in the state."""
    graph: Any = recording.record(lambda: Cluster("full", full_args))
    (key,) = (urn for urn in graph.dependencies if urn.endswith("::full-cilium-ipsec-key"))

    assert any(":providers:kubernetes::" in urn for urn in graph.dependencies[key])


def test_only_an_unknown_output_keeps_its_dependencies() -> None:
    """With `--continue-on-error`, the engine skips its dependents and creates everything else."""
    outputs: list[pulumi.Output[str]] = []

    async def resolved(value: Any) -> Any:
        return value

    def program() -> None:
        origin = {pulumi.ComponentResource("test:index:Origin", "origin")}
        outputs.extend(
            without_dependencies(pulumi.Output(origin, resolved("text"), resolved(is_known)))
            for is_known in (True, False)
        )

    recording.record(program)
    dependencies = [
        recording.shared_loop().run_until_complete(output.resources()) for output in outputs
    ]

    assert list(map(len, dependencies)) == [0, 1]
