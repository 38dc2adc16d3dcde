"""The engine prints the frames of a resource's registration below each of its errors."""

import sys
import traceback

import pulumi
import pytest

import oxide_components as oxide
from oxide_components.engine import own_process
from tests.support.composed_cluster import ADMINS, compose
from tests.support.recording import JOIN, Recorder, record_with_stack_traces
from tests.support.sdk import SDK_LABELS_FRAMES

pytestmark = pytest.mark.usefixtures("offline")


@pytest.fixture
def traced(monkeypatch):
    """The names of the resources with unlabelled frames, in a process of Pulumi's."""
    names = []
    register = Recorder.RegisterResource

    def observe(self, request):
        has_frames = request.stackTrace.frames or request.sourcePosition.uri
        is_labelled = any(getattr(frame, "origin", "") for frame in request.stackTrace.frames)
        if has_frames and not is_labelled and request.type != "pulumi:pulumi:Stack":
            names.append(request.name)
        return register(self, request)

    monkeypatch.setattr(Recorder, "RegisterResource", observe)
    monkeypatch.setattr(own_process, "owns_process", lambda: True)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    return names


class Own(pulumi.ComponentResource):
    def __init__(self):
        super().__init__("my:index:Own", "own")


def cluster():
    addons = {"cloud_controller": True, "csi": True, "metrics_server": True}
    oxide.Cluster("c", {"admin_cidrs": ADMINS, "addons": addons})


def cluster_in_a_callback():
    pulumi.Output.from_input("").apply(lambda _: cluster())


def joined_pool():
    oxide.WorkerPool("pool", {"join": JOIN, "count": 1})


@pytest.mark.slow
@pytest.mark.parametrize("declare", [cluster, cluster_in_a_callback, compose, joined_pool])
def test_only_the_programs_own_resources_have_unlabelled_frames(traced, declare):
    def program():
        declare()
        Own()

    assert record_with_stack_traces(program).of_type("hcloud:index/server:Server")
    assert traced == ([] if SDK_LABELS_FRAMES else ["own"])
    assert not hasattr(sys, "tracebacklimit")


@pytest.mark.usefixtures("traced")
def test_an_exception_of_the_program_keeps_its_traceback_and_its_limit(monkeypatch):
    monkeypatch.setattr(sys, "tracebacklimit", 500, raising=False)

    def faulty_transformation(_):
        raise ZeroDivisionError

    def program():
        options = pulumi.ResourceOptions(transformations=[faulty_transformation])
        with pytest.raises(ZeroDivisionError) as failure:
            oxide.Network("network", {}, options)
        assert "in faulty_transformation" in "".join(traceback.format_exception(failure.value))

    record_with_stack_traces(program)
    assert sys.tracebacklimit == 500


def test_an_inline_program_never_gets_a_traceback_limit():
    limits = set()

    def observe(_):
        limits.add(getattr(sys, "tracebacklimit", None))

    options = pulumi.ResourceOptions(transformations=[observe])
    record_with_stack_traces(lambda: oxide.Cluster("c", {"admin_cidrs": ADMINS}, options))

    assert limits == {None}
