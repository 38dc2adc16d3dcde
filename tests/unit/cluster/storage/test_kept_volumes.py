"""The passphrase of encrypted volumes stays in the state until the user has saved it."""

import json
import re
import shlex
from dataclasses import replace
from pathlib import Path

import pytest
from hcloud.locations import Location

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.cluster.teardown.obstacles import DestroyGuardProps
from oxide_components.commands.__main__ import main
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.engine.properties import load
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError
from oxide_components.plugin import check_destroy
from oxide_components.provider.addons import random_secrets
from oxide_components.provider.addons.random_secrets import PassphraseLifeCycle, PassphraseProps
from oxide_components.provider.bootstrap.api_gate import ApiGateLifeCycle
from oxide_components.provider.teardown.destroy_guard import DestroyGuardLifeCycle
from tests.support.certificates import kubeconfig
from tests.support.fakes.pulumi.dict_life_cycle import with_placeholders
from tests.support.fakes.pulumi.engine_command import set_engine_command
from tests.support.hetzner_steps import client, new_network, new_server

PASSPHRASE = "planted-passphrase"
SECRET_REFERENCE = {"name": "hcloud-csi-encryption", "namespace": "kube-system"}


class Stack:
    """The state that Oxide 0.14.0 leaves, in which `Passphrase` knows nothing of its cluster."""

    def __init__(self, root, directory, monkeypatch):
        self.cloud = client(root)
        self.run = Run(account=Account(token=TOKEN, endpoint=f"{root}/v1"))
        self.network_id = str(new_network(self.cloud, "10.0.0.0/24").id)
        self.resources = [{"urn": "oxide", "type": "pulumi:providers:oxide"}]
        self._executable = directory / "pulumi"
        self._monkeypatch = monkeypatch
        self.cleanup, self.passphrase, self.guard = self.add_cluster("lab", PASSPHRASE)

    def add_cluster(self, name, passphrase):
        inputs = {"cluster_name": name, "network_id": self.network_id, "subnets": []}
        value = {**SECRET_SIGNATURE, "plaintext": json.dumps(passphrase)}
        self.resources.append({"urn": name, "type": "oxide:index:Cluster", "custom": False})
        return (
            self._add(name, "CloudCleanup", {**inputs, "delete_volumes": False}),
            self._add(name, "Passphrase", {}, outputs={"value": value}),
            self._add(name, "DestroyGuard", {**inputs, "pools": [], "stack": "prod"}),
        )

    def _add(self, cluster, kind, inputs, **fields):
        resource = {"urn": f"{cluster}-{kind}", "type": f"oxide:index:{kind}", "inputs": inputs}
        resource |= {"parent": cluster, "provider": "oxide::1", **fields}
        resource["dependencies"] = [self.resources[-1]["urn"]]
        self.resources.append(resource)
        return resource

    def add_volume(self, name="pvc-1", **labels):
        labels = {"cluster": "lab", "network": self.network_id, **labels}
        created = self.cloud.volumes.create(10, name, labels=labels, location=Location("nbg1"))
        created.action.wait_until_finished()
        return created.volume

    def start(self, command):
        state = json.dumps({"deployment": {"resources": self.resources}})
        script = f"case \"$*\" in *export*) echo '{state}';; *) echo {{}};; esac"
        self._executable.write_text(f"#!/bin/sh\n{script}\n")
        self._executable.chmod(0o755)
        set_engine_command(self._monkeypatch, [str(self._executable), *command.split()])

    def refusals(self, command="destroy"):
        """Return the errors of the guard and of the passphrase."""
        self.start(command)
        guard = load(DestroyGuardProps, self.guard["inputs"])
        passphrase = PassphraseProps(**self.passphrase["inputs"])
        return [
            self.refusal(DestroyGuardLifeCycle(), replace(guard, urn=self.guard["urn"])),
            self.refusal(PassphraseLifeCycle(), replace(passphrase, urn=self.passphrase["urn"])),
        ]

    def refusal(self, life_cycle, props):
        try:
            life_cycle.delete(replace(props, run=self.run))
        except OxideError as error:
            return str(error)
        return ""


@pytest.fixture
def stack(tmp_path, monkeypatch):
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        monkeypatch.setenv("HOME", str(tmp_path))
        monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
        monkeypatch.setenv("HCLOUD_TOKEN", TOKEN)
        monkeypatch.setenv("HCLOUD_ENDPOINT", f"{root}/v1")
        yield Stack(root, tmp_path, monkeypatch)


def _advice(refusal):
    return shlex.split(re.search("`oxide (.*?)`", refusal)[1])


def _saved_files():
    return sorted(Path.home().glob(".oxide/volume-passphrases/*"))


def test_a_destroy_continues_once_the_advised_command_has_saved_the_passphrase(stack, capsys):
    volume = stack.add_volume()
    bystander = stack.add_volume("pvc-2", network="1")
    of_guard, of_passphrase = stack.refusals()
    assert "may need it: pvc-1. Save it with `oxide secrets --volumes`" in of_guard
    assert "Nothing was deleted" in of_guard
    assert _advice(of_passphrase) == _advice(of_guard)

    assert main(_advice(of_guard)) == 0

    (file,) = _saved_files()
    printed = capsys.readouterr()
    assert (file.read_text(), printed.out) == (PASSPHRASE, f"{PASSPHRASE}\n")
    assert file.stat().st_mode & 0o777 == 0o600
    assert str(file) in printed.err
    assert stack.refusals() == ["", ""]
    assert stack.cloud.volumes.get_by_id(volume.id).labels.items() > volume.labels.items()
    assert stack.cloud.volumes.get_by_id(bystander.id).labels == bystander.labels


