"""
Half-finished Hetzner operations, and manual changes at Hetzner, in Kubernetes and in the state.

`diagnose` reports them, `up` and `recover` continue, and no server is recreated or restarted
needlessly. The tests build on each other. test_restore.py covers a lost quorum.
"""

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from hcloud.firewalls import FirewallResource, FirewallRule
from hcloud.images import Image
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.locations import Location
from hcloud.networks import NetworkSubnet
from hcloud.servers import BoundServer

from lab.api import clear_faults, plan_fault
from lab.program import copy_program
from oxide_components.commands.findings.cluster import _restoring
from oxide_components.commands.survey.workloads import Component
from tests.lab.helpers.availability import APPLICATION, run_application
from tests.lab.helpers.killed_engines import server_ids
from tests.lab.helpers.node_events import last_order, of_stack
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import HEALTHY, SERVER, TRACEBACK, Run, Stack, run_shell
from tests.support.hetzner_steps import new_server
from tests.support.soak import only_in_soak

NODES = ["hands-cp-1", "hands-worker-1"]
WORKER = "hands-worker-1"
UP = ("up", "--yes", "--skip-preview")
REFRESHED = ("up", "--yes", "--refresh")

_POOL = """
import pulumi
from oxide_components import WorkerPool

join = pulumi.StackReference("organization/oxide/hands").require_output("join")
WorkerPool("batch", {"join": join, "count": 1, "server_type": "cx33"})
"""
"""Another program, with workers for the cluster of the stack `hands`."""


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    """An undeployed stack."""
    return new_stack("hands", controlPlanes="1", workers="1", api__loadBalancer="private")


@pytest.fixture
def untouched(stack: Stack) -> Iterator[None]:
    """Assert that the cluster is unchanged after the test, and that `up` has nothing to do."""
    objects = stack.cloud_objects()
    servers = server_ids(stack)
    events = last_order(stack.lab)
    yield
    assert stack.up().changes == {}
    assert (stack.cloud_objects(), server_ids(stack)) == (objects, servers)
    assert len(stack.consistent_nodes()) == len(servers)
    assert of_stack(stack, "reboot-begin", "power-off", "cordon", after=events) == []


def _after_a_refresh(stack: Stack) -> Run:
    """
    `pulumi up --refresh` as two commands, so that the refresh's changes are not counted as updates.
    """
    stack.ok("refresh", "--yes", "--skip-preview")
    return stack.up()


def _server(stack: Stack, name: str) -> BoundServer:
    server = stack.cloud.servers.get_by_name(name)
    assert server is not None
    return server


def _recover(stack: Stack) -> str:
    run = stack.recover()
    assert run.code == 0, run.text
    return run.text


def _findings(stack: Stack) -> list[dict[str, str]]:
    process = stack.diagnose("--json")
    assert process.returncode == 1, process.stderr
    findings: list[dict[str, str]] = json.loads(process.stdout)
    return [finding for finding in findings if finding["severity"] != "warning"]


def _problems(stack: Stack) -> dict[str, str]:
    """Problem by subject."""
    return {finding["subject"]: finding["problem"] for finding in _findings(stack)}


def test_servers_whose_attachment_failed_are_attached_by_the_next_up(stack: Stack) -> None:
    refusal = {"kind": "error", "status": 422, "code": "ip_not_available", "count": 0}
    plan_fault(
        stack.lab, {"method": "POST", "path": r"/servers/\d+/actions/attach_to_network$", **refusal}
    )
    # The worker's server is ordered only after the control plane's, so it fails in a second run.
    for _ in NODES:
        assert "ip_not_available" in stack.run(*UP, "--continue-on-error").text
    assert not any(_server(stack, name).private_net for name in NODES)
    clear_faults(stack.lab)

    stack.up()

    for name in NODES:
        assert f"{name} is not in the cluster's network" in stack.log
    assert stack.consistent_nodes() == NODES
    # The state never records it, but there is still no diff.
    assert stack.up().changes == {}
    assert _after_a_refresh(stack).changes == {}
    assert all(node["privateAddress"] for node in stack.outputs()["nodes"])


