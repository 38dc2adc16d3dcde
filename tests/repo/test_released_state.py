"""
Compatibility of the current code with the state that releases have written.

The property names and types come from real states. `lifecycle/test_released_clusters.py` uses the
releases themselves to check the effect on nodes.
"""

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pulumi
import pytest

from oxide_components import Cluster, WorkerPool
from oxide_components.cluster.nodes.roster_props import RosterProps
from oxide_components.provider.identity import cluster_identity
from oxide_components.provider.nodes.roster import Roster, RosterLifeCycle
from oxide_components.provider.resource_types import RESOURCES
from oxide_components.settings.etcd_snapshots import Bucket
from tests.support import recording
from tests.support.fakes.nodes.removal_cluster import removal_cluster, roster_props, start_run
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle
from tests.support.fakes.pulumi.engine import Engine
from tests.support.recording import JOIN, Recorder, Registration, record, resolve
from tests.support.released import MOVED_TO_NODE, VERSIONS, golden
from tests.support.state_shape import cluster, incompatible_properties, merged, shape

RELEASED_STATE: Mapping[str, dict[str, Any]] = {
    version: json.loads(golden(version, "state").read_text()) for version in VERSIONS
}
"""Each release's state, by resource type."""

RETIRED = frozenset({"oxide:index:Repairs"})
"""Types that no program declares any more, so that Pulumi deletes them from a release's state."""

RECORDED = [
    (version, kind)
    for version, released in RELEASED_STATE.items()
    for kind in sorted(released.keys() - RETIRED - {"outputs"})
]

REMOVED_INPUTS = frozenset(
    {
        *(f"oxide:index:NodeConfig.{name}" for name in MOVED_TO_NODE),
        # It timed a warning about the passphrase, whose deletion is now refused.
        "oxide:index:CloudCleanup.is_protected",
        # Without `schematic_source`, any schematic but the empty one counts as named by its ID.
        "oxide:index:NodeConfig.has_default_schematic",
    }
)
"""
State properties that are no longer read, as `oxide:index:Node.name`, each with its replacement.
"""

SENDS_REQUESTS = frozenset(
    f"oxide:index:{name}" for name in ("AutoscaledPool", "RunningKubernetes", "RunningVersions")
)
"""Types whose preview queries Hetzner or the cluster. The lab tests cover them."""

CHANGES_NODES = frozenset(
    f"oxide:index:{name}"
    for name in ("Bootstrap", "KubernetesVersion", "Node", "NodeConfig", "ReplacedWorkers")
)
"""Types whose updates reach nodes. Others may record more. `Roster` has its own test."""

TYPES = {resource.type_token: resource for resource in RESOURCES}

SELF_CONTAINED = frozenset({"oxide:index:ClusterIdentity"})
"""Types whose life cycle chooses values, and needs nothing but its inputs for that."""

SET_BY_PLUGIN = frozenset(
    f"oxide:index:{name}"
    for name in (
        *(f"{kind}.kubeconfig" for kind in ("Bootstrap", "Roster", "RunningKubernetes")),
        "ExistingClasses.deleting",
        "Node.machine_configuration",
        "RunningVersions.running",
    )
)
"""Inputs that no program sets, and that the plugin fills in. The lab tests check that they stay."""

_PLACEHOLDERS: Mapping[str, Any] = {
    "boolean": False,
    "string": "planted",
    "number": 0,
    "null": None,
}


def _as_released(values: Mapping[str, Any], kinds: Mapping[str, Any]) -> dict[str, Any]:
    """
    The properties that the release recorded. Output-only ones get an arbitrary value of their type.
    """
    return {
        key: values.get(key, _PLACEHOLDERS.get(kind) if isinstance(kind, str) else [])
        for key, kind in kinds.items()
    }


@pytest.fixture(scope="module")
def current_stack(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Recorder, Cluster]]:
    """A cluster with a resource of every type."""
    manifest = tmp_path_factory.mktemp("gateway") / "api.yaml"
    manifest.write_text(
        "kind: CustomResourceDefinition\n"
        "metadata: {name: gateways.gateway.networking.k8s.io}\n"
        "spec: {versions: [{name: v1, served: true}]}\n"
    )
    clusters: list[Cluster] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HCLOUD_TOKEN", "planted")
        patch.setitem(recording.IDENTITY, "uid", "planted")
        recording.skip_hetzner_checks(patch)
        recorder = record(lambda: clusters.append(Cluster("full", cluster(manifest))))
    yield recorder, clusters[0]
    pulumi.runtime.set_all_config({})


def _current_resources(
    current_stack: tuple[Recorder, Cluster], kind: str, monkeypatch: pytest.MonkeyPatch
) -> list[tuple[Registration, dict[str, Any], dict[str, Any]]]:
    """Resources of a type, with the inputs and outputs that today's code records."""
    monkeypatch.setattr(cluster_identity, "client_problem", lambda _: None)
    monkeypatch.delenv("HCLOUD_TOKEN", raising=False)
    resources = []
    for registration in current_stack[0].of_type(kind):
        engine = Engine(TYPES[kind])
        engine.recorded(registration.inputs, registration.outputs)
        if kind in SELF_CONTAINED:
            engine = Engine(TYPES[kind])
            engine.up(registration.inputs)
        resources.append((registration, engine.inputs or {}, engine.outputs))
    assert resources, f"no program declares {kind}"
    return resources


