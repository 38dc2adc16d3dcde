"""One program with two clusters in two Hetzner projects, and a colleague with an older Oxide."""

import base64
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from hcloud import Client

from lab.instance import Lab
from lab.program import copy_program
from oxide_components.plugin import VERSION
from tests.lab.helpers.examples import EXAMPLES
from tests.lab.helpers.hetzner_project import clients_by_kind, purge_project
from tests.lab.helpers.interrupted_runs import interrupt
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import SERVER, Stack
from tests.support.soak import only_in_soak

PROGRAM = (EXAMPLES / "two-clusters" / "__main__.py").read_text()
SETTINGS = {
    "controlPlanes": 1,
    "workers": 0,
    "adminCidrs": ["127.0.0.0/8"],
    "deletionProtection": False,
    "cilium": {"chart": "./lab/charts/cilium"},
    "addons": {"cloudController": {"chart": "./lab/charts/hcloud-cloud-controller-manager"}},
}


@pytest.fixture(scope="module")
def tokens(lab: Lab) -> dict[str, str]:
    return {"blue": lab.token, "green": lab.other_token}


@pytest.fixture(scope="module")
def stack(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    project = tmp_path_factory.mktemp("two-projects")
    copy_program(project)
    (project / "__main__.py").write_text(PROGRAM)
    stack = Stack(lab, project, "two-projects")
    stack.create({"settings": SETTINGS})
    _set_token(stack, lab.other_token)
    yield stack
    second = Client(token=lab.other_token, api_endpoint=lab.endpoint, poll_interval=0.1)
    eventually("the second project is empty", lambda: purge_project(second))


def _set_token(stack: Stack, token: str) -> None:
    stack.ok("config", "set", "--secret", "secondToken", token)


def _objects(stack: Stack, token: str) -> list[tuple[str, str]]:
    """Kind and cluster of each object in a project, including the images of clusters."""
    cloud = Client(token=token, api_endpoint=stack.lab.endpoint)
    resources = [
        (kind, resource)
        for kind, client in clients_by_kind(cloud).items()
        for resource in client.get_all()
    ]
    # The lab keeps the images of other test files.
    for cluster in ("blue", "green"):
        images = cloud.images.get_all(label_selector=f"cluster={cluster}")
        resources += [("image", resource) for resource in images]
    return sorted((kind, resource.labels.get("cluster", "")) for kind, resource in resources)


def _assert_separate(stack: Stack, tokens: dict[str, str]) -> None:
    for cluster, token in tokens.items():
        one_each = ("image", "network", "placement group", "primary IP", "server", "SSH key")
        expected = [(kind, cluster) for kind in (*one_each, "firewall", "firewall")]
        # Hetzner creates the IPv6 address of the server, without labels.
        expected = sorted([*expected, ("primary IP", "")])
        assert _objects(stack, token) == expected


def test_recover_finishes_each_cluster_in_its_own_project(
    stack: Stack, tokens: dict[str, str]
) -> None:
    code = interrupt(stack, lambda pid: os.kill(pid, signal.SIGKILL), SERVER, 0.3, 1000)
    assert code == -signal.SIGKILL

    run = stack.recover()

    assert run.code == 0, run.text
    _assert_separate(stack, tokens)
    assert stack.up().changes == {}


@pytest.mark.parametrize("cluster", ["blue", "green"])
def test_each_cluster_has_the_token_of_its_own_project(
    stack: Stack, tokens: dict[str, str], cluster: str
) -> None:
    file = stack.project / f"{cluster}.kubeconfig"
    file.write_text(stack.outputs()[cluster]["kubeconfig"])
    command = ["kubectl", "--kubeconfig", file, "-n", "kube-system", "get", "secret", "hcloud"]
    secret = json.loads(subprocess.check_output([*command, "-o", "json"], env=stack.env))

    assert base64.b64decode(secret["data"]["token"]).decode() == tokens[cluster]
    assert tokens[cluster] not in stack.state() + stack.log
    stack.assert_healthy("--cluster", cluster)


def test_a_pool_without_the_provider_of_its_cluster_is_rejected(stack: Stack) -> None:
    program = stack.project / "__main__.py"
    pool = 'oxide.WorkerPool("batch", {{"join": green.join, "count": 1}}, {})'
    program.write_text(PROGRAM + pool.format("None"))
    refused = stack.run("preview")
    program.write_text(PROGRAM + pool.format("pulumi.ResourceOptions(providers=[second])"))
    planned = stack.planned()
    program.write_text(PROGRAM)

    assert refused.code != 0
    assert "is not in the Hetzner project of this pool's API token" in refused.text
    assert planned["create", SERVER] == 1


@only_in_soak
def test_the_advice_for_a_provider_with_a_wrong_token_works(
    stack: Stack, tokens: dict[str, str]
) -> None:
    _set_token(stack, tokens["blue"])
    stack.ok("up", "--yes", "--skip-preview", "--target", "**::second")
    refused = stack.recover()
    assert refused.code == 1
    assert "the token of the provider second" in refused.text

    _set_token(stack, tokens["green"])
    (command,) = re.findall(r"`pulumi (up --target .*?)`", refused.text)
    stack.set("settings", {**SETTINGS, "controlPlanes": 3, "workers": 1})
    stack.ok(*shlex.split(command), "--yes")
    stack.set("settings", SETTINGS)
    run = stack.recover()

    assert run.code == 0, run.text
    _assert_separate(stack, tokens)


def test_an_older_oxide_is_rejected_unless_the_downgrade_is_deliberate(
    stack: Stack, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = stack.project / "oxide_components"
    scripts = stack.project / "bin"
    for folder in (package, scripts):
        source = folder.resolve()
        folder.unlink()
        shutil.copytree(source, folder)
    plugin = package / "engine" / "oxide_version.py"
    text = plugin.read_text()
    plugin.write_text(text.replace(f'"{VERSION}"', '"99.0.0"'))
    stack.up()
    plugin.write_text(text)

    for command in (["preview"], ["destroy", "--yes", "--skip-preview"]):
        run = stack.run(*command)
        assert run.code != 0
        assert f"Oxide 99.0.0 has updated this stack, but Oxide {VERSION} is installed" in run.text
        assert "`pulumi install`" in run.text
        assert "deleted" not in run.changes

    with monkeypatch.context() as patch:
        patch.setenv("OXIDE_ALLOW_DOWNGRADE", "1")
        stack.up()
    assert stack.up().changes == {}


def test_a_destroy_leaves_both_projects_empty(stack: Stack, tokens: dict[str, str]) -> None:
    stack.destroy()

    for token in tokens.values():
        eventually("the project is empty", lambda token=token: not _objects(stack, token))


THROUGH_PLUGIN = """
import pulumi
import pulumi_hcloud as hcloud

second = hcloud.Provider("second", token=pulumi.Config().require_secret("secondToken"))
settings = {"adminCidrs": ["127.0.0.0/8"], "network": {"id": NETWORK}, "cilium": {"chart": "./lab/charts/cilium"}}
opts = pulumi.ResourceOptions(providers=[second])
pulumi.ComponentResource("oxide:index:Cluster", "green", settings, opts, remote=True)
"""
"""A program that calls the plugin as the SDKs for other languages do."""


def test_a_cluster_in_another_language_is_checked_against_the_project_of_its_provider(
    lab: Lab, tmp_path: Path
) -> None:
    second = Client(token=lab.other_token, api_endpoint=lab.endpoint)
    network = second.networks.create("shared", "10.0.0.0/21")
    copy_program(tmp_path)
    (tmp_path / "__main__.py").write_text(THROUGH_PLUGIN.replace("NETWORK", str(network.id)))
    stack = Stack(lab, tmp_path, "through-plugin")
    stack.create({"settings": SETTINGS})
    _set_token(stack, lab.other_token)

    assert stack.planned()["create", SERVER] == 5
    network.delete()


def test_an_unknown_token_in_a_preview_does_not_fall_back_to_the_stack_token(
    lab: Lab, tmp_path: Path
) -> None:
    """The first project lacks this network, so a check with the stack's token would fail."""
    copy_program(tmp_path)
    unknown = 'hcloud.PlacementGroup("source", type="spread").id'
    program = PROGRAM.replace('config.require_secret("secondToken")', unknown)
    program = program.replace('"green", **settings', '"green", **settings, network={"id": 7}')
    (tmp_path / "__main__.py").write_text(program)
    stack = Stack(lab, tmp_path, "unknown-token")
    stack.create({"settings": SETTINGS})

    assert stack.planned()["create", SERVER] == 2