def test_a_preview_names_lost_protections_and_manual_changes(stack: Stack) -> None:
    firewall = stack.cloud.firewalls.get_by_name("hands-worker")
    assert firewall is not None
    settings = stack.project / f"Pulumi.{stack.name}.yaml"
    saved = settings.read_text()
    rules = firewall.rules
    for action in firewall.set_rules([*rules, FirewallRule("in", "tcp", ["0.0.0.0/0"], "8883")]):
        action.wait_until_finished()
    stack.set_all({"firewall.workerPorts[0]": 8080, "deleteVolumes": True})
    try:
        preview = stack.ok("preview").text
    finally:
        settings.write_text(saved)
        for action in firewall.set_rules(rules):
            action.wait_until_finished()

    assert "this update removes the rule for tcp 8883 from 0.0.0.0/0" in preview
    assert "oxide:firewall.workerPorts: 8080 will be open" in preview
    assert "oxide:deleteVolumes: true lets `pulumi destroy`" in preview
    assert "is a new cluster" not in preview


def test_a_cluster_without_a_problem_is_healthy(stack: Stack) -> None:
    assert HEALTHY in stack.assert_healthy()


def test_a_deleted_daemon_set_is_found_and_restored(stack: Stack) -> None:
    drift = "plan", "--refresh", "--detailed-exitcode"
    stack.kubectl("-n", "kube-system", "delete", "daemonset", "cilium")
    state = stack.lab.state_of(stack.project, stack.name).read_bytes()
    (finding,) = (
        finding for finding in _findings(stack) if finding["subject"] == "DaemonSet cilium"
    )
    plan = stack.oxide(*drift)

    assert plan.returncode == 2, plan.stdout + plan.stderr
    assert "DaemonSet cilium" in plan.stdout
    assert stack.lab.state_of(stack.project, stack.name).read_bytes() == state
    stack.ok(*finding["next_step"].split("`")[1].split()[1:], "--yes", "--skip-preview")
    assert HEALTHY in stack.assert_healthy()
    assert (plan := stack.oxide(*drift)).returncode == 0, plan.stdout + plan.stderr


def test_a_stack_of_an_older_release_restores_an_object_with_helm(stack: Stack) -> None:
    stack.kubectl("-n", "kube-system", "delete", "configmap", "cilium-config")
    missing = Component(kind="ConfigMap", name="cilium-config", release="cilium")
    command = _restoring(missing, can_restore=False).split("`")[1]
    access = f'eval "$(bin/oxide access --stack {stack.name})"'
    process = run_shell(stack.lab, stack.project, f"{access}\n{command}")

    assert process.returncode == 0, process.stdout
    assert HEALTHY in stack.assert_healthy()


@only_in_soak
def test_a_local_volume_keeps_its_node_until_the_pvc_is_deleted(stack: Stack) -> None:
    size = {"storage": "1Gi"}
    modes = ["ReadWriteOnce"]
    on_worker = {"key": "kubernetes.io/hostname", "operator": "In", "values": [WORKER]}
    volume = {
        "capacity": size,
        "accessModes": modes,
        "persistentVolumeReclaimPolicy": "Retain",
        "local": {"path": "/var/mnt/data"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_worker]}]}},
    }
    claim = {"storageClassName": "", "accessModes": modes, "resources": {"requests": size}}
    named = {"apiVersion": "v1", "metadata": {"name": "local"}}
    stack.apply(
        {**named, "kind": "PersistentVolume", "spec": volume},
        {**named, "kind": "PersistentVolumeClaim", "spec": claim},
    )
    stack.kubectl("wait", "pv/local", "--for=jsonpath={.status.phase}=Bound")
    replaced = stack.run(*UP, "--replace", stack.server_urn(WORKER))
    assert f"{WORKER} keeps its server: the data of PVC default/local" in replaced.text
    stack.set("workers", 0)
    refused = stack.run(*UP)

    assert refused.code != 0
    assert "The data of PVC default/local would be erased" in refused.text
    drain, delete = dict.fromkeys(re.findall(r"`kubectl ([^`]+)`", refused.text))
    stack.kubectl(*drain.split())
    assert "would be erased" in stack.run("preview").text
    stack.kubectl(*delete.split())
    stack.kubectl("wait", "pv/local", "--for=jsonpath={.status.phase}=Released")
    assert f"{WORKER} will be removed" in stack.ok("preview").text

    stack.set("workers", 1)
    stack.kubectl("uncordon", WORKER)
    stack.up()
    assert stack.consistent_nodes() == NODES


