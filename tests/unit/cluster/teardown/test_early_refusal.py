"""A destroy is refused before its first step if the program has its own resources."""

import json
from dataclasses import replace

import pytest
from hcloud.load_balancer_types import LoadBalancerType
from hcloud.locations import Location
from hcloud.networks import NetworkSubnet

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.state.stack_objects import read_stack_state
from oxide_components.cluster.teardown.obstacles import DestroyGuardProps, with_state_advice
from oxide_components.common.facts.hetzner_limits import SERVICE_LABEL
from oxide_components.common.facts.naming import NODE_GROUP_LABEL
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError
from oxide_components.plugin import check_destroy
from tests.support.fakes.pulumi.engine_command import set_engine_command
from tests.support.hetzner_steps import client, new_network, new_server, wait_for_actions

GUARD = "oxide:index:DestroyGuard::guard"
ENCRYPTED = {**SECRET_SIGNATURE, "ciphertext": "v1:abc"}


class Stack:
    """A cluster with one server, and a Namespace."""

    def __init__(self, root, directory, monkeypatch):
        self.cloud = client(root)
        self.network = new_network(self.cloud, "10.0.0.0/24")
        self.server = new_server(
            self.cloud, "lab-cp-1", networks=[self.network], labels={"cluster": "lab"}
        )
        self.run = Run(account=Account(token=TOKEN, endpoint=f"{root}/v1"))
        self.resources = []
        self.add("cluster", "oxide:index:Cluster", provider="", custom=False)
        self.add("oxide", "pulumi:providers:oxide", provider="")
        self.add("network", api.NETWORK, id=str(self.network.id), outputs={"name": "lab"})
        inputs = {
            "cluster_name": "lab",
            "network_id": str(self.network.id),
            "subnets": ["10.0.0.0/24"],
            "pools": ["cp"],
            "stack": "shop.prod",
            "history": ENCRYPTED,
        }
        self.guard = self.add(GUARD, "oxide:index:DestroyGuard", inputs=inputs, parent="cluster")
        self.guard.update(provider="oxide::1", dependencies=["network"])
        self.add("inside", "pulumi:providers:kubernetes", provider="")
        self.namespace = self.add("shop", "kubernetes:core/v1:Namespace", dependencies=[GUARD])
        self._executable = directory / "pulumi"
        self._monkeypatch = monkeypatch

    def add(self, urn, type_token, **fields):
        resource = {"urn": urn, "type": type_token, "provider": "hcloud::1", **fields}
        self.resources.append(resource)
        return resource

    def protect_cluster(self):
        self.run.is_protected = True
        self.guard["protect"] = True

    def refusal(self, command="destroy"):
        state = json.dumps({"deployment": {"resources": self.resources}})
        self._executable.write_text(f"#!/bin/sh\necho '{state}'\n")
        self._executable.chmod(0o755)
        set_engine_command(self._monkeypatch, [str(self._executable), *command.split()])
        try:
            check_destroy("oxide", self.run)
        except OxideError as error:
            return str(error)
        return ""


@pytest.fixture
def stack(tmp_path, monkeypatch):
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        yield Stack(root, tmp_path, monkeypatch)


def test_deletion_protection_refuses_only_a_destroy_of_the_cluster(stack):
    stack.protect_cluster()
    stack.add("address", api.PRIMARY_IP)
    stack.add("child", api.PRIMARY_IP, dependencies=["cluster"])

    for options in ("", "--exclude address", "--target cluster --target-dependents"):
        assert "has deletion protection" in stack.refusal(f"destroy {options}")
    for options in ("--target shop", "--exclude-protected", "--ignore-protect", "--exclude child"):
        assert stack.refusal(f"destroy {options}") == ""
    assert stack.refusal("up") == ""


def test_a_cluster_that_was_unprotected_in_the_state_is_destroyed(stack):
    stack.run.is_protected = True

    assert stack.refusal() == ""
    assert "has deletion protection" in stack.refusal("destroy --run-program")


def test_the_program_can_unprotect_the_cluster_during_the_destroy(stack):
    stack.guard["protect"] = True

    assert stack.refusal("destroy --run-program") == ""


def test_a_variable_can_make_the_destroy_run_the_program(stack, monkeypatch):
    stack.run.is_protected = True
    monkeypatch.setenv("PULUMI_RUN_PROGRAM", "true")

    assert "has deletion protection" in stack.refusal()


def test_a_protected_resource_of_the_program_refuses_the_destroy(stack):
    stack.add("my data", "hcloud:index/volume:Volume", protect=True)

    assert "`pulumi state unprotect 'my data'`" in stack.refusal("destroy --run-program -yf")
    assert "remove their `protect` option" in stack.refusal("destroy --run-program -yf")
    assert "`pulumi destroy --exclude-protected`" in stack.refusal()
    assert stack.refusal("destroy --exclude-protected") == ""


def test_excluding_a_protected_application_is_not_advised(stack):
    """It would keep the cluster, and delete all other applications."""
    stack.namespace["protect"] = True

    assert "`pulumi state unprotect shop`" in stack.refusal()
    assert "--exclude-protected" not in stack.refusal()


def test_an_obstacle_refuses_the_destroy_before_anything_is_dropped(stack):
    wait_for_actions(stack.server.change_protection(delete=True, rebuild=True))

    assert "protected against deletion" in stack.refusal()
    assert stack.refusal("destroy --refresh").endswith("run the same command again")


def _late_refusal(stack):
    props = DestroyGuardProps(
        cluster_name="lab", network_id="1", subnets=(), pools=(), stack="", urn=GUARD, run=stack.run
    )
    return with_state_advice("refused", read_stack_state(GUARD), props)


