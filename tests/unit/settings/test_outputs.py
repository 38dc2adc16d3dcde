"""A value from an Output gives the same resources as the literal, or no resource gets it."""

import json
from collections.abc import Callable
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
import pulumi_kubernetes as kubernetes
import pytest

import oxide_components as oxide
from oxide_components.provider.hetzner.deletion_resource import Deletion
from tests.support.failed_program import program_failure
from tests.support.fakes.pulumi.engine import Engine, FailedError
from tests.support.output_arguments import (
    PLANTED,
    cluster,
    inputs,
    output,
    secret,
    wrapped_arguments,
)
from tests.support.recording import Recorder, record, resolve

pytestmark = pytest.mark.usefixtures("offline")

SCALARS = [250, 0, -3, True, False, "250", "true", "1.10", ""]
STRUCTURES = [1.5, [], [1, "a", True], {}, {"a": {"b": [7]}, "c": False, "d": 2.5, "e": "x"}]


def as_the_engine_sends(value: Any) -> Any:
    """Pulumi's protocol has only floats, and its maps have no order."""
    if isinstance(value, dict):
        return {key: as_the_engine_sends(value[key]) for key in reversed(value)}
    if isinstance(value, list):
        return [as_the_engine_sends(entry) for entry in value]
    return float(value) if type(value) is int else value


def from_another_stack(value: Any) -> pulumi.Output[Any]:
    reference = pulumi.StackReference("organization/other/prod")
    return reference.outputs.apply(lambda _: as_the_engine_sends(value))


SOURCES: dict[str, Callable[[Any], Any]] = {
    "output": output,
    "another stack": from_another_stack,
    "secret of another stack": lambda value: secret(from_another_stack(value)),
}


def _with_every_type(
    wrap_whole: Callable[[Any], Any], wrap_part: Callable[[Any], Any]
) -> dict[str, Any]:
    def values(literals: list[Any]) -> dict[str, Any]:
        return {f"key-{index:02}": wrap_part(value) for index, value in enumerate(literals)}

    def pool() -> dict[str, Any]:
        labels = [scalar for scalar in SCALARS if scalar != -3]
        return {"labels": wrap_whole(values(labels)), "annotations": wrap_whole(values(SCALARS))}

    kubelet = {"extraConfig": values([*SCALARS, *STRUCTURES])}
    return {
        "control_planes": 1,
        "workers": 0,
        "admin_cidrs": ["203.0.113.7"],
        "talos": {"patches": {"all": [wrap_whole({"machine": {"kubelet": kubelet}})]}},
        "worker_pools": [
            {"name": "db", "count": 1, **pool()},
            {"name": "auto", "autoscale": {"max": 2}, **pool()},
        ],
        "cilium": {"values": wrap_whole({"extra": values([*SCALARS, *STRUCTURES])})},
        "addons": {"cloud_controller": True},
    }


def _json_inputs(recorder: Recorder, without: str = "") -> dict[str, str]:
    """Return the inputs as JSON, which tells `True` from 1."""
    registrations = [
        registration
        for registration in recorder.registrations
        if "StackReference" not in registration.type
    ]
    return {
        registration.urn: json.dumps(registration.inputs | {without: None}, sort_keys=True)
        for registration in registrations
    }


def _plain(value: Any) -> Any:
    return value


@pytest.mark.slow
@pytest.mark.parametrize("is_whole", [True, False], ids=["whole", "parts"])
@pytest.mark.parametrize("source", SOURCES)
def test_each_type_gives_the_same_inputs_as_its_literal(source: str, is_whole: bool) -> None:
    wraps = (SOURCES[source], _plain) if is_whole else (_plain, SOURCES[source])
    # The profiles record which patches are secret.
    without = "node_profiles" if "secret" in source else ""
    literal = _json_inputs(cluster(lambda: _with_every_type(_plain, _plain)), without)

    assert _json_inputs(cluster(lambda: _with_every_type(*wraps)), without) == literal


def test_a_number_from_another_stack_is_an_id_or_a_label() -> None:
    def args(wrap: Callable[[Any], Any]) -> dict[str, Any]:
        ids = {"network": {"id": wrap(12)}, "talos": {"image": wrap(345)}}
        return {**ids, "control_planes": 1, "workers": 0, "hetzner_labels": {"team": wrap(7)}}

    literal = _json_inputs(cluster(lambda: args(_plain)))

    assert _json_inputs(cluster(lambda: args(from_another_stack))) == literal


def test_none_inside_an_output_is_the_same_as_in_a_literal() -> None:
    def args(wrap: Callable[[Any], Any]) -> dict[str, Any]:
        return {"workers": 0, "cilium": {"values": wrap({"extra": {"a": None, "b": [None]}})}}

    assert inputs(cluster(lambda: args(output))) == inputs(cluster(lambda: args(_plain)))


