"""
The lifecycle of a small cluster of real nodes. `soak_real_nodes.py` has more tests.

The tests build on each other.
"""

import json
import re

import pytest

from lab.instance import Lab
from lab.tools.real_nodes import TALOS_VERSION
from oxide_components.cluster.addons.metadata_policy import METADATA_ADDRESS, metadata_rules
from tests.lab.helpers.documented_restore import (
    age_snapshot,
    restore_commands,
    run_documented,
    take_snapshot,
)
from tests.lab.helpers.inline_manifests import NAMESPACE_PATCH
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.pod_readiness import assert_ready_is_restored
from tests.lab.helpers.real_nodes import (
    APPLICATION,
    MOCK_PORT,
    ROUTER,
    deployment,
    get,
    is_service_reachable,
    make_real_stack,
    mock,
    needs_real_nodes,
    real_lab,
    responds,
)
from tests.lab.helpers.restore_reader import RECONNECTED, Reader
from tests.lab.helpers.rollouts import failed_up, run_advised_kubectl, temporary_settings
from tests.lab.helpers.stacks import Stack, run_shell
from tests.lab.helpers.verify_command import ON_REAL_NODES, passed, verify
from tests.support.documented_commands import documented
from tests.support.patch_settings import document

__all__ = ["real_lab"]

pytestmark = needs_real_nodes

PATCH = "talos.patches.controlPlanes[1]"
ON_WORKER = {"kubernetes.io/hostname": "real-worker-1"}
FAILURE = "Talos cannot apply"

BAD_MANIFEST = {"cluster": {"inlineManifests": [{"name": "broken", "contents": "kind: ["}]}}
BAD_PROVIDERS = {
    "apiVersion": "kubelet.config.k8s.io/v1",
    "kind": "CredentialProviderConfig",
    "providers": [
        {
            "apiVersion": "credentialprovider.kubelet.k8s.io/v1",
            "name": "helper",
            "matchImages": ["registry.invalid"],
            "defaultCacheDuration": "1d",
        }
    ],
}
BAD_KUBELET = {"machine": {"kubelet": {"credentialProviderConfig": BAD_PROVIDERS}}}