@only_in_soak
def test_a_manually_rotated_ca_blocks_updates_until_it_is_reverted(stack: Stack) -> None:
    # The result of `talosctl rotate-ca`, which needs resources that emulated nodes lack.
    new = yaml.safe_load(stack.talosctl("gen", "secrets", "--output-file=-"))["certs"]["k8s"]
    for node in stack.outputs()["nodes"]:
        ca = {**new, "key": ""} if node["name"] == WORKER else new
        patch = json.dumps({"cluster": {"ca": ca}})
        stack.talosctl("-n", node["privateAddress"], "patch", "machineconfig", "--patch", patch)
    stack.set("talos.patches.all[0]", "machine: {sysctls: {vm.swappiness: '1'}}")
    events = last_order(stack.lab)
    refused = stack.run("up", "--yes")
    stack.unset("talos.patches")

    assert refused.code != 0
    assert "hands-cp-1 has different secrets than the stack's state: cluster.ca" in refused.text
    assert of_stack(stack, "apply", after=events) == []
    findings = [
        finding for finding in _findings(stack) if finding["problem"].endswith("state: cluster.ca")
    ]
    assert [finding["subject"] for finding in findings] == NODES
    commands = [finding["next_step"].split("`")[3] for finding in findings]
    assert commands[0].partition(" --stack")[0].rstrip(")") in refused.text

    access = f'eval "$(bin/oxide access --stack {stack.name})"'
    process = run_shell(stack.lab, stack.project, "\n".join([access, *commands]))
    assert process.returncode == 0, process.stdout
    eventually("the cluster is healthy", lambda: stack.diagnose().returncode == 0)
    assert stack.up().changes == {}


def test_a_server_that_a_user_deleted_is_named_and_recreated(stack: Stack) -> None:
    _server(stack, WORKER).delete().wait_until_finished()
    assert _problems(stack)[WORKER] == "has no server at Hetzner any more"

    stack.ok("up", "--refresh", "--yes", "--skip-preview")

    assert len(stack.consistent_nodes()) == 2
    assert HEALTHY in stack.assert_healthy()


def test_diagnose_reports_a_blocking_pdb_and_a_cordoned_node(stack: Stack) -> None:
    run_application(stack, replicas=1, budget=1)
    stack.kubectl("cordon", WORKER)

    problems = _problems(stack)

    assert problems.keys() == {f"PDB default/{APPLICATION}", WORKER}
    assert "no node with these pods can be drained" in problems[f"PDB default/{APPLICATION}"]
    assert "cordoned" in problems[WORKER]


def test_the_advised_command_restores_a_deleted_node_object(stack: Stack) -> None:
    stack.kubectl("uncordon", WORKER)
    stack.kubectl("delete", "node", WORKER)
    (finding,) = (finding for finding in _findings(stack) if finding["subject"] == WORKER)
    assert "has no Node object in Kubernetes" in finding["problem"]

    command = finding["next_step"].split("`")[1]
    process = run_shell(stack.lab, stack.project, f'eval "$(bin/oxide access)"\n{command}')
    assert process.returncode == 0, process.stderr

    eventually("it is back", lambda: stack.ready_nodes() == NODES)
    assert WORKER not in _problems(stack)


