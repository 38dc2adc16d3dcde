"""
Every `--target` and `--exclude` that Oxide prints, documents or generates, while the settings have
other changes. The tests build on each other.
"""

import re
import shlex
from collections.abc import Callable

import pytest
from pulumi.runtime.rpc import UNKNOWN

from oxide_components.commands.recovery import recover
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.common.facts.firewall_rules import OPEN_FIREWALL, OPEN_FIREWALL_WITH_CHARTS
from oxide_components.common.facts.naming import KUBERNETES_OBJECTS
from tests.lab.helpers.packages import git
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.support import ROOT
from tests.support.soak import SOAK

OWN_RESOURCES = """
import pulumi_hcloud as hcloud
import pulumi_kubernetes as kubernetes

kubernetes.Provider("inside", kubeconfig=cluster.kubeconfig, cluster_identifier="aim")
kubernetes.core.v1.Namespace("NAME", metadata={"name": "shop"}, opts=cluster.kubernetes_options)
kubernetes.storage.v1.StorageClass("own", provisioner="example.com/own", opts=cluster.kubernetes_options)
hcloud.PrimaryIp(
    "ingress", name="ingress", type="ipv4", location="nbg1", auto_delete=False,
    opts=pulumi.ResourceOptions(protect=True),
)
"""

PENDING = {
    "adminCidrs[1]": "203.0.113.7/32",
    "controlPlanes": 3,
    "workers": 0,
    "workerPools[0].name": "arm",
    "workerPools[0].count": 1,
    "workerPools[0].serverType": "cax21",
    "api.loadBalancer": "public",
    "api.allowPublic": True,
    "addons.cloudController.chart": "./lab/charts/hcloud-cloud-controller-manager",
    "credentials.generation": 2,
    "talos.patches.all[0]": "machine: {sysctls: {vm.swappiness: '1'}}",
}

UPDATES = [
    OPEN_FIREWALL,
    "pulumi up --refresh --target '**Firewall**'",
    OPEN_FIREWALL_WITH_CHARTS,
    "pulumi up --target '**::NAME'",
    "pulumi up --target '**::*-cloud-cleanup'",
    "pulumi up --refresh --target '**:StorageClass::*'",
]
WHOLE_CLUSTER = "pulumi up --refresh --target '**oxide:index:**'"
"""It runs before any change is pending, because it would apply all of them."""
REFRESHES = [
    "pulumi refresh --target '**hcloud:index/**'",
    "pulumi refresh --target '**oxide:index:**$hcloud:index/server:Server::*'",
    f"pulumi refresh --exclude '{KUBERNETES_OBJECTS}'",
]
DESTROYS = ["pulumi destroy --exclude '**PrimaryIp::ingress'", "pulumi destroy --exclude-protected"]


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("aim", controlPlanes=1, workers=1)
    with (stack.project / "__main__.py").open("a") as program:
        program.write(OWN_RESOURCES)
    stack.up()
    _run(stack, f"{WHOLE_CLUSTER} --expect-no-changes")
    stack.set_all(PENDING)
    return stack


def _run(stack: Stack, command: str) -> str:
    text = stack.ok(*shlex.split(command)[1:], "--yes").text
    assert TRACEBACK not in text
    return text


def test_every_targeted_command_that_oxide_suggests_is_tested() -> None:
    pattern = r"pulumi [a-z]+ [^`]*--(target|exclude)(-protected| '[^'{]*')"
    paths = ("docs", "examples", "template", "oxide_components")
    text = git(ROOT, "grep", "-hE", pattern, "--", *paths)
    flags = set(re.findall(r"--(?:target|exclude)(?:-protected| '[^'{]*')", text))

    tried = " ".join([*UPDATES, WHOLE_CLUSTER, *REFRESHES, *DESTROYS])
    assert flags
    assert [flag for flag in flags if flag not in tried] == []


@pytest.mark.parametrize("command", UPDATES)
def test_an_update_changes_only_its_target_and_keeps_the_outputs(
    stack: Stack, command: str
) -> None:
    objects = stack.cloud_objects()

    text = _run(stack, command)

    rules = stack.cloud.firewalls.get_by_name("aim-worker").rules
    assert any("203.0.113.7/32" in rule.source_ips for rule in rules)
    assert stack.cloud_objects() == objects
    assert "aim: 1 control plane and " in text
    assert UNKNOWN not in str(stack.outputs())


def test_the_commands_of_the_nightly_job_still_see_the_cluster(stack: Stack) -> None:
    stack.assert_healthy()
    assert stack.consistent_nodes() == ["aim-cp-1", "aim-worker-1"]


@pytest.mark.parametrize("command", REFRESHES)
def test_a_refresh_keeps_every_resource(stack: Stack, command: str) -> None:
    before = {resource["urn"] for resource in stack.resources()}

    _run(stack, f"{command} --skip-preview")

    assert {resource["urn"] for resource in stack.resources()} == before


def test_the_preview_of_recover_finds_the_new_objects(
    stack: Stack, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(stack.project)
    for name, value in stack.env.items():
        monkeypatch.setenv(name, value)

    unmade, _ = recover._unmade(PulumiCli(stack.name))

    assert {"aim-cp-2-ipv4", "aim-api"} <= {resource.inputs.get("name") for resource in unmade}


@pytest.mark.parametrize("command", DESTROYS if SOAK else DESTROYS[:1])
def test_a_destroy_keeps_the_excluded_resource(stack: Stack, command: str) -> None:
    if not stack.cloud_objects():
        stack.unset("workerPools")
        stack.set_all({"controlPlanes": 1, "api.loadBalancer": "none"})
        stack.up()
        stack.set_all(PENDING)

    _run(stack, command)

    assert stack.cloud_objects() == {}
    assert stack.cloud.primary_ips.get_by_name("ingress")
