"""
Stacks that released wheels created with standalone components move to the composed form.

The tests of one stack build on each other.
"""

import json
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from lab.instance import Lab
from oxide_components.common.facts.image_factory import schematic_id, schematic_of
from tests.lab.helpers import node_events
from tests.lab.helpers.examples import CHARTS, install, virtualenv_with
from tests.lab.helpers.packages import wheel_of_checkout
from tests.lab.helpers.stacks import PREVIOUS_IMAGE, Stack, ready_rows, run_shell
from tests.support import ROOT
from tests.support.documented_commands import commands_in
from tests.support.released import WHEELS, standalone_steps

SMALL = {"identity": True, "controlPlanes": 1, "pools": {"worker": {"count": 1}}}
LARGE = {
    "identity": False,
    "controlPlanes": 3,
    "loadBalancer": True,
    "patches": ["machine: {sysctls: {vm.max_map_count: '262144'}}"],
    "pools": {"worker": {"count": 1}, "db": {"count": 1, "labels": {"tier": "db"}}},
}
SHAPES = {"0.3.0": SMALL, "0.14.0": LARGE}

RANGES = "--pod-cidr 10.0.16.0/20 --service-cidr 10.0.8.0/21 --node-cidr-mask-size 25"
"""What the script asks for if the program has no `ClusterIdentity`."""

OldStack = Callable[[str, str, dict[str, Any]], Stack]