@only_in_soak
def test_an_update_registers_a_deleted_node_whose_pods_a_webhook_keeps(stack):
    stack.kubectl("rollout", "status", f"deployment/{APPLICATION}", "--timeout=120s")
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
    webhook = {
        "name": "policy.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "default", "name": "absent"}},
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "default"}},
        "rules": [{**rule, "operations": ["DELETE"]}],
    }
    kind = "ValidatingWebhookConfiguration"
    header = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind}
    stack.apply({**header, "metadata": {"name": "policy"}, "webhooks": [webhook]})
    on_worker = f"--field-selector=spec.nodeName={WORKER}"
    before = set(stack.kubectl("get", "pods", on_worker, "-o=name").split())
    stack.kubectl("delete", "node", WORKER)

    text = stack.ok(*UP, "--refresh").text

    assert stack.ready_nodes() == NODES
    assert f"refuses to delete pod default/{APPLICATION}-" in text
    stack.kubectl("delete", kind, "policy")
    (command,) = set(re.findall(r"run `(kubectl [^`]+)`", text))
    process = run_shell(stack.lab, stack.project, f'eval "$(bin/oxide access)"\n{command}')
    assert process.returncode == 0, process.stderr
    eventually(
        "the pods are replaced",
        lambda: before.isdisjoint(stack.kubectl("get", "pods", "-o=name").split()),
    )


@only_in_soak
def test_a_pdb_keeps_a_no_execute_taint_off_its_node(stack: Stack) -> None:
    stack.kubectl("rollout", "status", f"deployment/{APPLICATION}", "--timeout=120s")
    taints = {"registerWithTaints": [{"key": "db", "effect": "NoExecute"}]}
    patch = json.dumps({"machine": {"kubelet": {"extraConfig": taints}}})
    stack.set_all({"talos.patches.workers[0]": patch, "rollout.drainTimeout": 10})
    plan = run_shell(stack.lab, stack.project, f"bin/oxide plan --stack {stack.name}").stdout
    run = stack.run(*UP)
    stack.unset("talos.patches")
    stack.unset("rollout.drainTimeout")

    assert "Nodes: 1 drained\n" in plan
    assert f"The drain of {WORKER} will wait" in plan
    assert run.code != 0
    assert f"The disruption budget {APPLICATION}" in run.text
    assert not stack.nodes()[WORKER]["spec"].get("taints")
    assert "1/1" in stack.kubectl("get", f"deployment/{APPLICATION}")
    stack.up()


def test_diagnose_reports_a_powered_off_server_with_the_fix(stack: Stack) -> None:
    _server(stack, WORKER).power_off().wait_until_finished()
    diagnosis = stack.diagnose().stdout

    step = "start it: `hcloud server poweron hands-worker-1`"
    assert f"hands-worker-1: its server is off\n  -> {step}" in diagnosis

    before = last_order(stack.lab)
    _server(stack, WORKER).power_on().wait_until_finished()
    eventually("it is back", lambda: of_stack(stack, "boot-end", after=before))


@pytest.mark.usefixtures("untouched")
@only_in_soak
def test_servers_that_a_user_took_out_of_the_state_are_adopted(stack: Stack) -> None:
    for node in ("worker-1", "cp-1"):
        urn = stack.server_urn(f"{stack.name}-{node}")
        stack.ok("state", "delete", "--yes", "--target-dependents", urn)

    output = _recover(stack)

    for node in ("worker-1", "cp-1"):
        assert f"cluster-{node} exists as" in output


@pytest.mark.usefixtures("untouched")
def test_recover_imports_the_resources_that_a_refresh_dropped(stack: Stack) -> None:
    """As after a refresh with another project's token."""
    gone = {"kind": "error", "method": "GET", "path": r"/\d+$", "status": 404, "code": "not_found"}
    plan_fault(stack.lab, {**gone, "count": 0})
    stack.ok("refresh", "--yes", "--skip-preview")
    clear_faults(stack.lab)
    assert not [
        resource for resource in stack.resources() if resource["type"].startswith("hcloud:")
    ]
    assert "oxide recover" in str(_findings(stack))
    refused = stack.run("up", "--yes")
    assert refused.code != 0
    assert "exist at Hetzner but are missing from the stack's state: hands-cp-1" in refused.text
    assert "`bin/oxide recover`" in refused.text

    output = _recover(stack)

    for name in (
        "network",
        "network-worker",
        "api",
        "cp-1-ipv4",
        "cp-1",
        "worker-1",
        "cp-1-target",
    ):
        assert f"cluster-{name} exists as" in output
    # The recovery reads secrets in plain text and writes the state.
    assert stack.lab.token not in stack.state()


