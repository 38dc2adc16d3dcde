"""A destroy deletes a program's Kubernetes objects only in the cluster that they were made in."""

import json
import re
import shlex
from dataclasses import replace

import pytest

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.hetzner.api import SERVER
from oxide_components.cluster.teardown import own_providers
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError
from oxide_components.plugin import check_destroy
from tests.support.fakes.pulumi.engine_command import set_engine_command
from tests.support.hetzner_steps import client, new_server, wait_for_actions

ENCRYPTED = {**SECRET_SIGNATURE, "ciphertext": "v1:abc"}
ADDRESS = "192.0.2.1"
DIRECT = f"https://{ADDRESS}:6443"
ENDPOINT = "https://api.example.test:6443"
OLD = {"api.example.test", "api.prod.internal", ADDRESS}
RESTORED = {"api.example.test", "api.prod2.internal", "192.0.2.2"}
FORGET = ["pulumi", "state", "delete", "own", "--target-dependents"]


class Stack:
    """A running cluster without its guard, as after a partial destroy, and an own provider."""

    def __init__(self, root, directory, monkeypatch):
        self.server = new_server(client(root), "prod-cp-1")
        self.run = Run(account=Account(token=TOKEN, endpoint=f"{root}/v1"))
        self.certificates = {ENDPOINT: OLD, DIRECT: OLD}
        self.resources = []
        self.add("oxide", "pulumi:providers:oxide")
        self.plane = self.add("plane", "oxide:index:ControlPlane", outputs={"endpoint": ENDPOINT})
        in_plane = {"parent": "plane", "provider": "oxide::1"}
        outputs = {"ipv4Address": ADDRESS}
        self.add("server", SERVER, id=str(self.server.id), parent="plane", outputs=outputs)
        self.add("gate", "oxide:index:ApiGate", inputs={"cluster_name": "prod"}, **in_plane)
        inputs = {"kubeconfig": ENCRYPTED, "clusterIdentifier": "prod"}
        self.provider = self.add("own", "pulumi:providers:kubernetes", inputs=inputs)
        self.claim = self.add("data", "kubernetes:core/v1:PersistentVolumeClaim", provider="own::1")
        self._executable = directory / "pulumi"
        self._monkeypatch = monkeypatch
        monkeypatch.setattr(own_providers, "public_address", lambda _: ADDRESS)
        monkeypatch.setattr(
            own_providers, "certificate_names", lambda url: self.certificates.get(url, set())
        )

    def add(self, urn, type_token, **fields):
        self.resources.append({"urn": urn, "type": type_token, "custom": True, **fields})
        return self.resources[-1]

    def refusal(self, command="destroy --skip-preview"):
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


def _commands(refusal):
    return [shlex.split(command) for command in re.findall("`(pulumi .*?)`", refusal)]


@pytest.mark.parametrize(
    "answering",
    [(ENDPOINT, DIRECT), (DIRECT,), (ENDPOINT,)],
    ids=["both", "no DNS record", "only the load balancer"],
)
def test_a_running_cluster_is_destroyed(stack, answering):
    stack.certificates = dict.fromkeys(answering, OLD)

    assert stack.refusal() == ""


@pytest.mark.parametrize(
    "certificates",
    [
        {},
        {ENDPOINT: RESTORED},
        {ENDPOINT: RESTORED, DIRECT: OLD},
        {ENDPOINT: {"api.prod.internal", "192.0.2.2"}},
        {DIRECT: {"api.prod2.internal", ADDRESS}},
    ],
    ids=["dead", "rescue system", "both run", "same name", "same private address"],
)
def test_a_destroy_stops_unless_the_address_leads_to_its_own_cluster(stack, certificates):
    stack.certificates = certificates

    for options in ("", "--target data", "--exclude gate", "--refresh", "--run-program"):
        assert _commands(stack.refusal(f"destroy {options}")) == [FORGET]
    assert stack.refusal("up") == ""


def test_a_namesake_at_the_address_of_a_server_that_is_off_or_gone_does_not_count(stack):
    wait_for_actions(stack.server.power_off())
    assert stack.refusal()

    wait_for_actions(stack.server.delete())
    assert stack.refusal()


def test_a_running_cluster_with_a_secret_endpoint_is_destroyed(stack):
    stack.plane["outputs"]["endpoint"] = ENCRYPTED

    assert stack.refusal() == ""


def test_a_revoked_token_does_not_stop_the_destroy_of_an_application(stack):
    stack.run.account = replace(stack.run.account, token="x" * 64)

    assert stack.refusal("destroy --target data") == ""


@pytest.mark.parametrize(
    "fields",
    [
        {"deletedWith": "gate"},
        {"retainOnDelete": True},
        {"external": True},
        {"urn": "oxide:index:Cluster$kubernetes:core/v1:Secret::token"},
    ],
    ids=str,
)
def test_a_dead_cluster_is_destroyed_if_the_provider_deletes_nothing_of_the_program(stack, fields):
    stack.certificates = {}
    stack.claim.update(fields)

    assert stack.refusal() == ""


def test_delete_unreachable_passes_only_while_nothing_answers(stack):
    stack.provider["inputs"]["deleteUnreachable"] = "true"
    stack.certificates = {}
    assert stack.refusal() == ""

    stack.certificates = {ENDPOINT: RESTORED}
    assert _commands(stack.refusal()) == [FORGET]


@pytest.mark.parametrize("source", ["gate", "plane"])
def test_a_provider_without_an_identifier_is_known_by_the_source_of_its_kubeconfig(stack, source):
    stack.certificates = {}
    del stack.provider["inputs"]["clusterIdentifier"]
    stack.provider["propertyDependencies"] = {"kubeconfig": [source]}

    assert _commands(stack.refusal()) == [FORGET]


@pytest.mark.parametrize(
    "inputs",
    [
        {"kubeconfig": ENCRYPTED},
        {"kubeconfig": ENCRYPTED, "clusterIdentifier": "staging"},
        {"kubeconfig": '{"clusters": []}'},
        {"context": "admin@staging"},
        {"renderYamlToDirectory": "rendered"},
    ],
    ids=["secret", "identifier", "text", "context", "rendered"],
)
def test_the_provider_of_another_cluster_stops_nothing(stack, inputs):
    stack.certificates = {ENDPOINT: RESTORED}
    stack.provider.update(inputs=inputs, dependencies=["gate"])

    assert stack.refusal() == ""


@pytest.mark.parametrize("inputs", [{}, {"kubeconfig": "~/.kube/config"}], ids=["shell", "path"])
def test_a_provider_that_reads_a_file_stops_only_the_destroy_of_a_dead_cluster(stack, inputs):
    stack.provider["inputs"] = inputs
    assert stack.refusal() == ""
    stack.certificates = {}

    destroy, forget = _commands(stack.refusal())

    assert forget == FORGET
    assert stack.refusal(shlex.join(destroy[1:])) == ""


def test_the_refusal_names_what_else_the_command_forgets(stack):
    stack.certificates = {}
    record = "hcloud:index/zoneRrset:ZoneRrset"
    stack.add("www", record, id="7", dependencies=["data"], protect=True)
    stack.add("mail", record, id="8")

    refusal = stack.refusal("destroy --ignore-protect --stack prod")

    assert f"yourself: www ({record}, ID 7)\n" in refusal
    assert _commands(refusal) == [[*FORGET, "--force", "--stack", "prod"]]