@pytest.fixture(scope="module")
def stack(real_lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """A control plane and a worker."""
    api_server = document(
        "KubeAPIServerConfig", extraArgs={"default-not-ready-toleration-seconds": "321"}
    )
    project = tmp_path_factory.mktemp("project-real")
    return make_real_stack(real_lab, project, **{"talos.patches.controlPlanes[0]": api_server})


def test_all_nodes_run_the_real_talos(stack: Stack) -> None:
    assert stack.consistent_nodes() == ["real-cp-1", "real-worker-1"]
    for node in stack.nodes().values():
        node_info = node["status"]["nodeInfo"]
        assert node_info["osImage"] == f"Talos ({TALOS_VERSION})"
        assert node_info["containerRuntimeVersion"].startswith("containerd://")
    assert "RUNNING" in stack.talosctl("-n", "10.0.0.11", "containers", "--namespace", "cri")


def test_the_first_update_reports_no_failing_controller(stack: Stack) -> None:
    assert FAILURE not in stack.log
    assert "unknown format" not in stack.log


def test_talos_has_finished_booting_when_the_update_ends(stack: Stack) -> None:
    addresses = ",".join(node["privateAddress"] for node in stack.outputs()["nodes"])
    statuses = stack.talosctl("-n", addresses, "get", "machinestatus", "-o", "yaml")

    assert re.findall(r"stage: (.*)", statuses) == ["running", "running"]


def test_cilium_takes_the_place_of_kube_proxy(stack: Stack) -> None:
    agent = ("-n", "kube-system", "exec", "ds/cilium", "-c", "cilium-agent", "--")
    status = json.loads(stack.kubectl(*agent, "cilium-dbg", "status", "-o", "json"))

    assert status["kube-proxy-replacement"]["mode"] == "True"


def test_a_pod_reaches_another_by_a_service(stack: Stack) -> None:
    stack.apply(*APPLICATION)

    assert is_service_reachable(stack)


def test_verify_passes(stack: Stack) -> None:
    code, results = verify(stack)

    assert (code, passed(results)) == (0, ON_REAL_NODES), results


def test_the_metadata_policy_blocks_pod_traffic_to_its_cidr(stack: Stack) -> None:
    # Test the rule with a lab address. Nothing is ever sent to the real metadata address.
    url = f"http://{ROUTER}:{MOCK_PORT}/"
    with mock(stack.lab):
        assert eventually("an answer", lambda: get(stack, url)) == "mock"
        (rule,) = metadata_rules()
        spec = json.loads(json.dumps(rule).replace(METADATA_ADDRESS, f"{ROUTER}/32"))
        stack.apply(
            {
                "apiVersion": "cilium.io/v2",
                "kind": "CiliumClusterwideNetworkPolicy",
                "metadata": {"name": "mock"},
                "spec": spec,
            }
        )
        eventually("silence", lambda: not responds(stack, url))
        assert get(stack, "http://hello/") == "here"


def test_the_documented_talosctl_commands_succeed(stack: Stack) -> None:
    # The commands that emulated nodes do not support. Those with NODE have their own test.
    calls = re.compile(
        r"talosctl -n (?!NODE )\S+ (.*(config new|disarm|list /var/log|--namespace cri).*)"
    )
    commands = [call[1] for call in map(calls.fullmatch, documented()) if call]

    assert len(commands) == 4
    for call in commands:
        stack.talosctl("-n", "10.0.0.11", *call.replace("~", str(stack.project)).split())


def test_the_api_server_uses_the_flag_of_its_document(stack: Stack) -> None:
    dry_run = ("run", "probe", "--image=probe", "--dry-run=server", "-o", "json")
    pod = json.loads(stack.kubectl("-n", "kube-system", *dry_run))
    tolerations = {toleration["key"]: toleration for toleration in pod["spec"]["tolerations"]}

    assert tolerations["node.kubernetes.io/not-ready"]["tolerationSeconds"] == 321


def _mirror_patch(endpoint: str) -> str:
    """A mirror for a registry from which nothing is pulled."""
    mirrors = {"registry.invalid": {"endpoints": [endpoint]}}
    return json.dumps({"machine": {"registries": {"mirrors": mirrors}}})


@pytest.mark.parametrize(
    ("patch", "reason", "stops"),
    [
        pytest.param(_mirror_patch("127.0.0.1:5000"), "error parsing", True, id="mirror"),
        pytest.param(json.dumps(BAD_KUBELET), "unknown unit", True, id="credential-provider"),
        pytest.param(json.dumps(BAD_MANIFEST), "error updating", False, id="manifest"),
    ],
)
def test_a_patch_that_talos_cannot_apply_is_reported_until_its_revert(
    stack: Stack, patch: str, reason: str, stops: bool
) -> None:
    with temporary_settings(stack, {PATCH: patch}):
        run = stack.run("up", "--yes", "--skip-preview")
    revert = stack.up()

    assert FAILURE in run.text
    assert reason in run.text
    assert (run.code != 0) == stops, run.text
    assert f"warning: real-cp-1: {FAILURE}" not in revert.text
    assert FAILURE not in stack.diagnose().stdout


def test_a_correct_mirror_and_manifest_patch_cause_no_warning(stack: Stack) -> None:
    mirror = _mirror_patch("http://127.0.0.1:5000")
    with temporary_settings(
        stack, {PATCH: NAMESPACE_PATCH, "talos.patches.controlPlanes[2]": mirror}
    ):
        text = stack.up().text + stack.diagnose().stdout
    stack.up()

    assert FAILURE not in text
    assert "unknown format" not in text


def test_a_changed_label_and_kubelet_setting_reach_the_nodes(stack: Stack) -> None:
    kubelet = document("KubeletConfig", config={"maxPods": 77})
    stack.set("talos.patches.all", [kubelet, document("KubeNodeConfig", labels={"rack": "7"})])
    stack.up()

    for node in stack.nodes().values():
        assert node["metadata"]["labels"]["rack"] == "7"
        assert node["status"]["capacity"]["pods"] == "77"


def test_a_worker_joins(stack: Stack) -> None:
    stack.set("workers", "2")
    stack.up()

    assert stack.consistent_nodes() == ["real-cp-1", "real-worker-1", "real-worker-2"]


def test_a_worker_is_drained_and_removed(stack: Stack) -> None:
    stack.set("workers", "1")
    plan = run_shell(stack.lab, stack.project, "bin/oxide plan")
    stack.up()

    assert re.search(r"^real-worker-2 .*drained", plan.stdout, re.MULTILINE), plan.stdout
    assert stack.consistent_nodes() == ["real-cp-1", "real-worker-1"]
    assert is_service_reachable(stack)


def test_a_node_that_lost_its_power_comes_back(stack: Stack) -> None:
    worker = stack.cloud.servers.get_by_name("real-worker-1")
    boot = stack.nodes()["real-worker-1"]["status"]["nodeInfo"]["bootID"]
    worker.reset().wait_until_finished()

    def has_rebooted() -> bool:
        current_boot = stack.nodes()["real-worker-1"]["status"]["nodeInfo"]["bootID"]
        return current_boot != boot and "real-worker-1" in stack.ready_nodes()

    eventually("the node is back", has_rebooted)
    assert is_service_reachable(stack)


def _deploy_controllers(stack: Stack) -> None:
    """Copies of CoreDNS show what their watches know. A single watch can recover by chance."""
    system = ("-n", "kube-system")
    spec = json.loads(stack.kubectl(*system, "get", "deployment", "coredns", "-o=json"))["spec"]
    labels = {"app": "controller"}
    pod = {**spec["template"]["spec"], "affinity": {}, "nodeSelector": ON_WORKER}
    template = {"metadata": {"labels": labels}, "spec": pod}
    controller = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "controller", "namespace": "kube-system"},
        "spec": {"replicas": 4, "selector": {"matchLabels": labels}, "template": template},
    }
    stack.apply(controller)
    sleep = ("--", "sh", "-c", "sleep 9999")
    stack.kubectl("create", "deployment", "resolver", "--image=lab/busybox:1", *sleep)
    stack.kubectl(*system, "rollout", "status", "deployment/controller", "--timeout=9m")
    stack.kubectl("rollout", "status", "deployment/resolver", "--timeout=9m")


