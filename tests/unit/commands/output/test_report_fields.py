"""Reports bypass the output filter, so each field that quotes the cluster is masked by itself."""

from dataclasses import replace

import pytest

from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.clients.kubernetes.release_objects import ReleaseObject
from oxide_components.clients.kubernetes.workloads import Deployment
from oxide_components.cluster.nodes.preview.announcement import DrainFacts, Effect
from oxide_components.cluster.scheduling.forecast import Forecast
from oxide_components.cluster.state.preview import read
from oxide_components.commands.findings.finding import Finding
from oxide_components.commands.output import streams
from oxide_components.commands.output.secret_mask import SecretMask
from oxide_components.commands.output.streams import hide
from oxide_components.commands.plan import command as plan_command
from oxide_components.commands.plan.drains import drain_obstacles
from oxide_components.commands.plan.node_steps import NodeStep
from oxide_components.commands.survey import workloads
from oxide_components.commands.verify.checks import Check, Result, Status
from oxide_components.commands.verify.report import Report
from tests.support.fakes.kubernetes.scheduling import node_object, pod_object
from tests.support.fakes.kubernetes.stored_objects import NODES, StoredObjects
from tests.support.previews import FOLDER

PODS = "/api/v1/namespaces/shop/pods"
REBOOT = NodeStep("demo", "worker-1", "worker", "a change", Effect.REBOOTED)


@pytest.fixture(autouse=True)
def _stack_with_a_secret(monkeypatch):
    monkeypatch.setattr(streams, "_masks", [SecretMask()])
    hide(["zqsecret"])


@pytest.fixture
def store():
    store = StoredObjects()
    for name in ("worker-1", "worker-2"):
        store.add(NODES, node_object(name))
    return store


def test_the_change_of_a_node_is_masked():
    hide(["udev"])

    plan = plan_command.plan_of(read((FOLDER / "together.json").read_text()))

    assert any("machine.[secret].rules" in step.change for step in plan.nodes)


def test_the_reason_for_a_blocked_eviction_is_masked(store):
    budget = {"metadata": {"name": "db", "namespace": "shop"}}
    store.add("/apis/policy/v1/namespaces/shop/poddisruptionbudgets", budget)
    store.add(PODS, pod_object("db-0", nodeName="worker-1"))
    store.add(PODS, pod_object("web", nodeName="worker-1"))
    store.blocked["db-0"] = "denied for zqsecret"

    (obstacle,) = drain_obstacles(store.client(), [REBOOT])

    assert "denied for [secret]" in obstacle
    assert store.evicted == []


def test_the_node_selector_of_a_pod_that_cannot_move_is_masked(store):
    store.add(NODES, node_object("worker-1", tier="zqsecret"))
    store.add(PODS, pod_object(nodeName="worker-1", nodeSelector={"tier": "zqsecret"}))
    facts = DrainFacts.of(Forecast(store.client()).restart("worker-1"))

    (obstacle,) = drain_obstacles(store.client(), [replace(REBOOT, drain=facts)])

    assert "[secret]" in obstacle
    assert "zq" not in obstacle


def test_the_reason_why_drains_were_not_checked_is_masked(store):
    def fail(*_):
        raise OSError("denied for zqsecret")

    store.before_request = fail
    preview = read((FOLDER / "together.json").read_text())

    (obstacle,) = plan_command._drain_problems({"demo": store.client()}, [REBOOT], preview)

    assert "denied for [secret]" in obstacle


def test_the_image_tag_of_an_add_on_is_masked(store):
    deployment = {
        "kind": "Deployment",
        "metadata": {"name": "agent"},
        "spec": {"template": {"spec": {"containers": [{"image": "agent:zqsecret"}]}}},
        "status": {"readyReplicas": 1},
    }

    expected = ReleaseObject(
        release="", collection="", manifest=KubeObject(deployment), live=Deployment(deployment)
    )

    (component,) = workloads._workloads_and_missing(store.client(), [expected])

    assert component.version == "[secret]"


def test_the_summary_and_findings_of_a_verification_are_masked():
    text = "zqsecret at https://me:zqlogin@example.com"
    report = Report("demo", spell=str)

    report.add(Result(Check.BACKUP, Status.FAILED, text, [Finding("bucket", text, "retry")]))

    result = report.results[Check.BACKUP]
    assert result.summary == "[secret] at https://[secret]@example.com: bucket"
    assert result.findings[0].problem == "[secret] at https://[secret]@example.com"