def test_manual_additions_at_hetzner_survive_a_refresh_and_update(stack: Stack) -> None:
    cloud = stack.cloud
    server = _server(stack, WORKER)
    network = cloud.networks.create("a-second-one", "192.168.0.0/24")
    network.add_subnet(NetworkSubnet("192.168.0.0/24", "cloud", "eu-central")).wait_until_finished()
    firewall = cloud.firewalls.create("one-more").firewall
    server.update(labels={**server.labels, "team": "web"})
    for action in (
        server.enable_backup(),
        server.change_protection(delete=True, rebuild=True),
        server.attach_to_network(network),
        *firewall.apply_to_resources([FirewallResource("server", server)]),
    ):
        action.wait_until_finished()
    (own,) = cloud.networks.get_all(label_selector="cluster=hands")
    own.update(expose_routes_to_vswitch=True)
    before = _worker_settings(stack)

    assert _after_a_refresh(stack).changes == {}

    assert cloud.networks.get_by_id(own.id).expose_routes_to_vswitch
    assert _worker_settings(stack) == before
    assert before["backups"]
    assert before["protection"] == {"delete": True, "rebuild": True}
    assert len(before["networks"]) == len(before["firewalls"]) == 2
    assert before["labels"]["team"] == "web"


def _worker_settings(stack: Stack) -> dict[str, Any]:
    server = _server(stack, WORKER)
    return {
        "backups": server.backup_window,
        "protection": server.protection,
        "networks": sorted(link.network.id for link in server.private_net),
        "firewalls": sorted(attachment.firewall.id for attachment in server.public_net.firewalls),
        # Only the provider knows the uid, and only new servers get it.
        "labels": {key: value for key, value in server.labels.items() if key != "cluster-uid"},
    }


@only_in_soak
def test_an_update_restores_a_servers_removed_firewall_and_labels(stack: Stack) -> None:
    before = _worker_settings(stack)
    server = _server(stack, WORKER)
    own = stack.cloud.firewalls.get_by_name("hands-worker")
    assert own is not None
    for action in own.remove_from_resources([FirewallResource("server", server)]):
        action.wait_until_finished()
    server.update(labels={"team": "web"})

    run = _after_a_refresh(stack)

    assert "restores missing settings of its server: its firewall, its labels" in run.text
    assert _worker_settings(stack) == before
    assert stack.up().changes == {}
    assert stack.consistent_nodes() == NODES


@only_in_soak
def test_another_architecture_is_rejected_in_the_preview_and_reverted(stack: Stack) -> None:
    before = last_order(stack.lab)
    for key, fix in (
        ("workerServerType", "increase rollout.workersGeneration by one"),
        ("controlPlaneServerType", "recreate all of them from an etcd snapshot"),
    ):
        stack.set(key, "cax21")
        for command in (("preview",), UP):
            run = stack.run(*command)
            assert run.code != 0
            assert fix in run.text
        stack.unset(key)
    # Only the check for broken nodes depends on the setting.
    assert stack.planned() == {("update", "oxide:index:Roster"): 1}
    stack.up()
    assert of_stack(stack, "cordon", after=before) == []


