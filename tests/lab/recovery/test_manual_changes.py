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
from tests.lab.helpers.availability import NAME, run_application
from tests.lab.helpers.killed_engines import server_ids
from tests.lab.helpers.node_events import last_order, of_stack
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import HEALTHY, SERVER, TRACEBACK, Run, Stack, typed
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
def hands(new_stack: Callable[..., Stack]) -> Stack:
    """An undeployed stack."""
    return new_stack("hands", controlPlanes="1", workers="1", api__loadBalancer="private")


@pytest.fixture
def untouched(hands: Stack) -> Iterator[None]:
    """Assert that the cluster is unchanged after the test, and that `up` has nothing to do."""
    objects = hands.cloud_objects()
    servers = server_ids(hands)
    events = last_order(hands.lab)
    yield
    assert hands.up().changes == {}
    assert (hands.cloud_objects(), server_ids(hands)) == (objects, servers)
    assert len(hands.agreed()) == len(servers)
    assert of_stack(hands, "reboot-begin", "power-off", "cordon", after=events) == []


def _after_a_refresh(stack: Stack) -> Run:
    """
    `pulumi up --refresh` as two commands, so that the refresh's changes are not counted as updates.
    """
    stack.ok("refresh", "--yes", "--skip-preview")
    return stack.up()


def _server(stack: Stack, name: str) -> BoundServer:
    found = stack.cloud.servers.get_by_name(name)
    assert found is not None
    return found


def _recover(stack: Stack) -> str:
    run = stack.recover()
    assert run.code == 0, run.text
    return run.text


def _reported(stack: Stack) -> list[dict[str, str]]:
    done = stack.diagnose("--json")
    assert done.returncode == 1, done.stderr
    found: list[dict[str, str]] = json.loads(done.stdout)
    return [one for one in found if one["severity"] != "warning"]


def _findings(stack: Stack) -> dict[str, str]:
    """Problem by subject."""
    return {one["subject"]: one["problem"] for one in _reported(stack)}


def test_servers_whose_attachment_failed_are_attached_by_the_next_up(hands: Stack) -> None:
    refusal = {"kind": "error", "status": 422, "code": "ip_not_available", "count": 0}
    plan_fault(
        hands.lab, {"method": "POST", "path": r"/servers/\d+/actions/attach_to_network$", **refusal}
    )
    # The worker's server is ordered only after the control plane's, so it fails in a second run.
    for _ in NODES:
        assert "ip_not_available" in hands.run(*UP, "--continue-on-error").text
    assert not any(_server(hands, name).private_net for name in NODES)
    clear_faults(hands.lab)

    hands.up()

    for name in NODES:
        assert f"{name} is not in the cluster's network" in hands.log
    assert hands.agreed() == NODES
    # The state never records it, but there is still no diff.
    assert hands.up().changes == {}
    assert _after_a_refresh(hands).changes == {}
    assert all(node["privateAddress"] for node in hands.outputs()["nodes"])


def test_a_preview_names_lost_protections_and_manual_changes(hands: Stack) -> None:
    firewall = hands.cloud.firewalls.get_by_name("hands-worker")
    assert firewall is not None
    settings = hands.project / f"Pulumi.{hands.name}.yaml"
    saved = settings.read_text()
    rules = firewall.rules
    for action in firewall.set_rules([*rules, FirewallRule("in", "tcp", ["0.0.0.0/0"], "8883")]):
        action.wait_until_finished()
    hands.set_all({"firewall.workerPorts[0]": 8080, "deleteVolumes": True})
    try:
        preview = hands.ok("preview").text
    finally:
        settings.write_text(saved)
        for action in firewall.set_rules(rules):
            action.wait_until_finished()

    assert "this update removes the rule for tcp 8883 from 0.0.0.0/0" in preview
    assert "oxide:firewall.workerPorts: 8080 will be open" in preview
    assert "oxide:deleteVolumes: true lets `pulumi destroy`" in preview
    assert "is a new cluster" not in preview


def test_a_cluster_without_a_problem_is_healthy(hands: Stack) -> None:
    assert HEALTHY in hands.assert_healthy()


def test_a_deleted_daemon_set_is_found_and_restored(hands: Stack) -> None:
    drift = "plan", "--refresh", "--detailed-exitcode"
    hands.kubectl("-n", "kube-system", "delete", "daemonset", "cilium")
    state = hands.lab.state_of(hands.project, hands.name).read_bytes()
    (found,) = (one for one in _reported(hands) if one["subject"] == "DaemonSet cilium")
    plan = hands.oxide(*drift)

    assert plan.returncode == 2, plan.stdout + plan.stderr
    assert "DaemonSet cilium" in plan.stdout
    assert hands.lab.state_of(hands.project, hands.name).read_bytes() == state
    hands.ok(*found["next_step"].split("`")[1].split()[1:], "--yes", "--skip-preview")
    assert HEALTHY in hands.assert_healthy()
    assert (plan := hands.oxide(*drift)).returncode == 0, plan.stdout + plan.stderr


