"""
One `pulumi up` creates a user's own network, bastion and secret, and a cluster that uses them.

Oxide is installed from a wheel outside the checkout. The tests of each form build on each other.
Only a soak also runs them with `Cluster`.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.instance import Lab
from tests.lab.helpers import node_events
from tests.lab.helpers.examples import example_stack, virtualenv_with
from tests.lab.helpers.packages import wheel_of_checkout
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import touched
from tests.support import ROOT
from tests.support.soak import SOAK

PLANTED = "planted-token"
OWN = f"""\
import pulumi
import pulumi_hcloud as hcloud

import oxide_components as oxide

config, name = pulumi.Config(), pulumi.get_stack()
own = hcloud.Network("own", name=f"{{name}}-own", ip_range="10.0.0.0/21")
bastion = hcloud.Server(
    config.require("bastion"),
    server_type=config.get("type", "cx23"),
    image="debian-13",
    location="nbg1",
)
# The secret is unknown until its resource exists.
seed = hcloud.PlacementGroup(config.require("seed"), type="spread")
token = pulumi.Output.secret(seed.id.apply(lambda number: "{PLANTED}-" + number))
patch = {{"machine": {{config.get("key", "env"): {{"TOKEN": token}}}}}}
admins = ["127.0.0.1", bastion.ipv4_address.apply(lambda one: one + config.get("suffix", ""))]
cilium = {{"chart": "{ROOT / "lab" / "charts" / "cilium"}"}}
pulumi.export("bastion", bastion.ipv4_address)
pulumi.export("token", token)
"""
PROGRAMS = {
    "parts": """
plane = oxide.ControlPlane("cp", {
    "network": oxide.Network("network", {"network_id": own.id}),
    "firewall": oxide.Firewall("firewall", {"admin_cidrs": admins}),
    "image": oxide.Image("image", {}),
    "secrets": oxide.TalosSecrets("secrets", {}),
    "count": 1,
    "talos": {"patches": {"all": [patch]}},
    "deletion_protection": False,
})
oxide.WorkerPool("worker", {"control_plane": plane, "count": 1})
oxide.CiliumRelease("cilium", {"control_plane": plane, **cilium})
for key, value in plane.outputs.items():
    pulumi.export(key, value)
""",
    "whole": """
cluster = oxide.Cluster(name, {
    "network": {"id": own.id},
    "admin_cidrs": admins,
    "control_planes": 1,
    "workers": 1,
    "talos": {"patches": {"all": [patch]}},
    "cilium": cilium,
    "deletion_protection": False,
})
for key, value in cluster.outputs.items():
    pulumi.export(key, value)
