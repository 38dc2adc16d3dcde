"""
Follows the advice for common failures, in the state that has printed it.

All tests but the last share one cluster, and build on each other.
"""

import json
import os
import re
import signal
import time
from collections.abc import Callable

import pytest

from lab.api import clear_faults, plan_fault
from oxide_components.common.facts.hetzner_limits import BALANCER_NAME
from oxide_components.common.facts.naming import CERTIFICATE_APPROVER
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION
from tests.lab.helpers import node_events
from tests.lab.helpers.addons import enable_addons
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.restore_reader import Reader
from tests.lab.helpers.sites import QUICK_CHECKS, await_sites, delete_sites, deploy_sites
from tests.lab.helpers.stacks import PREVIOUS_TALOS, Stack

WORKER = "advised-worker-1"


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    # soak_etcd_controllers.py has the learner of Talos 1.15.
    stack = new_stack(
        "advised", controlPlanes=1, workers=1, workerServerType="cx43", talosVersion=PREVIOUS_TALOS
    )
    enable_addons(stack, "cloudController")
    return stack


def _failed_up(stack: Stack) -> str:
    run = stack.run("up", "--yes", "--skip-preview")
    assert run.code != 0, run.text
    return run.text


def _advice(stack: Stack, subject: str) -> str:
    findings = json.loads(stack.diagnose("--json").stdout)
    return " ".join(finding["next_step"] for finding in findings if finding["subject"] == subject)


def _command(text: str, beginning: str) -> str:
    command = re.search(rf"`((?:bin/)?{beginning}[^`]*)`", text)
    assert command, text
    return command[1]


def _address(stack: Stack, service: str) -> str:
    return stack.kubectl("get", "service", service, "-o=jsonpath={.status..ingress[0].ip}")


def test_a_first_update_gets_past_a_lost_response_and_a_sold_out_type(stack: Stack) -> None:
    plan_fault(stack.lab, {"kind": "lost_response", "method": "POST", "path": "/networks$"})
    plan_fault(stack.lab, {"kind": "no_stock", "server_type": "cx43", "count": 0})
    _failed_up(stack)

    recovery = Reader(stack).attempt(f"{_command(_advice(stack, 'cluster'), 'oxide')} --yes")
    assert "resource_unavailable" in recovery.stdout
    assert "fallbackServerTypes" in stack.diagnose().stdout

    stack.set("fallbackServerTypes[0]", "cx53")
    stack.up()
    clear_faults(stack.lab)
    stack.assert_healthy()


def test_a_forgotten_taint_is_removed(stack: Stack) -> None:
    stack.kubectl("taint", "node", WORKER, "node.kubernetes.io/out-of-service=off:NoExecute")

    Reader(stack).run(_command(_advice(stack, WORKER), "kubectl"))

    stack.assert_healthy()


def test_services_get_back_a_shared_and_a_deleted_load_balancer(stack: Stack) -> None:
    deploy_sites(stack, WORKER, QUICK_CHECKS)
    address = _address(stack, "cluster")
    balancers = {entry.public_net.ipv4.ip: entry for entry in stack.cloud.load_balancers.get_all()}
    stack.kubectl("annotate", "service", "local", f"{BALANCER_NAME}={balancers[address].name}")
    balancers[_address(stack, "local")].delete()
    stack.kubectl("annotate", "service", "local", "changed=yes")
    eventually("the takeover", lambda: _address(stack, "local") == address)

    Reader(stack).run(_command(_advice(stack, "Service default/cluster"), "hcloud"))
    eventually("a second address", lambda: _address(stack, "local") != address)
    await_sites(stack)
    assert _address(stack, "cluster") == address

    balancers[address].delete()
    Reader(stack).run(_command(_advice(stack, "Service default/cluster"), "kubectl"))
    await_sites(stack)
    stack.assert_healthy()
    delete_sites(stack)


def test_an_approver_of_another_installation_makes_way(stack: Stack) -> None:
    role = f"--clusterrole=certificates:{CERTIFICATE_APPROVER}"
    stack.kubectl("create", "clusterrolebinding", CERTIFICATE_APPROVER, role)
    stack.set("talos.signedKubeletCertificates", True)

    Reader(stack).run(_command(_failed_up(stack), "kubectl"))

    stack.up()


def test_a_learner_that_has_rebooted_is_replaced(stack: Stack) -> None:
    stack.set("controlPlanes", 3)
    before = node_events.last_order(stack.lab)
    update = stack.start("up", "--yes", "--skip-preview")
    while not (joins := node_events.of_stack(stack, "etcd-join", after=before)):
        assert update.poll() is None, update.communicate()[0]
        time.sleep(0.1)
    # It writes its data at once, and asks for its promotion after two seconds.
    time.sleep(0.7)
    learner = joins[0].node
    stack.cloud.servers.get_by_name(learner).reset()
    os.killpg(update.pid, signal.SIGINT)
    update.communicate()
    eventually("the reboot", lambda: "learner" in stack.diagnose().stdout)
    assert learner not in stack.members()

    Reader(stack).run(f"{_command(_advice(stack, learner), 'oxide replace')} --yes")

    stack.up()
    assert len(stack.consistent_nodes()) == 4


def test_a_renamed_stack_keeps_its_cluster(stack: Stack) -> None:
    stack.unset("clusterName")
    stack.ok("stack", "rename", "renamed")

    Reader(stack).run(_command(_failed_up(stack), "pulumi config"))

    assert stack.up().changes.keys() <= {"updated"}


def test_a_new_version_is_rejected_until_the_first_has_started(
    new_stack: Callable[..., Stack],
) -> None:
    stack = new_stack(
        "unstarted",
        talosVersion=PREVIOUS_TALOS,
        controlPlanes=1,
        workers=0,
        deletionProtection=True,
    )
    # The lab starts an API server even without a kubelet.
    broken = {"cluster": {"apiServer": {"extraArgs": {"no-such-flag": "1"}}}}
    stack.set("talos.patches.controlPlanes", [broken])
    plan_fault(stack.lab, {"kind": "service_image_not_found", "server": "*", "count": 0})
    update = stack.start("up", "--yes", "--skip-preview")
    eventually("the bootstrap", lambda: node_events.of_stack(stack, "bootstrap"))
    os.killpg(update.pid, signal.SIGINT)
    update.communicate()
    # The fault also hits etcd, which a second bootstrap starts. The kubelet stays given up.
    clear_faults(stack.lab)
    talosctl = 'eval "$(bin/oxide access)"; talosctl -n 10.0.0.11'
    Reader(stack).run(f"{talosctl} bootstrap; sleep 5; {talosctl} etcd status")

    series, _, patch = DEFAULT_KUBERNETES_VERSION.rpartition(".")
    stack.set_all({"kubernetesVersion": f"{series}.{int(patch) - 1}", "workers": 1})
    refusal = _failed_up(stack)
    assert stack.cloud.servers.get_by_name("unstarted-worker-1") is None

    Reader(stack).run(_command(refusal, "pulumi config"))
    stack.ok("preview")
    Reader(stack).run(
        f"{_command(refusal, 'pulumi state')} && {_command(refusal, 'pulumi destroy')}"
    )
