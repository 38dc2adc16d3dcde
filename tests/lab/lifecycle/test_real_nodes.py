"""
The lifecycle of a small cluster of real nodes. `soak_real_nodes.py` has more tests.

The tests build on each other.
"""

import json
import re

import pytest

from lab.instance import Lab
from oxide_components.common.facts.versions import DEFAULT_TALOS_VERSION
from oxide_components.provider.addons.metadata_policy import METADATA_ADDRESS, metadata_rules
from tests.lab.helpers.documented_restore import perform, restoring, take_snapshot
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.pod_readiness import assert_ready_is_restored
from tests.lab.helpers.real_nodes import (
    APPLICATION,
    MOCK_PORT,
    ROUTER,
    answers,
    get,
    make_real_stack,
    mock,
    needs_real_nodes,
    real_lab,
    serves,
)
from tests.lab.helpers.rollouts import failed_up, run_advised_kubectl, temporary_settings
from tests.lab.helpers.stacks import Stack, typed
from tests.lab.helpers.verify_command import ON_REAL_NODES, passed, verify
from tests.support.documented_commands import documented
from tests.support.patch_settings import document

__all__ = ["real_lab"]

pytestmark = needs_real_nodes


@pytest.fixture(scope="module")
def real(real_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """A control plane and a worker."""
    api_server = document(
        "KubeAPIServerConfig", extraArgs={"default-not-ready-toleration-seconds": "321"}
    )
    project = tmp_path_factory.mktemp("project-real")
    return make_real_stack(real_lab, project, talos__patches__controlPlanes=[api_server])


def test_all_nodes_run_the_real_talos(real: Stack) -> None:
    assert real.agreed() == ["real-cp-1", "real-worker-1"]
    for node in real.nodes().values():
        seen = node["status"]["nodeInfo"]
        assert seen["osImage"] == f"Talos ({DEFAULT_TALOS_VERSION})"
        assert seen["containerRuntimeVersion"].startswith("containerd://")
    assert "RUNNING" in real.talosctl("-n", "10.0.0.11", "containers", "-k")


def test_talos_has_finished_booting_when_the_update_ends(real: Stack) -> None:
    addresses = ",".join(node["privateAddress"] for node in real.outputs()["nodes"])
    statuses = real.talosctl("-n", addresses, "get", "machinestatus", "-o", "yaml")

    assert re.findall(r"stage: (.*)", statuses) == ["running", "running"]


def test_cilium_takes_the_place_of_kube_proxy(real: Stack) -> None:
    agent = ("-n", "kube-system", "exec", "ds/cilium", "-c", "cilium-agent", "--")
    status = json.loads(real.kubectl(*agent, "cilium-dbg", "status", "-o", "json"))

    assert status["kube-proxy-replacement"]["mode"] == "True"


def test_a_pod_reaches_another_by_a_service(real: Stack) -> None:
    real.apply(*APPLICATION)

    assert serves(real)


def test_verify_passes(real: Stack) -> None:
    code, results = verify(real)

    assert (code, passed(results)) == (0, ON_REAL_NODES), results


def test_pods_do_not_reach_what_the_policy_of_the_metadata_service_forbids(real: Stack) -> None:
    # Test the rule with a lab address. Nothing is ever sent to the real metadata address.
    url = f"http://{ROUTER}:{MOCK_PORT}/"
    with mock(real.lab):
        assert eventually("an answer", lambda: get(real, url)) == "mock"
        (rule,) = metadata_rules()
        spec = json.loads(json.dumps(rule).replace(METADATA_ADDRESS, f"{ROUTER}/32"))
        real.apply(
            {
                "apiVersion": "cilium.io/v2",
                "kind": "CiliumClusterwideNetworkPolicy",
                "metadata": {"name": "mock"},
                "spec": spec,
            }
        )
        eventually("silence", lambda: not answers(real, url))
        assert get(real, "http://hello/") == "here"


def test_talosctl_does_what_the_manual_prints(real: Stack) -> None:
    # The commands that emulated nodes do not support.
    calls = re.compile(r"talosctl -n \S+ (.*(config new|disarm|list /var/log|--namespace cri).*)")
    found = [call[1] for call in map(calls.fullmatch, documented()) if call]

    assert len(found) == 4
    for call in found:
        real.talosctl("-n", "10.0.0.11", *call.replace("~", str(real.project)).split())


def test_the_api_server_uses_the_flag_of_its_document(real: Stack) -> None:
    dry_run = ("run", "probe", "--image=probe", "--dry-run=server", "-o", "json")
    pod = json.loads(real.kubectl("-n", "kube-system", *dry_run))
    tolerations = {toleration["key"]: toleration for toleration in pod["spec"]["tolerations"]}

    assert tolerations["node.kubernetes.io/not-ready"]["tolerationSeconds"] == 321


def test_a_changed_label_and_kubelet_setting_reach_the_nodes(real: Stack) -> None:
    kubelet = document("KubeletConfig", config={"maxPods": 77})
    real.set("talos.patches.all", [kubelet, document("KubeNodeConfig", labels={"rack": "7"})])
    real.up()

    for node in real.nodes().values():
        assert node["metadata"]["labels"]["rack"] == "7"
        assert node["status"]["capacity"]["pods"] == "77"


def test_a_worker_joins(real: Stack) -> None:
    real.set("workers", "2")
    real.up()

    assert real.agreed() == ["real-cp-1", "real-worker-1", "real-worker-2"]


def test_a_worker_leaves_after_its_pods(real: Stack) -> None:
    real.set("workers", "1")
    plan = typed(real.lab, real.project, "bin/oxide plan")
    real.up()

    assert re.search(r"^real-worker-2 .*drained", plan.stdout, re.MULTILINE), plan.stdout
    assert real.agreed() == ["real-cp-1", "real-worker-1"]
    assert serves(real)


def test_a_node_that_lost_its_power_comes_back(real: Stack) -> None:
    worker = real.cloud.servers.get_by_name("real-worker-1")
    boot = real.nodes()["real-worker-1"]["status"]["nodeInfo"]["bootID"]
    worker.reset().wait_until_finished()

    def back() -> bool:
        seen = real.nodes()["real-worker-1"]["status"]["nodeInfo"]["bootID"]
        return seen != boot and "real-worker-1" in real.ready_nodes()

    eventually("the node is back", back)
    assert serves(real)


def test_a_lost_control_plane_comes_back_with_the_objects_of_a_snapshot(real: Stack) -> None:
    take_snapshot(real)
    real.kubectl("create", "configmap", "lost")
    real.cloud.servers.get_by_name("real-cp-1").delete()
    for command in restoring("All control planes are lost"):
        perform(real, command)

    assert real.agreed() == ["real-cp-1", "real-worker-1"]
    assert "lost" not in real.kubectl("get", "configmaps", "-o", "name")
    assert serves(real)


def test_a_value_that_crashes_the_agents_fails_the_update_until_it_is_reverted(real: Stack) -> None:
    crash = {"cilium.values.extraArgs[0]": "--no-such-flag", "cilium.timeout": 60}
    with temporary_settings(real, crash):
        text = failed_up(real)
    print(text)

    assert re.search(r"stalled .*pod cilium-\w+ on real-.* cilium-agent exited with code", text)
    assert "unknown flag" not in text
    assert "no-such-flag" in run_advised_kubectl(real, text)
    print(real.up().text)
    assert serves(real)


def test_a_kubelet_restores_the_ready_condition_of_its_pods(real: Stack) -> None:
    assert_ready_is_restored(real)


def test_diagnose_finds_nothing_wrong_and_up_nothing_to_do(real: Stack) -> None:
    real.assert_healthy()
    assert real.up().changes == {}


def test_destroy_takes_everything_away(real: Stack) -> None:
    real.destroy()

    assert real.resources() == []
    assert real.cloud.servers.get_all() == []