def test_a_stack_of_an_older_release_restores_an_object_with_helm(hands: Stack) -> None:
    hands.kubectl("-n", "kube-system", "delete", "configmap", "cilium-config")
    missing = Component(kind="ConfigMap", name="cilium-config", release="cilium")
    command = _restoring(missing, can_restore=False).split("`")[1]
    access = f'eval "$(bin/oxide access --stack {hands.name})"'
    done = typed(hands.lab, hands.project, f"{access}\n{command}")

    assert done.returncode == 0, done.stdout
    assert HEALTHY in hands.assert_healthy()


def test_a_local_volume_keeps_its_node_until_the_pvc_is_deleted(hands: Stack) -> None:
    size = {"storage": "1Gi"}
    modes = ["ReadWriteOnce"]
    here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [WORKER]}
    volume = {
        "capacity": size,
        "accessModes": modes,
        "persistentVolumeReclaimPolicy": "Retain",
        "local": {"path": "/var/mnt/data"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
    }
    claim = {"storageClassName": "", "accessModes": modes, "resources": {"requests": size}}
    named = {"apiVersion": "v1", "metadata": {"name": "local"}}
    hands.apply(
        {**named, "kind": "PersistentVolume", "spec": volume},
        {**named, "kind": "PersistentVolumeClaim", "spec": claim},
    )
    hands.kubectl("wait", "pv/local", "--for=jsonpath={.status.phase}=Bound")
    hands.set("workers", 0)
    refused = hands.run(*UP)

    assert refused.code != 0
    assert "The data of PVC default/local would be erased" in refused.text
    drain, delete = dict.fromkeys(re.findall(r"`kubectl ([^`]+)`", refused.text))
    hands.kubectl(*drain.split())
    assert "would be erased" in hands.run("preview").text
    hands.kubectl(*delete.split())
    hands.kubectl("wait", "pv/local", "--for=jsonpath={.status.phase}=Released")
    assert f"{WORKER} will be removed" in hands.ok("preview").text

    hands.set("workers", 1)
    hands.kubectl("uncordon", WORKER)
    hands.up()
    assert hands.agreed() == NODES


def test_a_rotated_ca_is_not_reverted_until_the_user_does_it(hands: Stack) -> None:
    # The result of `talosctl rotate-ca`, which needs resources that emulated nodes lack.
    new = yaml.safe_load(hands.talosctl("gen", "secrets", "--output-file=-"))["certs"]["k8s"]
    for node in hands.outputs()["nodes"]:
        ca = {**new, "key": ""} if node["name"] == WORKER else new
        patch = json.dumps({"cluster": {"ca": ca}})
        hands.talosctl("-n", node["privateAddress"], "patch", "machineconfig", "--patch", patch)
    hands.set("talos.patches.all[0]", "machine: {sysctls: {vm.swappiness: '1'}}")
    events = last_order(hands.lab)
    refused = hands.run("up", "--yes")
    hands.unset("talos.patches")

    assert refused.code != 0
    assert "hands-cp-1 has different secrets than the stack's state: cluster.ca" in refused.text
    assert of_stack(hands, "apply", after=events) == []
    found = [one for one in _reported(hands) if one["problem"].endswith("state: cluster.ca")]
    assert [one["subject"] for one in found] == NODES
    commands = [one["next_step"].split("`")[3] for one in found]
    assert commands[0].partition(" --stack")[0].rstrip(")") in refused.text

    access = f'eval "$(bin/oxide access --stack {hands.name})"'
    done = typed(hands.lab, hands.project, "\n".join([access, *commands]))
    assert done.returncode == 0, done.stdout
    eventually("the cluster is healthy", lambda: hands.diagnose().returncode == 0)
    assert hands.up().changes == {}


def test_a_server_that_a_user_deleted_is_named_and_recreated(hands: Stack) -> None:
    _server(hands, WORKER).delete().wait_until_finished()
    assert _findings(hands)[WORKER] == "has no server at Hetzner any more"

    hands.ok("up", "--refresh", "--yes", "--skip-preview")

    assert len(hands.agreed()) == 2
    assert HEALTHY in hands.assert_healthy()


def test_a_budget_that_blocks_drains_and_a_cordoned_node_are_named(hands: Stack) -> None:
    run_application(hands, replicas=1, budget=1)
    hands.kubectl("cordon", WORKER)

    found = _findings(hands)

    assert found.keys() == {f"PDB default/{NAME}", WORKER}
    assert "no node with these pods can be drained" in found[f"PDB default/{NAME}"]
    assert "cordoned" in found[WORKER]


def test_a_node_that_a_user_deleted_comes_back_with_the_next_step(hands: Stack) -> None:
    hands.kubectl("uncordon", WORKER)
    hands.kubectl("delete", "node", WORKER)
    (found,) = (one for one in _reported(hands) if one["subject"] == WORKER)
    assert "has no Node object in Kubernetes" in found["problem"]

    tool, *command = found["next_step"].split("`")[1].split()
    assert tool == "talosctl"
    hands.talosctl(*command)

    eventually("it is back", lambda: hands.ready_nodes() == NODES)
    assert WORKER not in _findings(hands)


def test_a_pdb_keeps_a_no_execute_taint_off_its_node(hands: Stack) -> None:
    hands.kubectl("rollout", "status", f"deployment/{NAME}", "--timeout=120s")
    taints = {"registerWithTaints": [{"key": "db", "effect": "NoExecute"}]}
    patch = json.dumps({"machine": {"kubelet": {"extraConfig": taints}}})
    hands.set_all({"talos.patches.workers[0]": patch, "rollout.drainTimeout": 10})
    plan = typed(hands.lab, hands.project, f"bin/oxide plan --stack {hands.name}").stdout
    run = hands.run(*UP)
    hands.unset("talos.patches")
    hands.unset("rollout.drainTimeout")

    assert "Nodes: 1 drained\n" in plan
    assert f"The drain of {WORKER} will wait" in plan
    assert run.code != 0
    assert f"The disruption budget {NAME}" in run.text
    assert not hands.nodes()[WORKER]["spec"].get("taints")
    assert "1/1" in hands.kubectl("get", f"deployment/{NAME}")
    hands.up()


def test_a_dead_server_is_named_with_the_next_step(hands: Stack) -> None:
    _server(hands, WORKER).power_off().wait_until_finished()
    said = hands.diagnose().stdout

    step = "start it: `hcloud server poweron hands-worker-1`"
    assert f"hands-worker-1: its server is off\n  -> {step}" in said

    before = last_order(hands.lab)
    _server(hands, WORKER).power_on().wait_until_finished()
    eventually("it is back", lambda: of_stack(hands, "boot-end", after=before))


@pytest.mark.usefixtures("untouched")
@only_in_soak
def test_servers_that_a_user_took_out_of_the_state_are_adopted(hands: Stack) -> None:
    for node in ("worker-1", "cp-1"):
        urn = hands.server_urn(f"{hands.name}-{node}")
        hands.ok("state", "delete", "--yes", "--target-dependents", urn)

    said = _recover(hands)

    for node in ("worker-1", "cp-1"):
        assert f"cluster-{node} exists as" in said


@pytest.mark.usefixtures("untouched")
def test_all_that_a_refresh_did_not_see_is_adopted(hands: Stack) -> None:
    """As after a refresh with another project's token."""
    gone = {"kind": "error", "method": "GET", "path": r"/\d+$", "status": 404, "code": "not_found"}
    plan_fault(hands.lab, {**gone, "count": 0})
    hands.ok("refresh", "--yes", "--skip-preview")
    clear_faults(hands.lab)
    assert not [one for one in hands.resources() if one["type"].startswith("hcloud:")]
    assert "oxide recover" in str(_reported(hands))
    refused = hands.run("up", "--yes")
    assert refused.code != 0
    assert "exist at Hetzner but are missing from the stack's state: hands-cp-1" in refused.text
    assert "`bin/oxide recover`" in refused.text

    said = _recover(hands)

    for name in (
        "network",
        "network-worker",
        "api",
        "cp-1-ipv4",
        "cp-1",
        "worker-1",
        "cp-1-target",
    ):
        assert f"cluster-{name} exists as" in said
    # The recovery reads secrets in plain text and writes the state.
    assert hands.lab.token not in hands.state()


def test_what_people_set_at_hetzner_survives_a_refresh(hands: Stack) -> None:
    cloud = hands.cloud
    server = _server(hands, WORKER)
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
    before = _shown(hands)

    assert _after_a_refresh(hands).changes == {}

    assert cloud.networks.get_by_id(own.id).expose_routes_to_vswitch
    assert _shown(hands) == before
    assert before["backups"]
    assert before["protection"] == {"delete": True, "rebuild": True}
    assert len(before["networks"]) == len(before["firewalls"]) == 2
    assert before["labels"]["team"] == "web"


def _shown(stack: Stack) -> dict[str, Any]:
    server = _server(stack, WORKER)
    return {
        "backups": server.backup_window,
        "protection": server.protection,
        "networks": sorted(link.network.id for link in server.private_net),
        "firewalls": sorted(one.firewall.id for one in server.public_net.firewalls),
        # Only the provider knows the uid, and only new servers get it.
        "labels": {key: value for key, value in server.labels.items() if key != "cluster-uid"},
    }


def test_what_people_take_away_of_oxides_own_comes_back(hands: Stack) -> None:
    before = _shown(hands)
    server = _server(hands, WORKER)
    own = hands.cloud.firewalls.get_by_name("hands-worker")
    assert own is not None
    for action in own.remove_from_resources([FirewallResource("server", server)]):
        action.wait_until_finished()
    server.update(labels={"team": "web"})

    run = _after_a_refresh(hands)

    assert "restores missing settings of its server: its firewall, its labels" in run.text
    assert _shown(hands) == before
    assert hands.up().changes == {}
    assert hands.agreed() == NODES


@only_in_soak
def test_another_architecture_is_rejected_in_the_preview_and_reverted(hands: Stack) -> None:
    before = last_order(hands.lab)
    for key, fix in (
        ("workerServerType", "increase rollout.workersGeneration by one"),
        ("controlPlaneServerType", "recreate all of them from an etcd snapshot"),
    ):
        hands.set(key, "cax21")
        for command in (("preview",), UP):
            run = hands.run(*command)
            assert run.code != 0
            assert fix in run.text
        hands.unset(key)
    # Only the check for broken nodes depends on the setting.
    assert hands.planned() == {("update", "oxide:index:Roster"): 1}
    hands.up()
    assert of_stack(hands, "cordon", after=before) == []


@pytest.mark.usefixtures("untouched")
def test_another_projects_token_changes_nothing(hands: Stack) -> None:
    before = _servers(hands.state())
    hands.ok("config", "set", "--secret", "hcloud:token", hands.lab.other_token)
    for command in (("up", "--yes"), REFRESHED):
        run = hands.run(*command)
        assert run.code != 0, command
        assert TRACEBACK not in run.text
        assert _servers(hands.state()) == before
    state = hands.state()
    run = hands.recover()
    said = str(_reported(hands))
    hands.ok("config", "set", "--secret", "hcloud:token", hands.lab.token)

    assert run.code == 1
    assert "Set the correct token" in run.text
    assert "belongs to a project that has none of this cluster's objects" in said
    assert hands.state() == state


def test_a_server_whose_creation_was_never_answered_joins(hands: Stack) -> None:
    servers = server_ids(hands)
    fault = {"kind": "lost_response", "method": "POST", "path": "/servers$", "count": 1}
    plan_fault(hands.lab, fault)
    hands.set("workers", "2")
    assert hands.run(*UP).code != 0
    made = server_ids(hands)
    assert made.keys() - servers.keys() == {"hands-worker-2"}

    assert "cluster-worker-2 exists as" in _recover(hands)

    assert server_ids(hands) == made
    assert len(hands.agreed()) == 3
    assert hands.up().changes == {}


def test_all_that_stands_in_the_way_of_a_destroy_is_named_before_anything_is_gone(
    hands: Stack, tmp_path: Path
) -> None:
    copy_program(tmp_path)
    (tmp_path / "__main__.py").write_text(_POOL)
    pool = Stack(hands.lab, tmp_path, "batch")
    pool.create({})
    pool.up()
    network = hands.cloud.networks.get_by_name("hands")
    assert network is not None
    worker = _server(hands, WORKER)
    assert worker.protection == {"delete": True, "rebuild": True}
    # By default, Hetzner puts it into the last subnet.
    image = Image(name="ubuntu-24.04")
    bastion = new_server(hands.cloud, "bastion", image=image, labels={}, networks=[network])
    front = hands.cloud.load_balancers.create(
        "front", LoadBalancerType("lb11"), location=Location("nbg1"), network=network
    )
    front.action.wait_until_finished()
    address = hands.cloud.primary_ips.get_by_name("hands-cp-1-ipv4")
    balancer = hands.cloud.load_balancers.get_by_name("hands-api")
    assert address is not None
    assert balancer is not None
    for thing in (network, address, balancer):
        thing.change_protection(delete=True).wait_until_finished()
    before = [resource["urn"] for resource in hands.resources()]
    run = hands.run("destroy", "--yes", "--skip-preview")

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
    assert [resource["urn"] for resource in hands.resources()] == before
    assert hands.ready_nodes() == sorted([*NODES, "hands-batch-1", "hands-worker-2"])

    pool.destroy()
    front.load_balancer.detach_from_network(network).wait_until_finished()
    for thing in (network, address, balancer):
        thing.change_protection(delete=False).wait_until_finished()
    bastion.detach_from_network(network).wait_until_finished()
    worker.change_protection(delete=False, rebuild=False).wait_until_finished()
    assert TRACEBACK not in hands.destroy().text
    assert (hands.cloud_objects(), hands.resources()) == ({}, [])
    bastion.delete()
    front.load_balancer.delete()


def _servers(state: str) -> list[str]:
    resources = json.loads(state)["deployment"]["resources"]
    return sorted(one["id"] for one in resources if one["type"] == SERVER)