def _controllers_know(stack: Stack, service: str) -> bool:
    cluster_ip = stack.kubectl("get", "service", service, "-o=jsonpath={.spec.clusterIP}")
    running = ("-l=app=controller", "--field-selector=status.phase=Running")
    ips = stack.kubectl(
        "-n", "kube-system", "get", "pods", *running, "-o=jsonpath={.items[*].status.podIP}"
    ).split()
    lookup = f"nslookup {service}.default.svc.cluster.local."
    shell = ("exec", "deploy/resolver", "--", "sh", "-c")
    answers = [stack.kubectl(*shell, f"{lookup} {ip} || true") for ip in ips]
    return len(ips) == 4 and all(cluster_ip in answer.split() for answer in answers)


def _runs_newer_pod(stack: Stack) -> bool:
    address = stack.cloud.servers.get_by_name("real-worker-1").private_net[0].ip
    containers = stack.talosctl("-n", address, "containers", "--namespace", "cri")
    return bool(re.search("default/newer.*RUNNING", containers))


def test_nothing_is_out_of_date_after_the_restore_of_an_old_snapshot(stack: Stack) -> None:
    _deploy_controllers(stack)
    take_snapshot(stack)
    age_snapshot(stack)
    # This moves the controllers' watches beyond the snapshot's revision.
    stack.kubectl("create", "service", "clusterip", "newer", "--tcp=80")
    eventually("the controllers know the Service", lambda: _controllers_know(stack, "newer"), 60)
    stack.apply(deployment("newer", "/bin/wait", nodeSelector=ON_WORKER))
    stack.kubectl("rollout", "status", "deployment/newer", "--timeout=9m")
    stack.cloud.servers.get_by_name("real-cp-1").delete()
    for command in restore_commands("All control planes are lost"):
        run_documented(stack, command)
    reader = Reader(stack)
    assert _runs_newer_pod(stack)
    diagnosis = str(reader.findings())
    assert RECONNECTED in reader.reconnect()
    reader.refresh()

    assert stack.consistent_nodes() == ["real-cp-1", "real-worker-1"]
    assert "later" not in stack.kubectl("get", "configmaps", "-o", "name")
    assert is_service_reachable(stack)
    stack.kubectl("-n", "kube-system", "rollout", "status", "deployment/controller", "--timeout=9m")
    stack.kubectl("create", "service", "clusterip", "latest", "--tcp=80")
    eventually("the controllers know a new Service", lambda: _controllers_know(stack, "latest"), 60)
    assert not _runs_newer_pod(stack)
    assert "has not booted since the restore" in diagnosis
    stack.kubectl("-n", "kube-system", "delete", "deployment", "controller")


def test_a_value_that_crashes_the_agents_fails_the_update_until_it_is_reverted(
    stack: Stack,
) -> None:
    crash = {"cilium.values.extraArgs[0]": "--no-such-flag", "cilium.timeout": 60}
    with temporary_settings(stack, crash):
        text = failed_up(stack)
    print(text)

    assert re.search(r"stalled .*pod cilium-\w+ on real-.* cilium-agent exited with code", text)
    assert "unknown flag" not in text
    assert "no-such-flag" in run_advised_kubectl(stack, text)
    print(stack.up().text)
    assert is_service_reachable(stack)


def test_a_kubelet_restores_the_ready_condition_of_its_pods(stack: Stack) -> None:
    assert_ready_is_restored(stack)


def test_diagnose_finds_nothing_wrong_and_up_nothing_to_do(stack: Stack) -> None:
    stack.assert_healthy()
    assert stack.up().changes == {}


def test_a_destroy_leaves_no_resource_and_no_server(stack: Stack) -> None:
    stack.destroy()

    assert stack.resources() == []
    assert stack.cloud.servers.get_all() == []