@pytest.fixture(scope="module")
def old_stack(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> OldStack:
    """A factory for stacks that a release has created, in projects that have the current Oxide."""
    wheel = wheel_of_checkout(tmp_path_factory.mktemp("wheel"))

    def create(prefix: str, version: str, shape: dict[str, Any]) -> Stack:
        name = f"{prefix}-{version.split('.')[1]}"
        program = Path(__file__).parent / "standalone_program"
        project = shutil.copytree(program, tmp_path_factory.mktemp(name) / "parts")
        virtualenv_with(WHEELS[version], project / ".venv")
        stack = Stack(lab, project, name)
        (image, *_) = stack.cloud.images.get_all(label_selector=f"{PREVIOUS_IMAGE},arch=amd64")
        schematic = schematic_id(schematic_of(()))
        values = {
            **shape,
            "chart": str(CHARTS / "cilium"),
            "image": image.id,
            "schematic": schematic,
        }
        stack.create({f"app:{key}": value for key, value in values.items()})
        stack.up()
        install(wheel, project / ".venv")
        return stack

    return create


@pytest.fixture(scope="module", params=SHAPES)
def stack(old_stack: OldStack, request: pytest.FixtureRequest) -> Iterator[Stack]:
    stack = old_stack("parts", request.param, SHAPES[request.param])
    yield stack
    stack.discard()


def _identities(stack: Stack) -> dict[str, Any]:
    """Return what changes if something is replaced, rebooted or installed again."""
    uids = ("-o", "jsonpath={.items[*].metadata.uid}")
    return {
        "servers": {server.name: server.id for server in stack.cloud.servers.get_all()},
        "balancers": [balancer.id for balancer in stack.cloud.load_balancers.get_all()],
        "nodes": {
            name: (node["metadata"]["uid"], node["status"]["nodeInfo"]["bootID"])
            for name, node in stack.nodes().items()
        },
        "daemon sets": stack.kubectl("get", "daemonsets", "-A", *uids),
        "policies": stack.kubectl("get", "ciliumclusterwidenetworkpolicies", *uids),
        "own objects": stack.kubectl("get", "configmaps", *uids),
        "first release": stack.kubectl(
            "get", "secrets", "-A", "-l", "name=cilium,version=1", *uids
        ),
    }


def _recorded(stack: Stack) -> dict[str, Any]:
    """Return the outputs of the resources, except for components and providers."""
    return {
        resource["urn"]: resource.get("outputs")
        for resource in json.loads(stack.state(plain=True))["deployment"]["resources"]
        if resource["custom"] and not resource["type"].startswith("pulumi:providers:")
    }


def _refusal(stack: Stack) -> str:
    """Run an update that must fail and change nothing, and return its output."""
    before = _identities(stack), _recorded(stack), stack.cloud_objects()
    run = stack.run("up", "--yes", "--skip-preview", "--continue-on-error")
    assert run.code != 0, run.text
    assert (_identities(stack), _recorded(stack), stack.cloud_objects()) == before
    return run.text


def test_the_old_program_fails_and_changes_nothing(stack: Stack) -> None:
    _refusal(stack)


def test_the_new_program_stops_until_the_state_is_migrated(stack: Stack) -> None:
    shutil.copy(stack.project / "composed.py", stack.project / "__main__.py")
    assert "standalone components in CHANGELOG.md" in _refusal(stack)

    # A program that forgets `cluster_name` finds no servers with its name at Hetzner.
    stack.set("app:clusterName", "other")
    text = _refusal(stack)
    stack.unset("app:clusterName")

    assert "standalone components in CHANGELOG.md" in text


def test_the_steps_of_the_changelog_touch_no_node(stack: Stack) -> None:
    commands = [command for _, command in commands_in(standalone_steps())]
    export, migrate = (command for command in commands if "pulumi stack " in command)
    shutil.copy(ROOT / "scripts" / "migrate_standalone.py", stack.project)
    before = _identities(stack)
    start = node_events.last_order(stack.lab)

    migration = run_shell(stack.lab, stack.project, f"{export}\n{migrate}")
    if not any(urn.endswith("-identity") for urn in _recorded(stack)):
        assert "again with --pod-cidr, --service-cidr, --node-cidr-mask-size" in migration.stdout
        migration = run_shell(stack.lab, stack.project, migrate.replace(" &&", f" {RANGES} &&"))
    assert migration.returncode == 0, migration.stdout
    planned = stack.planned()
    stack.up()

    removals = {step for step in planned if step[0] not in ("create", "update")}
    assert removals == {("delete", "pulumi:providers:oxide")}
    assert _identities(stack) == before
    # An API server can miss a probe on a busy machine.
    events = node_events.of_stack(stack, after=start)
    assert [event for event in events if not event.detail.endswith("ready")] == []
    assert stack.planned() == {}


def test_the_cluster_gets_no_defaults_of_a_new_one(stack: Stack) -> None:
    (identity,) = (
        outputs for urn, outputs in _recorded(stack).items() if urn.endswith("-identity")
    )

    assert {"cilium.encryption", "talos.diskEncryption"}.isdisjoint(identity["safe_defaults"])


def test_the_commands_work(stack: Stack) -> None:
    script = 'eval "$(.venv/bin/oxide access)"\nkubectl get nodes\n.venv/bin/oxide status'
    script += "\n.venv/bin/oxide plan --detailed-exitcode"
    shown = run_shell(stack.lab, stack.project, script)

    assert shown.returncode == 0, shown.stdout
    assert ready_rows(shown.stdout) >= len(stack.nodes())


def test_a_patch_reaches_all_nodes_and_a_removed_worker_leaves_no_node(stack: Stack) -> None:
    staying = sorted(stack.nodes().keys() - {f"{stack.name}-worker-1"})
    pools = json.loads(stack.ok("config", "get", "app:pools").text)
    stack.set("app:pools", {**pools, "worker": {"count": 0}})
    stack.set("app:patches", ["machine: {nodeLabels: {moved: 'yes'}}"])
    stack.up()

    assert stack.consistent_nodes() == staying
    assert {node["metadata"]["labels"].get("moved") for node in stack.nodes().values()} == {"yes"}


def test_destroy_leaves_nothing(stack: Stack) -> None:
    stack.destroy()

    assert stack.cloud_objects() == {}
    assert stack.cloud.ssh_keys.get_all() == []


@pytest.mark.parametrize("version", SHAPES)
def test_a_stack_can_be_destroyed_without_a_migration(old_stack: OldStack, version: str) -> None:
    stack = old_stack("unmoved", version, SMALL)
    stack.destroy()

    assert stack.cloud_objects() == {}