@pytest.mark.usefixtures("untouched")
@only_in_soak
def test_another_projects_token_changes_nothing(stack: Stack) -> None:
    before = _servers(stack.state())
    stack.ok("config", "set", "--secret", "hcloud:token", stack.lab.other_token)
    for command in (("up", "--yes"), REFRESHED):
        run = stack.run(*command)
        assert run.code != 0, command
        assert TRACEBACK not in run.text
        assert _servers(stack.state()) == before
    state = stack.state()
    run = stack.recover()
    diagnosis = str(_findings(stack))
    stack.ok("config", "set", "--secret", "hcloud:token", stack.lab.token)

    assert run.code == 1
    assert "Set the correct token" in run.text
    assert "belongs to a project that has none of this cluster's objects" in diagnosis
    assert stack.state() == state


def test_recover_imports_a_server_whose_create_response_was_lost(stack: Stack) -> None:
    servers = server_ids(stack)
    fault = {"kind": "lost_response", "method": "POST", "path": "/servers$", "count": 1}
    plan_fault(stack.lab, fault)
    stack.set("workers", "2")
    assert stack.run(*UP).code != 0
    after_failure = server_ids(stack)
    assert after_failure.keys() - servers.keys() == {"hands-worker-2"}

    assert "cluster-worker-2 exists as" in _recover(stack)

    assert server_ids(stack) == after_failure
    assert len(stack.consistent_nodes()) == 3
    assert stack.up().changes == {}


def test_a_destroy_reports_every_obstacle_before_it_deletes_anything(
    stack: Stack, tmp_path: Path
) -> None:
    copy_program(tmp_path)
    (tmp_path / "__main__.py").write_text(_POOL)
    pool = Stack(stack.lab, tmp_path, "batch")
    pool.create({})
    pool.up()
    network = stack.cloud.networks.get_by_name("hands")
    assert network is not None
    worker = _server(stack, WORKER)
    assert worker.protection == {"delete": True, "rebuild": True}
    # By default, Hetzner puts it into the last subnet.
    image = Image(name="ubuntu-24.04")
    bastion = new_server(stack.cloud, "bastion", image=image, labels={}, networks=[network])
    front = stack.cloud.load_balancers.create(
        "front", LoadBalancerType("lb11"), location=Location("nbg1"), network=network
    )
    front.action.wait_until_finished()
    address = stack.cloud.primary_ips.get_by_name("hands-cp-1-ipv4")
    balancer = stack.cloud.load_balancers.get_by_name("hands-api")
    assert address is not None
    assert balancer is not None
    for resource in (network, address, balancer):
        resource.change_protection(delete=True).wait_until_finished()
    before = [resource["urn"] for resource in stack.resources()]
    run = stack.run("destroy", "--yes", "--skip-preview")

    assert run.code != 0
    for kind, name in (
        ("network", "hands"),
        ("load-balancer", "hands-api"),
        ("primary-ip", "hands-cp-1-ipv4"),
    ):
        assert f"hcloud {kind} disable-protection {name} delete" in run.text
    assert f"`hcloud load-balancer detach-from-network front --network {network.id}`" in run.text
    assert "`hcloud server delete hands-batch-1`" in run.text
    assert f"`hcloud server detach-from-network bastion --network {network.id}`" in run.text
    assert f"hcloud server disable-protection {WORKER} delete rebuild" in run.text
    assert TRACEBACK not in run.text
    assert [resource["urn"] for resource in stack.resources()] == before
    assert stack.ready_nodes() == sorted([*NODES, "hands-batch-1", "hands-worker-2"])

    pool.destroy()
    front.load_balancer.detach_from_network(network).wait_until_finished()
    for resource in (network, address, balancer):
        resource.change_protection(delete=False).wait_until_finished()
    bastion.detach_from_network(network).wait_until_finished()
    worker.change_protection(delete=False, rebuild=False).wait_until_finished()
    assert TRACEBACK not in stack.destroy().text
    assert (stack.cloud_objects(), stack.resources()) == ({}, [])
    bastion.delete()
    front.load_balancer.delete()


def _servers(state: str) -> list[str]:
    resources = json.loads(state)["deployment"]["resources"]
    return sorted(resource["id"] for resource in resources if resource["type"] == SERVER)