@pytest.mark.parametrize(("version", "kind"), RECORDED)
def test_released_inputs_still_exist_and_secret_inputs_stay_secret(
    current_stack: tuple[Recorder, Cluster],
    version: str,
    kind: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Under another name, a running cluster would seem to have changed."""
    released = RELEASED_STATE[version][kind]
    resources = _current_resources(current_stack, kind, monkeypatch)
    inputs = merged(shape(inputs) for _, inputs, _ in resources)
    removed = {f"{kind}.{name}" for name in incompatible_properties(released["inputs"], inputs)}
    # These keys are data: the UIDs of the workloads in the release's cluster.
    removed = {name for name in removed if not name.startswith("oxide:index:Rollout.baseline.")}

    assert removed <= REMOVED_INPUTS | SET_BY_PLUGIN
    for registration, _, _ in resources:
        assert released["secrets"].keys() & registration.inputs.keys() <= registration.secret_inputs


@pytest.mark.parametrize(
    ("version", "kind"), [row for row in RECORDED if row[1] not in SENDS_REQUESTS]
)
def test_a_preview_accepts_a_released_state_and_changes_no_node(
    current_stack: tuple[Recorder, Cluster],
    version: str,
    kind: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    released = RELEASED_STATE[version][kind]
    for registration, inputs, outputs in _current_resources(current_stack, kind, monkeypatch):
        engine = Engine(TYPES[kind])
        engine.recorded(
            _as_released(inputs, released["inputs"]), _as_released(outputs, released["outputs"])
        )

        changes = engine.previewed(registration.inputs)
        assert not (changes and kind in CHANGES_NODES), registration.name


@pytest.mark.parametrize("version", VERSIONS)
def test_the_roster_of_a_release_is_updated_once_and_touches_no_node(
    version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes = removal_cluster(monkeypatch, tmp_path, control_planes=3, workers=2)
    nodes.logs_cordons = True
    roster = DictLifeCycle(RosterLifeCycle())
    wanted = roster_props(3, 2)
    recorded = _as_released(wanted, RELEASED_STATE[version]["oxide:index:Roster"]["outputs"])

    def inputs() -> Any:
        # Any turn would change these nodes, which differ from their desired state.
        start_run(wanted, talos_version="v1.13.10", server_type="cpx31")
        checked = roster.check(recorded, wanted)
        assert checked.failures == []
        return checked.inputs

    assert roster.diff("demo", recorded, inputs()).changes
    recorded = roster.update("demo", recorded, inputs()).outs
    assert (nodes.actions, nodes.labels) == ([], {})

    nodes.calls.clear()
    assert not roster.diff("demo", recorded, inputs()).changes
    assert nodes.calls == []


def test_the_rosters_credential_inputs_are_secret() -> None:
    keys = {"access_key": "planted-access-key", "secret_key": "planted-secret-key"}
    bucket = Bucket(endpoint="https://s3.invalid", name="backups", region="fsn1", prefix="", **keys)
    props = RosterProps(cluster_name="demo", talosconfig="planted", etcd_snapshot_bucket=bucket)

    (roster,) = record(lambda: Roster("roster", props)).of_type("oxide:index:Roster")

    assert {key for key, value in roster.inputs.items() if "planted" in str(value)} == {
        *("talosconfig", "etcd_snapshot_bucket")
    }
    assert {"talosconfig", "etcd_snapshot_bucket"} <= roster.secret_inputs


@pytest.mark.parametrize(
    ("version", "kind"),
    [(version, kind) for version in VERSIONS for kind in RETIRED & RELEASED_STATE[version].keys()],
)
def test_a_retired_resource_is_refreshed_and_deleted(
    current_stack: tuple[Recorder, Cluster], version: str, kind: str
) -> None:
    released = RELEASED_STATE[version][kind]
    engine = Engine(TYPES[kind])
    engine.recorded(_as_released({}, released["inputs"]), _as_released({}, released["outputs"]))

    engine.refresh()
    engine.delete()

    assert not current_stack[0].of_type(kind)


@pytest.mark.parametrize("version", VERSIONS)
def test_the_stack_outputs_of_each_release_still_exist(
    current_stack: tuple[Recorder, Cluster], version: str
) -> None:
    outputs = {
        name: resolve(pulumi.Output.from_input(output))[0]
        for name, output in current_stack[1].outputs.items()
    }

    assert (
        incompatible_properties(RELEASED_STATE[version]["outputs"]["outputs"], shape(outputs)) == []
    )


@pytest.mark.parametrize("version", VERSIONS)
def test_a_worker_pool_accepts_the_join_output_of_each_release(version: str) -> None:
    exported = RELEASED_STATE[version]["outputs"]["outputs"]["join"]
    known = {**JOIN, "network_gateway": "10.0.0.1", "pools": ["worker"]}
    join = _as_released(known, exported)
    assert incompatible_properties(exported, shape(join)) == []

    def build() -> None:
        secret_join: Any = pulumi.Output.secret(join)
        WorkerPool("batch", {"join": secret_join, "count": 1, "server_type": "cx33"})

    recorder = record(build)

    assert recorder.named("batch-1", "hcloud:index/server:Server").inputs["name"] == "demo-batch-1"
