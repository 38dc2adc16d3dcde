"""The life of examples/data-disks, as its README describes it. The tests build on each other."""

import json
import re
import shlex
from collections.abc import Iterator

import pytest

from lab.instance import Lab
from tests.lab.helpers import node_events
from tests.lab.helpers.examples import example_stack, set_as_in_readme, virtualenv_with
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.packages import wheel_of_checkout
from tests.lab.helpers.stacks import Stack
from tests.support import ROOT

FIRST = "disks-storage-1"
SECOND = "disks-storage-2"


@pytest.fixture(scope="module")
def stack(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    folder = tmp_path_factory.mktemp("disks")
    virtualenv = virtualenv_with(wheel_of_checkout(folder / "wheel"), folder / "venv")
    stack = example_stack(lab, "data-disks", folder, virtualenv, "disks")
    stack.create(
        {
            "storageWorkers": 1,
            "settings.control_planes": 1,
            "settings.admin_cidrs[0]": "127.0.0.0/8",
            "settings.cilium.chart": str(ROOT / "lab" / "charts" / "cilium"),
            "settings.deletion_protection": False,
        }
    )
    set_as_in_readme(stack, "data-disks")
    stack.ok("up", "--yes")
    yield stack
    stack.discard()


def _attached(stack: Stack) -> dict[str, str | None]:
    """The name of each volume's server, by the volume's name."""
    return {
        volume.name: volume.server and volume.server.name
        for volume in stack.cloud.volumes.get_all()
    }


def _problems(stack: Stack) -> list[dict[str, str]]:
    findings = json.loads(stack.diagnose("--json").stdout)
    return [finding for finding in findings if finding["severity"] != "warning"]


def _assert_ready(stack: Stack, *names: str) -> None:
    addresses = {node["name"]: node["privateAddress"] for node in stack.outputs()["nodes"]}
    for name in names:
        command = "-n", addresses[name], "get", "volumestatus", "u-data", "-o", "yaml"
        assert "phase: ready" in stack.talosctl(*command)


def test_one_update_gives_the_worker_its_volume(stack: Stack) -> None:
    assert _attached(stack) == {"disks-data-1": FIRST}
    _assert_ready(stack, FIRST)
    assert _problems(stack) == []


def test_a_further_worker_reboots_no_other(stack: Stack) -> None:
    before = node_events.last_order(stack.lab)
    stack.set("storageWorkers", 2)
    stack.ok("up", "--yes")

    assert _attached(stack) == {"disks-data-1": FIRST, "disks-data-2": SECOND}
    _assert_ready(stack, FIRST, SECOND)
    assert node_events.of_stack(stack, "reboot-begin", "cordon", after=before) == []


def test_a_missing_volume_is_reported_and_the_fix_works(stack: Stack) -> None:
    before = node_events.last_order(stack.lab)
    stack.cloud.volumes.get_by_name("disks-data-1").detach().wait_until_finished()
    stack.cloud.servers.get_by_name(FIRST).reset().wait_until_finished()
    eventually("a boot", lambda: node_events.of_stack(stack, "boot-end", after=before))
    eventually("only the volume is reported", lambda: len(_problems(stack)) == 1)
    (finding,) = _problems(stack)

    assert finding["subject"] == FIRST
    assert finding["problem"].startswith("the user volume data is not ready: no disks matched")
    (arguments,) = re.findall("`pulumi (.+?)`", finding["next_step"])
    stack.ok(*shlex.split(arguments), "--yes", "--skip-preview")
    assert _problems(stack) == []


@pytest.mark.parametrize("options", [(), ("--new-server",)], ids=["rebuilt", "new server"])
def test_a_replaced_worker_has_its_old_volume(stack: Stack, options: tuple[str, ...]) -> None:
    volume = stack.cloud.volumes.get_by_name("disks-data-2")
    process = stack.oxide("replace", SECOND, "--yes", *options)

    assert process.returncode == 0, process.stdout + process.stderr
    assert stack.cloud.volumes.get_by_id(volume.id).server.name == SECOND
    _assert_ready(stack, SECOND)


def test_a_scale_down_detaches_after_the_shutdown_and_deletes_no_volume(stack: Stack) -> None:
    stack.set("storageWorkers", 1)
    refused = stack.run("up", "--yes")
    assert refused.code != 0
    assert "pulumi state unprotect" in refused.text
    assert SECOND in stack.ready_nodes()

    stack.set("volumes", 2)
    stack.up()

    assert _attached(stack) == {"disks-data-1": FIRST, "disks-data-2": None}
    reset = [event for event in node_events.of_stack(stack, "reset-end") if event.node == SECOND][
        -1
    ]
    actions = stack.cloud.volumes.get_by_name("disks-data-2").get_actions()
    detached = [action.started for action in actions if action.command == "detach_volume"]
    # Hetzner reports whole seconds.
    assert max(detached) >= reset.time.replace(microsecond=0)


def test_a_destroy_deletes_only_the_volumes_that_were_unprotected(stack: Stack) -> None:
    stack.ok("destroy", "--yes", "--exclude-protected")
    assert stack.cloud_objects() == {}
    assert _attached(stack) == {"disks-data-1": None, "disks-data-2": None}

    refused = stack.run("destroy", "--yes")
    assert refused.code != 0
    for urn in set(re.findall(r"pulumi state unprotect '(.+?)'", refused.text)):
        stack.ok("state", "unprotect", "--yes", urn)
    stack.destroy()
    assert _attached(stack) == {}
