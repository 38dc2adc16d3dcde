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


class _Paths(recording.Recorder):
    """Each resource's dependencies, repeated as often as the state lists them."""

    def __init__(self) -> None:
        super().__init__()
        self.named: dict[str, list[str]] = {}
        self.parents: dict[str, str] = {}
        self.by_property: dict[str, dict[str, list[str]]] = {}

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802  the wire's name
        response = super().RegisterResource(request)
        found = {key: list(one.urns) for key, one in request.propertyDependencies.items()}
        self.by_property[response.urn] = found
        by_property = found.values()
        provider = request.provider.rpartition("::")[0]
        named = [*request.dependencies, *(urn for urns in by_property for urn in urns)]
        self.named[response.urn] = [*named, *filter(None, (request.deletedWith, provider))]
        self.parents[response.urn] = request.parent
        return response

    def calls(self) -> int:
        """The engine's number of recursive calls from the worst-case resource."""

        @cache
        def of(urn: str) -> int:
            return 1 + sum(map(of, self.named.get(urn, ())))

        return max(map(of, self.named))

    def behind(self, urn: str) -> Iterator[str]:
        """The resources that the engine keeps if this resource's deletion fails."""
        found = set()
        ahead = [urn]
        while ahead:
            one = ahead.pop()
            if one and one not in found:
                found.add(one)
                yield one
                ahead += [*self.named.get(one, ()), self.parents.get(one, "")]


@pytest.fixture
def full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, offline: None
) -> Iterator[dict[str, Any]]:
    """Arguments of a cluster with all add-ons."""
    monkeypatch.setattr(recording, "Recorder", _Paths)
    manifest = tmp_path / "api.yaml"
    manifest.write_text("kind: CustomResourceDefinition\n")
    full = cluster(manifest)
    full["addons"]["metrics_server"] = True
    full["backup"] = {"bucket": _BUCKET, "schedule": "0 3 * * *"}
    full["network"] = {"rdns": "{name}.example.com"}
    yield full
    pulumi.runtime.set_all_config({})


@pytest.mark.parametrize(
    "shape", ["one node", "usual", pytest.param("largest", marks=pytest.mark.slow)]
)
def test_a_rejected_destroy_ends_and_keeps_everything(shape: str, full: dict[str, Any]) -> None:
    def program() -> None:
        made = Cluster("full", full | SHAPES[shape])
        WorkerPool("beside", {"join": made.join, "count": 2})

    paths: Any = recording.record(program)
    (guard,) = (urn for urn in paths.named if urn.endswith("::full-destroy-guard"))

    assert paths.calls() < 1_000_000
    assert set(paths.named) - set(paths.behind(guard)) == set()


def test_the_engine_asks_the_bootstrap_before_it_replaces_a_control_plane(
    full: dict[str, Any],
) -> None:
    """
    The engine marks inputs that come from the server as unknown. The quorum check relies on that.
    """
    paths: Any = recording.record(lambda: Cluster("full", full | SHAPES["usual"]))
    (found,) = (one for urn, one in paths.by_property.items() if urn.endswith("-cp-bootstrap"))

    for name in ("full-cp-1", "full-cp-2", "full-cp-3"):
        (server,) = (
            urn for urn in paths.named if urn.endswith(f"hcloud:index/server:Server::{name}")
        )
        assert server in found["control_planes"]
        assert found[f"server_of_{name}"] == [server]
        assert server not in found.get(f"way_to_{name}", [])


def test_what_needs_finished_nodes_waits_for_them_without_depending_on_them(
    full: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    make = recording._ProviderMocks.new_resource

    def slowly(self: Any, args: Any) -> Any:
        if args.typ == "oxide:index:NodeConfig":
            time.sleep(0.2)
        return make(self, args)

    monkeypatch.setattr(recording._ProviderMocks, "new_resource", slowly)
    order = [one.name for one in recording.record(lambda: Cluster("full", full)).registrations]

    last = max(place for place, name in enumerate(order) if name == "full-worker-1")
    # No kubelet may be newer than the API servers.
    late = ("full-cloud-nodes", "full-csi", "full-etcd-backup", "full-autoscaler-config")
    assert last < min(map(order.index, late))


def test_a_new_ipsec_key_reaches_the_cluster_in_the_run_that_makes_it(full: dict[str, Any]) -> None:
    """The nodes would lose connectivity if the new key were only in the state."""
    paths: Any = recording.record(lambda: Cluster("full", full))
    (key,) = (urn for urn in paths.named if urn.endswith("::full-cilium-ipsec-key"))

    assert any(":providers:kubernetes::" in urn for urn in paths.named[key])


def test_what_a_failed_resource_leaves_open_still_depends_on_it() -> None:
    """With `--continue-on-error`, the engine skips its dependents and creates everything else."""
    facts: list[pulumi.Output[str]] = []

    async def given(value: Any) -> Any:
        return value

    def program() -> None:
        origin = {pulumi.ComponentResource("test:index:Origin", "origin")}
        facts.extend(
            without_dependencies(pulumi.Output(origin, given("text"), given(is_known)))
            for is_known in (True, False)
        )

    recording.record(program)
    of_each = [recording.shared_loop().run_until_complete(one.resources()) for one in facts]

    assert list(map(len, of_each)) == [0, 1]
