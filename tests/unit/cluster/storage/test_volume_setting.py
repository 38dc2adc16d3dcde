"""A destroy deletes no volume that the stack's settings keep, although the state says so."""

import json

import pytest
from hcloud.locations import Location

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.teardown.obstacles import DestroyGuardProps
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.engine.properties import load
from oxide_components.engine.run import Run
from oxide_components.errors import OxideError
from oxide_components.plugin import check_destroy
from oxide_components.provider.teardown.destroy_guard import DestroyGuardLifeCycle
from tests.support.fakes.pulumi.engine_command import set_engine_command
from tests.support.hetzner_steps import client, new_network, wait_for_actions

UPDATE = "`pulumi up --target '**::cluster-CloudCleanup'`"
ENABLE = "`pulumi config set deleteVolumes true`"


class Stack:
    """A cluster with one volume, whose last update had `deleteVolumes`."""

    def __init__(self, root, directory, monkeypatch):
        cloud = client(root)
        network_id = str(new_network(cloud, "10.0.0.0/24").id)
        labels = {"cluster": "prod", "network": network_id}
        creation = cloud.volumes.create(10, "pvc-1", labels=labels, location=Location("nbg1"))
        wait_for_actions(creation.action)
        self.volume = creation.volume
        self.run = Run(account=Account(token=TOKEN, endpoint=f"{root}/v1"))
        self.resources = [{"urn": "oxide", "type": "pulumi:providers:oxide"}]
        inputs = {"cluster_name": "prod", "network_id": network_id, "subnets": []}
        self.cleanup = self.add("CloudCleanup", {**inputs, "delete_volumes": True})
        self.guard = self.add("DestroyGuard", {**inputs, "pools": [], "stack": "prod"})
        self.directory = directory
        self._monkeypatch = monkeypatch
        (directory / "Pulumi.yaml").write_text("name: shop")
        (directory / "Pulumi.prod.yaml").write_text("config: {workers: 1}")

    def add(self, kind, inputs):
        urn = f"urn:pulumi:prod::shop::oxide:index:{kind}::cluster-{kind}"
        resource = {"urn": urn, "type": f"oxide:index:{kind}", "inputs": inputs}
        resource |= {"provider": "oxide::1", "dependencies": [self.resources[-1]["urn"]]}
        self.resources.append(resource)
        return resource

    def start(self, command, value, *, is_secret=False):
        """`value` is that of the setting. Without a secret's value, Pulumi cannot decrypt it."""
        entry = {"secret": is_secret} if is_secret else {"value": value}
        settings = {"other:deleteVolumes": {"value": "true"}}
        settings |= {"shop:deleteVolumes": entry} if value or is_secret else {}
        script = f"""#!/bin/sh
            echo "$*" >>requests
            case "$*" in
            "stack export"*) echo '{json.dumps({"deployment": {"resources": self.resources}})}';;
            "config get"*) [ "{value or ""}" ] && echo '{json.dumps({"value": value})}';;
            *) echo '{json.dumps(settings)}';;
            esac"""
        executable = self.directory / "pulumi"
        executable.write_text(script)
        executable.chmod(0o755)
        set_engine_command(self._monkeypatch, [str(executable), *command.split()])

    def early_refusal(self, value, command="destroy", **options):
        self.start(command, value, **options)
        return _error(lambda: check_destroy("oxide", self.run))

    def guards_refusal(self, value, command="destroy"):
        self.start(command, value)
        values = {**self.guard["inputs"], "urn": self.guard["urn"], "run": self.run}
        return _error(lambda: DestroyGuardLifeCycle().delete(load(DestroyGuardProps, values)))


def _error(call):
    try:
        call()
    except OxideError as error:
        return str(error)
    return ""


@pytest.fixture
def stack(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        yield Stack(root, tmp_path, monkeypatch)


@pytest.mark.parametrize("value", ["false", "No", "flase", None])
def test_a_destroy_stops_if_the_settings_no_longer_delete_the_volumes(stack, value):
    refusal = stack.early_refusal(value)

    assert "would be deleted: pvc-1\n" in refusal
    assert f"To keep them, run {UPDATE}" in refusal
    assert f"their data, run {ENABLE}" in refusal


@pytest.mark.parametrize("value", ["true", "True", "yes", "1"])
def test_a_destroy_continues_if_the_settings_and_the_state_agree(stack, value):
    assert stack.early_refusal(value) == stack.guards_refusal(value) == ""


def test_a_secret_setting_is_compared_if_pulumi_can_decrypt_it(stack):
    assert stack.early_refusal("false", is_secret=True)
    assert stack.early_refusal("true", is_secret=True) == ""
    assert stack.early_refusal(None, is_secret=True) == ""


@pytest.mark.parametrize(
    ("form", "is_refused"),
    [
        ("cluster", False),
        ("composed", False),
        ("schema", False),
        (["deleteVolumes"], False),
        (["workers"], True),
    ],
    ids=str,
)
def test_the_settings_count_only_if_the_cluster_reads_them(stack, form, is_refused):
    stack.run.form = form

    assert bool(stack.early_refusal("false")) == is_refused


def test_a_checkout_without_the_stacks_settings_follows_the_state(stack):
    (stack.directory / "Pulumi.prod.yaml").write_text("encryptionsalt: v1:abc")

    assert stack.early_refusal(None) == ""
    assert stack.early_refusal("false")


def test_a_destroy_that_deletes_no_volume_continues(stack):
    assert stack.early_refusal("false", "destroy --target **::cluster-DestroyGuard") == ""

    stack.volume.delete()
    assert stack.early_refusal("false") == ""


def test_the_lookup_and_the_advice_use_the_stack_and_file_of_the_destroy(stack):
    refusal = stack.early_refusal("false", "destroy -s prod --config-file other.yaml")

    assert refusal.count(" --config-file other.yaml --stack prod`") == 2
    lookup = "config --json --config-file other.yaml --non-interactive --stack=prod"
    assert lookup in (stack.directory / "requests").read_text()


def test_without_a_whole_cluster_the_volumes_are_kept_by_their_protection(stack):
    """An update can remove the cluster, and a partial destroy has deleted the guard."""
    keep = "To keep them, run `hcloud volume enable-protection pvc-1 delete`"
    assert keep in stack.guards_refusal("false", "up")
    stack.resources.remove(stack.guard)
    assert keep in stack.early_refusal("false")

    wait_for_actions(stack.volume.change_protection(delete=True))
    assert stack.early_refusal("false") == ""


def test_a_secret_network_id_hides_no_volume(stack):
    stack.cleanup["inputs"]["network_id"] = {**SECRET_SIGNATURE, "ciphertext": "v1:abc"}

    assert "would be deleted: pvc-1\n" in stack.early_refusal("false")


def test_the_refusal_about_the_passphrase_names_the_way_to_delete_the_volumes(stack):
    stack.cleanup["inputs"]["delete_volumes"] = False
    stack.add("Passphrase", {})

    assert f"instead, run {ENABLE} and {UPDATE}" in stack.guards_refusal(None)
    assert f"instead, run {UPDATE}, because no update" in stack.guards_refusal("true")
    stack.run.form = "cluster"
    assert f"in your program and run {UPDATE}" in stack.guards_refusal("true")

    stack.cleanup["inputs"]["delete_volumes"] = True
    wait_for_actions(stack.volume.change_protection(delete=True))
    refusal = stack.guards_refusal("true")
    assert "instead, run `hcloud volume disable-protection pvc-1 delete`\n" in refusal