def test_a_passphrase_that_cannot_be_written_does_not_count_as_saved(stack):
    stack.add_volume()
    (Path.home() / ".oxide").touch()

    assert main(_advice(stack.refusals()[0])) == 1
    assert all(stack.refusals())


def test_a_later_cluster_of_the_same_name_keeps_the_earlier_file(stack):
    for passphrase in ("first", "second", "second"):
        stack.passphrase["outputs"]["value"]["plaintext"] = json.dumps(passphrase)
        stack.start("destroy")
        main(["secrets", "--volumes"])

    assert sorted(file.read_text() for file in _saved_files()) == ["first", "second"]


def test_the_advice_selects_the_stack_and_the_cluster(stack):
    stack.add_volume()
    stack.add_cluster("other", "another passphrase")

    advice = _advice(stack.refusals("destroy --stack prod")[0])

    assert advice == ["secrets", "--volumes", "--stack", "prod", "--cluster", "lab"]
    assert main(advice) == 0
    assert [file.read_text() for file in _saved_files()] == [PASSPHRASE]


def test_the_refusal_comes_before_the_resources_of_the_program_are_deleted(stack):
    stack.add_volume()
    namespace = {"urn": "shop", "type": "kubernetes:core/v1:Namespace", "provider": "inside::1"}
    stack.resources.append(namespace)
    stack.start("destroy --skip-preview")

    with pytest.raises(OxideError, match="oxide secrets --volumes"):
        check_destroy("oxide", stack.run)


def test_volumes_of_others_and_of_verify_stop_no_destroy(stack):
    stack.add_volume("of-a-namesake", network="1")
    stack.add_volume("of-a-neighbor", cluster="other")
    stack.add_volume("of-verify", **dict.fromkeys(("pvc-name", "pvc-namespace"), "oxide-verify"))

    assert stack.refusals() == ["", ""]


def test_a_cluster_without_a_passphrase_may_keep_its_volumes(stack, capsys):
    stack.add_volume()
    stack.resources.remove(stack.passphrase)
    stack.add_cluster("other", "another passphrase")

    assert stack.refusals()[0] == ""
    assert main(["secrets", "--volumes", "--cluster", "lab"]) == 1
    assert "has no passphrase" in capsys.readouterr().err


def test_delete_volumes_needs_no_passphrase_unless_a_volume_stays(stack):
    volume = stack.add_volume()
    # As after `pulumi up --target '**::*-cloud-cleanup'`.
    stack.cleanup["inputs"]["delete_volumes"] = True

    assert stack.refusals() == ["", ""]
    assert all(stack.refusals("destroy --target lab-Passphrase --target-dependents"))
    volume.change_protection(delete=True).wait_until_finished()
    assert all(stack.refusals())


def test_the_passphrase_stays_if_the_state_cannot_be_read(stack):
    stack.add_volume()
    stack.passphrase["inputs"] = {"cluster_name": "lab", "network_id": stack.network_id}
    stack.resources = []

    assert "oxide secrets --volumes" in stack.refusals()[1]


@pytest.mark.parametrize(
    ("source", "is_refused"),
    [(None, True), ({"nodePublishSecretRef": SECRET_REFERENCE}, True), ({}, False)],
    ids=["without a PV", "encrypted", "plain"],
)
def test_an_update_deletes_the_passphrase_only_if_no_volume_may_need_it(
    stack, monkeypatch, source, is_refused
):
    volume = stack.add_volume()
    specs = [{"hostPath": {}}]
    if source is not None:
        specs.append({"csi": {"volumeHandle": str(volume.id), **source}})
    monkeypatch.setattr(random_secrets.KubernetesApi, "__init__", lambda *_: None)
    monkeypatch.setattr(
        random_secrets.KubernetesApi, "items", lambda *_: [{"spec": spec} for spec in specs]
    )
    stack.cleanup["inputs"]["delete_volumes"] = True
    stack.run.is_update = True

    assert bool(stack.refusals("up")[1]) == is_refused


def test_an_attached_volume_with_the_labels_of_the_restored_cluster_needs_the_passphrase(stack):
    labels = {"cluster": "older", "network": "1", "pv-name": "pvc"}
    volume = stack.add_volume(**labels)
    bystander = stack.add_volume("pvc-2", **labels)
    neighbor = new_server(stack.cloud, "older-cp-1", labels={"cluster": "older"})
    bystander.attach(neighbor).wait_until_finished()
    assert stack.refusals() == ["", ""]
    volume.attach(new_server(stack.cloud, "lab-cp-1")).wait_until_finished()

    refusal, _ = stack.refusals()

    assert "may need it: pvc-1. " in refusal
    assert main(_advice(refusal)) == 0
    assert stack.refusals() == ["", ""]
    assert stack.cloud.volumes.get_by_id(bystander.id).labels == labels


def test_disabling_the_driver_stops_before_the_update_if_a_volume_has_no_pv(stack, monkeypatch):
    new_server(stack.cloud, "lab-cp-1", networks=[stack.cloud.networks.get_by_name("lab")])
    monkeypatch.setattr(random_secrets.KubernetesApi, "__init__", lambda *_, **__: None)
    monkeypatch.setattr(random_secrets.KubernetesApi, "items", lambda *_: [])
    inputs = with_placeholders(ApiGateProps, {"cluster_name": "lab", "kubeconfig": kubeconfig(300)})
    news = load(ApiGateProps, {**inputs, "run": stack.run})
    olds = replace(news, addons=["csi", "csi.encryptedStorageClass"])
    stack.start("up")
    assert ApiGateLifeCycle().check(olds, news) == []
    stack.add_volume()

    (refusal,) = ApiGateLifeCycle().check(olds, news)

    assert main(_advice(refusal)) == 0
    assert ApiGateLifeCycle().check(olds, news) == []