@pytest.mark.parametrize("first", ["secret", "plain"])
def test_one_secret_among_plain_outputs_makes_the_setting_secret(first: str) -> None:
    def mixed() -> dict[str, Any]:
        both = {"secret": secret(PLANTED), "plain": output("shown")}
        return {first: both[first], **both}

    def args() -> dict[str, Any]:
        return {"worker_pools": [{"name": "db", "count": 1, "annotations": mixed()}]}

    def values_are_secret() -> None:
        config = oxide.ClusterConfig.of("c", args())
        annotations.append(config.worker_pools[0].given("annotations").value)

    annotations: list[pulumi.Output[Any]] = []
    record(values_are_secret)
    lines, _ = program_failure(lambda: oxide.Cluster("c", {"hetzner_labels": mixed()}))

    assert resolve(annotations[0]) == ({"secret": PLANTED, "plain": "shown"}, True)
    assert "hetzner_labels: [secret] cannot be kept secret" in lines[1]


def _skip(monkeypatch: pytest.MonkeyPatch, *, as_unknown: bool) -> None:
    """Answer for the resource `source` as the engine does if `--target` skips its creation."""
    register = Recorder.RegisterResource

    def register_or_skip(self: Recorder, request: Any) -> Any:
        response = register(self, request)
        if request.name == "source":
            response.ClearField("id")
            response.ClearField("object")
            if hasattr(response, "unknown"):
                response.unknown = as_unknown
        return response

    monkeypatch.setattr(Recorder, "RegisterResource", register_or_skip)


def _from_source() -> dict[str, Any]:
    device = hcloud.Volume("source", size=10).linux_device
    args = wrapped_arguments(lambda value: device.apply(lambda _: value))
    return {**args, "network": {}}


@pytest.mark.parametrize("as_unknown", [True, False], ids=["unknown", "None"])
def test_each_resource_that_needs_a_skipped_source_depends_on_it(
    as_unknown: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The engine rejects a target that depends on a skipped resource."""
    complete = _json_inputs(cluster(_from_source))
    _skip(monkeypatch, as_unknown=as_unknown)
    skipped = cluster(_from_source)

    texts = _json_inputs(skipped)
    differing = [
        registration
        for registration in skipped.registrations
        if texts[registration.urn] != complete[registration.urn]
    ]
    assert {registration.type.rpartition(":")[2] for registration in differing} >= {
        "Server",
        "NodeConfig",
        "Release",
    }
    assert [
        registration.name for registration in differing if "source" not in registration.dependencies
    ] == []
    for provider in skipped.of_type("pulumi:providers:kubernetes"):
        assert "source" not in provider.dependencies


def test_one_unknown_among_known_outputs_makes_the_setting_unknown(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def program() -> None:
        mixed = {"known": output("a"), "unknown": hcloud.Volume("source", size=10).linux_device}
        pool = {"name": "db", "count": 1, "annotations": mixed}
        config = oxide.ClusterConfig.of("c", {"worker_pools": [pool]})
        annotations.append(config.worker_pools[0].given("annotations").value)

    annotations: list[pulumi.Output[Any]] = []
    _skip(monkeypatch, as_unknown=True)
    record(program)

    assert resolve(output(annotations[0].is_known()))[0] is False


@pytest.mark.slow
@pytest.mark.parametrize("as_unknown", [True, False], ids=["unknown", "None"])
def test_a_skipped_source_leaves_usable_outputs_and_a_join_that_pools_reject(
    as_unknown: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    _skip(monkeypatch, as_unknown=as_unknown)
    clusters: list[oxide.Cluster] = []
    record(lambda: clusters.append(oxide.Cluster("c", _from_source())))
    outputs = {name: output(value) for name, value in clusters[0].outputs.items()}
    join, _ = resolve(outputs["join"])

    lines, created = program_failure(
        lambda: oxide.WorkerPool("batch", {"join": output(join), "count": 1})
    )

    assert all(resolve(output(value.is_known()))[0] for value in outputs.values())
    assert "None" not in resolve(outputs["endpoint"])[0]
    assert lines[0].startswith("WorkerPool batch:join: the Output lacks the cluster's workerPools")
    assert created == []


@pytest.mark.parametrize("are_dependents_failed", [True, False])
def test_no_kubernetes_provider_depends_on_a_failed_resource(
    are_dependents_failed: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With `--continue-on-error`, Pulumi 3.280 panics when it skips a provider."""
    register = Recorder.RegisterResource
    failed = set()
    providers = []

    def register_or_fail(self: Recorder, request: Any) -> Any:
        response = register(self, request)
        if request.type == "pulumi:providers:kubernetes":
            providers.append(request.name)
        if request.name == "source" or failed.intersection(request.dependencies):
            failed.add(response.urn)
            response.ClearField("id")
            # Pulumi 3.280 reports a success for the dependents.
            if request.name == "source" or are_dependents_failed:
                response.result = pulumi.runtime.proto.Result.FAIL
        return response

    def program() -> None:
        failing_cluster = oxide.Cluster("c", _from_source())
        kubernetes.Provider("own", kubeconfig=failing_cluster.kubeconfig)

    monkeypatch.setattr(Recorder, "RegisterResource", register_or_fail)
    lines, _ = program_failure(program)

    assert lines == [
        "the update of the cluster c has stopped, because a resource that it needs has failed or "
        "was not targeted. Fix the other errors, if any, and run `pulumi up` without --target"
    ]
    assert providers == []


def test_an_input_that_the_engine_omits_is_no_internal_error() -> None:
    with pytest.raises(FailedError, match=r"^an input has no value\. If another resource has"):
        Engine(Deletion).up({"cluster_name": "c", "name": "c-cp-1"})