""",
}


@pytest.fixture(scope="module")
def virtualenv(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("outputs")
    return virtualenv_with(wheel_of_checkout(folder / "wheel"), folder / "venv")


@pytest.fixture(scope="module", params=PROGRAMS if SOAK else ["parts"])
def stack(
    request: pytest.FixtureRequest,
    lab: Lab,
    virtualenv: Path,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Stack]:
    name = f"outputs-{request.param}"
    stack = example_stack(lab, "minimal", tmp_path_factory.mktemp(name), virtualenv, name)
    (stack.project / "__main__.py").write_text(OWN + PROGRAMS[request.param])
    stack.create({"bastion": "first", "seed": "first"})
    stack.ok("up", "--yes", "--diff")
    yield stack
    stack.discard()


def _nodes(stack: Stack) -> list[str]:
    return [f"{stack.name}-cp-1", f"{stack.name}-worker-1"]


def _admins(stack: Stack) -> set[str]:
    firewall = stack.cloud.firewalls.get_by_name(f"{stack.name}-worker")
    return {cidr for rule in firewall.rules if rule.port == "50000" for cidr in rule.source_ips}


def _have_token(stack: Stack) -> bool:
    token = stack.outputs()["token"]
    addresses = [node["privateAddress"] for node in stack.outputs()["nodes"]]
    configs = [
        stack.talosctl("-n", address, "get", "machineconfig", "-o", "yaml") for address in addresses
    ]
    return [token in config for config in configs] == [True, True]


def test_the_cluster_uses_the_outputs_of_other_resources(stack: Stack) -> None:
    network = stack.cloud.networks.get_by_name(f"{stack.name}-own")

    assert stack.ready_nodes() == _nodes(stack)
    assert len(network.servers) == 2
    assert _admins(stack) == {"127.0.0.1/32", f"{stack.outputs()['bastion']}/32"}
    assert _have_token(stack)
    assert stack.planned() == {}


def test_a_new_bastion_changes_only_the_firewalls(stack: Stack) -> None:
    start = node_events.last_order(stack.lab)
    before = _admins(stack)
    stack.set("bastion", "second")
    planned = stack.planned()
    plan = stack.oxide("plan")
    update = stack.up()

    assert {(step, kind.rpartition(":")[2]): count for (step, kind), count in planned.items()} == {
        ("create", "Server"): 1,
        ("delete", "Server"): 1,
        ("update", "Firewall"): 2,
    }
    assert plan.returncode == 0, plan.stderr
    assert update.changes == {"created": 1, "deleted": 1, "updated": 2}
    assert before != _admins(stack) == {"127.0.0.1/32", f"{stack.outputs()['bastion']}/32"}
    assert touched(stack, start) == set()


def test_a_source_that_is_skipped_or_fails_changes_no_node(stack: Stack) -> None:
    start = node_events.last_order(stack.lab)
    up = ("up", "--yes", "--skip-preview")
    stack.set("seed", "skipped")
    skipped = stack.run(*up, "--target", "**:Node::*", "--target", "**:NodeConfig::*")
    stack.set_all({"seed": "first", "bastion": "failing", "type": "no-such-type"})
    failed = stack.run(*up, "--continue-on-error")
    stack.set_all({"bastion": "second", "type": "cx23"})

    assert re.search(r"::skipped' which .*not specified in --target", skipped.text)
    assert "server type no-such-type not found" in failed.text
    assert not re.search("TypeError|panic", failed.text)
    assert touched(stack, start) == set()


def test_a_new_secret_reaches_every_node(stack: Stack) -> None:
    stack.set("seed", "second")
    plan = stack.oxide("plan", "--json")
    stack.log += plan.stdout + stack.oxide("config").stdout
    stack.ok("up", "--yes", "--diff")
    shown = stack.oxide("config")
    stack.log += shown.stdout

    assert [step["node"] for step in json.loads(plan.stdout)["nodes"]] == _nodes(stack)
    assert plan.stdout.count("not known until the update") == 2
    assert _have_token(stack)
    assert re.search(r"env:\n.*'\[secret\]'", shown.stdout), shown.stderr


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"suffix": "/99", "seed": "third"}, "admin_cidrs[1]: 127."),
        ({"key": "envs", "seed": "fourth"}, "Talos refuses the machine config"),
    ],
    ids=["CIDR", "patch"],
)
def test_a_bad_value_changes_no_node(stack: Stack, settings: dict[str, str], message: str) -> None:
    start = node_events.last_order(stack.lab)
    admins = _admins(stack)
    stack.set_all({"suffix": "/32", **settings})
    run = stack.run("up", "--yes", "--skip-preview")

    assert run.code != 0
    assert message in run.text
    assert "pulumi config" not in run.text
    assert (touched(stack, start), _admins(stack)) == (set(), admins)
    assert stack.ready_nodes() == _nodes(stack)


def test_a_replacement_of_the_network_is_rejected_in_the_preview(stack: Stack) -> None:
    stack.set("key", "env")
    program = stack.project / "__main__.py"
    program.write_text(program.read_text().replace('Network("own"', 'Network("other"'))
    run = stack.run("preview")

    assert run.code != 0
    assert "cannot become a value that is not known until the update" in run.text


def test_the_secret_is_not_leaked_and_a_destroy_leaves_nothing(stack: Stack) -> None:
    state = stack.state()
    stack.destroy()

    assert (PLANTED in stack.log, PLANTED in state) == (False, False)
    assert TRACEBACK not in stack.log
    assert stack.cloud.servers.get_all() == stack.cloud.networks.get_all() == []
