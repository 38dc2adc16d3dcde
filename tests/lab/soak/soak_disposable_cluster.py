"""The cluster for a pull request of docs/ci.md, as printed. The tests build on each other."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from lab.api import clear_faults, plan_fault
from lab.instance import Lab
from lab.program import copy_program
from tests.lab.helpers.addons import deploy_web
from tests.lab.helpers.documented_restore import command_lines
from tests.lab.helpers.hetzner_project import clients_by_kind
from tests.lab.helpers.quick_start import lab_settings_command
from tests.lab.helpers.restore_reader import Reader
from tests.lab.helpers.stacks import Stack
from tests.support import ROOT

RECIPE = command_lines("Creating a cluster for each pull request", "ci")
INIT, *SETTINGS, UP, ACCESS, DESTROY, REMOVE_STACK = RECIPE
LIST_IMAGE, *KEEP_IMAGE, USE_IMAGE = command_lines("Sharing an image", "ci")


@pytest.fixture
def job(lab: Lab, tmp_path: Path) -> Iterator[Reader]:
    """A job that has configured its stack, in a fresh checkout with the template's settings."""
    project = tmp_path / "checkout"
    project.mkdir()
    copy_program(project)
    file = project / "Pulumi.yaml"
    described = yaml.safe_load(file.read_text())
    described["config"] = yaml.safe_load((ROOT / "template/Pulumi.yaml").read_text())["config"]
    file.write_text(yaml.safe_dump(described))

    job = Reader(Stack(lab, project, INIT.split()[-1]))
    for command in (INIT, *SETTINGS, lab_settings_command(lab)):
        job.run(command)
    yield job
    clear_faults(lab)


def _snapshots(stack: Stack) -> set[int]:
    return {image.id for image in stack.cloud.images.get_all(type=["snapshot"])}


def _kinds(stack: Stack) -> set[str]:
    """The kinds of objects in the Hetzner project, whatever their labels."""
    return {kind for kind, client in clients_by_kind(stack.cloud).items() if client.get_all()}


def _clean_up(job: Reader) -> None:
    job.run(DESTROY)
    job.run(REMOVE_STACK)


def test_each_command_names_its_stack() -> None:
    assert all(" pr-42" in command for command in (*RECIPE, USE_IMAGE))


def test_the_image_of_the_first_cluster_outlives_it(job: Reader) -> None:
    before = _snapshots(job.stack)
    job.run(UP)
    image = job.run(LIST_IMAGE).strip()
    for command in KEEP_IMAGE:
        job.run(command.replace("ID", image))

    _clean_up(job)

    assert _kinds(job.stack) == set()
    assert _snapshots(job.stack) - before == {int(image)}


def test_a_cluster_with_a_pvc_and_a_load_balancer_leaves_only_the_shared_image(job: Reader) -> None:
    before = _snapshots(job.stack)
    job.run(USE_IMAGE)
    job.run(UP)
    assert " Ready " in job.run(f"{ACCESS}\nkubectl get nodes")
    deploy_web(job.stack)
    assert {"volume", "load balancer"} <= _kinds(job.stack)
    assert {server.image.id for server in job.stack.cloud.servers.get_all()} == {max(before)}

    _clean_up(job)

    assert _kinds(job.stack) == set()
    assert _snapshots(job.stack) == before


def test_a_failed_update_leaves_only_the_shared_image(job: Reader, lab: Lab) -> None:
    before = _snapshots(job.stack)
    job.run(USE_IMAGE)
    plan_fault(lab, {"kind": "no_stock", "server_type": "cx33", "after": 1, "count": 0})
    assert job.attempt(UP).returncode != 0
    assert {"server", "primary IP"} <= _kinds(job.stack)

    _clean_up(job)

    assert _kinds(job.stack) == set()
    assert _snapshots(job.stack) == before
