"""
A program with explicit arguments, frozen as Oxide 0.3.0 had it, on the stack that 0.3.0 created.

The tests build on each other.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.instance import Lab
from oxide_components.common.facts.image_factory import schematic_id, schematic_of
from tests.lab.helpers import node_events
from tests.lab.helpers.examples import install, virtualenv_with
from tests.lab.helpers.newer_kubernetes import install_newer_kubernetes
from tests.lab.helpers.packages import wheel_of_checkout
from tests.lab.helpers.released_state import untouched_nodes
from tests.lab.helpers.stacks import Stack, ready_rows, run_shell
from tests.lab.helpers.upgrade_results import running_versions
from tests.support import ROOT
from tests.support.released import WHEELS
from tests.support.soak import SOAK

NODES = ["parts-cp-1", "parts-worker-1"]


@pytest.fixture(scope="module")
def stack(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    folder = tmp_path_factory.mktemp("parts")
    project = shutil.copytree(Path(__file__).parent / "standalone_program", folder / "parts")
    virtualenv_with(WHEELS["0.3.0"], project / ".venv")
    stack = Stack(lab, project, "parts")
    (image, *_) = stack.cloud.images.get_all(label_selector="os=talos,arch=amd64")
    chart = ROOT / "lab" / "charts" / "cilium"
    settings = {"adminCidrs[0]": "127.0.0.0/8", "chart": str(chart), "image": image.id}
    stack.create({**settings, "schematic": schematic_id(schematic_of(())), "workers": 2})
    stack.up()
    install(wheel_of_checkout(folder / "wheel"), project / ".venv")
    yield stack
    stack.discard()


def test_a_newer_oxide_touches_no_node(stack: Stack) -> None:
    with untouched_nodes(stack):
        assert stack.up().changes.keys() <= {"updated", "created"}

    assert stack.up().changes == {}


def test_an_invalid_patch_is_rejected_and_a_removed_worker_leaves_no_node(stack: Stack) -> None:
    stack.set("patches", '["cluster: {etcd: {extraArgs: {log-level: warn}}}"]')
    rejected = stack.run("preview")
    stack.unset("patches")
    stack.set("workers", 1)
    stack.up()

    assert rejected.code != 0
    assert "WorkerPool worker:config_patches[0]: Talos " in rejected.text
    assert sorted(stack.nodes()) == NODES


@pytest.mark.parametrize(
    ("old", "new"),
    [('TalosSecrets("secrets"', 'TalosSecrets("keys"'), ('Firewall("firewall"', 'Firewall("wall"')],
)
def test_the_preview_names_the_alias_of_a_renamed_component(
    stack: Stack, old: str, new: str
) -> None:
    program = stack.project / "__main__.py"
    text = program.read_text()
    program.write_text(text.replace(old, new))
    run = stack.run("preview")
    program.write_text(text)
    kind, name, _ = old.replace("(", "").split('"')

    assert run.code != 0
    assert f'::oxide:index:{kind}::{name}"]' in run.text


def test_the_control_plane_follows_its_arguments(stack: Stack) -> None:
    program = stack.project / "__main__.py"
    # Only a soak has a version that is newer than the default of 0.3.0.
    kubernetes = install_newer_kubernetes() if SOAK else "1.36.8"
    new = {"talos_version": "v1.14.10", "kubernetes_version": kubernetes, "untested_versions": True}
    patch = '"config_patches": ["machine: {nodeLabels: {tier: control}}"]'
    text = program.read_text().replace('"identity", born', f'"identity", born | {new}')
    program.write_text(text.replace('"server_type": "cx33"', f'"server_type": "cx43", {patch}'))
    start = node_events.last_order(stack.lab)
    stack.up()

    nodes = stack.nodes()
    assert running_versions(stack) == dict.fromkeys(NODES, "v1.14.10")
    assert {node["status"]["nodeInfo"]["kubeletVersion"] for node in nodes.values()} == {
        f"v{kubernetes}"
    }
    assert nodes["parts-cp-1"]["metadata"]["labels"]["tier"] == "control"
    assert stack.cloud.servers.get_by_name("parts-cp-1").server_type.name == "cx43"
    events = node_events.of_stack(stack, "cordon", "uncordon", after=start)
    turns = [(event.node, event.kind) for event in events]
    assert turns == [(node, kind) for node in NODES for kind in ("cordon", "uncordon")]


def test_the_commands_need_no_stack_outputs(stack: Stack) -> None:
    script = 'eval "$(.venv/bin/oxide access)"\nkubectl get nodes\n.venv/bin/oxide status'
    script += "\n.venv/bin/oxide plan --detailed-exitcode"
    shown = run_shell(stack.lab, stack.project, script)

    assert shown.returncode == 0, shown.stdout
    assert ready_rows(shown.stdout) >= len(NODES)


def test_destroy_leaves_nothing(stack: Stack) -> None:
    stack.destroy()

    assert stack.cloud_objects() == {}