@pytest.mark.parametrize("has_objects", [False, True])
def test_the_guard_names_the_way_back_only_if_objects_may_have_been_dropped(stack, has_objects):
    if not has_objects:
        stack.resources.remove(stack.namespace)
    assert stack.refusal() == ""

    assert ("#adopting-existing-objects" in _late_refusal(stack)) == has_objects


def test_the_way_back_is_named_if_the_state_is_unreadable(stack):
    stack.resources.clear()
    assert stack.refusal() == ""

    assert "#adopting-existing-objects" in _late_refusal(stack)


def test_a_server_that_the_destroy_deletes_is_no_obstacle(stack):
    bastion = new_server(stack.cloud, "bastion", networks=[stack.network], labels={})
    assert "bastion" in stack.refusal()

    stack.add("bastion", api.SERVER, id=str(bastion.id))
    assert stack.refusal("destroy --exclude-protected") == ""


def test_a_missing_object_is_no_obstacle_before_a_refresh(stack, tmp_path, monkeypatch):
    firewall = {"urn": "firewall", "type": api.FIREWALL, "provider": "hcloud::1", "id": "404"}
    stack.resources.insert(0, firewall)
    stack.guard["dependencies"].append("firewall")

    assert "no longer has the firewall" in stack.refusal()
    assert stack.refusal("destroy --refresh") == ""

    monkeypatch.chdir(tmp_path)
    (tmp_path / "Pulumi.yaml").write_text("name: shop\noptions: {refresh: always}\n")
    assert stack.refusal() == ""
    assert "no longer has the firewall" in stack.refusal("destroy --refresh=false")


@pytest.mark.parametrize(
    ("text", "refreshes"),
    [
        ("backend: !!python/object:pulumi.ProjectBackend {url: file://.}", False),
        ("options: !!python/object:pulumi.ProjectOptions {refresh: always}", True),
        ("options: {refresh: !mode always}\nplugins: !list [a]", True),
        ("---\n[only the first document is read", False),
    ],
)
def test_a_project_file_that_pulumi_accepts_stops_no_destroy(
    stack, tmp_path, monkeypatch, text, refreshes
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "Pulumi.yaml").write_text(f"name: shop\n{text}\n")
    assert stack.refusal() == ""

    stack.resources.remove(stack.namespace)
    wait_for_actions(stack.server.delete())
    stack.network.delete()
    assert ("different project" in stack.refusal()) == refreshes


def test_a_project_without_the_cluster_refuses_the_destroy_before_its_refresh(stack):
    wait_for_actions(stack.server.delete())
    stack.network.delete()

    assert "may belong to a different project" in stack.refusal("destroy --refresh")

    stack.guard["outputs"] = {"is_gone": True}
    assert stack.refusal("destroy --refresh=false") == ""


def test_a_protection_that_the_program_may_remove_is_left_to_the_preview(stack):
    stack.add("data", "hcloud:index/volume:Volume", protect=True)
    assert stack.refusal("destroy --run-program") == ""

    stack.protect_cluster()
    command = "destroy --run-program --refresh"
    assert stack.refusal(command) == ""
    assert "has deletion protection" in stack.refusal(f"{command} --skip-preview")


def test_the_objects_of_a_second_clusters_controllers_go_with_that_cluster(stack):
    stack.guard["inputs"]["own_network"] = True
    wait_for_actions(stack.network.add_subnet(NetworkSubnet("10.0.2.0/24", "cloud", "eu-central")))
    labels = {"cluster": "green", NODE_GROUP_LABEL: "green-batch"}
    new_server(stack.cloud, "green-batch-a", networks=[stack.network], labels=labels)
    creation = stack.cloud.load_balancers.create(
        "front",
        LoadBalancerType(name="lb11"),
        location=Location("nbg1"),
        labels={SERVICE_LABEL: "1"},
    )
    wait_for_actions(creation.action)
    wait_for_actions(creation.load_balancer.attach_to_network(stack.network, ip="10.0.2.9"))
    inputs = {**stack.guard["inputs"], "cluster_name": "green", "subnets": ["10.0.2.0/24"]}
    stack.add("green", "oxide:index:CloudCleanup", inputs=inputs)

    assert stack.refusal() == ""
    for name in ("front", "green-batch-a"):
        assert f"{name} does not belong" in stack.refusal("destroy --exclude green")

    new_server(stack.cloud, "joined", networks=[stack.network], labels={"cluster": "green"})
    assert "joined does not belong" in stack.refusal()


def test_a_revoked_token_names_the_option_that_uses_the_new_one(stack):
    stack.run.account = replace(stack.run.account, token="x" * 64)

    assert "add --run-program --refresh=false" in stack.refusal()


def test_a_cluster_alone_is_left_to_its_guard(stack):
    stack.protect_cluster()
    stack.resources.remove(stack.namespace)

    assert stack.refusal() == ""
    assert stack.refusal("destroy --refresh --run-program --skip-preview") == ""


def test_a_cluster_alone_is_not_refreshed_in_a_project_that_lacks_it(stack):
    stack.resources.remove(stack.namespace)
    wait_for_actions(stack.server.delete())
    assert stack.refusal("destroy --refresh") == ""

    stack.network.delete()
    assert "may belong to a different project" in stack.refusal("destroy --refresh")

    stack.guard["outputs"] = {"is_gone": True}
    assert stack.refusal("destroy --refresh") == ""


def test_another_clusters_guard_is_left_to_its_provider(stack):
    stack.protect_cluster()
    stack.guard["provider"] = "oxide-2::1"

    assert stack.refusal() == ""


def test_a_secret_network_id_is_left_to_the_guard(stack):
    stack.guard["inputs"]["network_id"] = ENCRYPTED

    assert stack.refusal() == ""
