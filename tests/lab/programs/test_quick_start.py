"""
A new user types README's commands at a terminal, then scales, interrupts, resumes and destroys.

Oxide comes from a Git URL, and Hetzner's stock list is wrong. The tests build on each other.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab import api
from lab.instance import Lab
from oxide_components.engine.oxide_version import VERSION
from tests.lab.helpers import quick_start
from tests.lab.helpers.hetzner_project import clients_by_kind
from tests.lab.helpers.packages import git
from tests.lab.helpers.quick_start import YES
from tests.lab.helpers.stacks import HEALTHY, Stack, ready_rows
from tests.lab.helpers.terminal import CTRL_C, Terminal, opened_terminal

pytestmark = pytest.mark.usefixtures("uv_on_path")

BUILDER_FAULTS = [
    {"kind": "unsupported_location", "server_type": "cx23", "count": 0},
    {"kind": "rescue_boots_base_image", "count": 1},
]


@pytest.fixture(scope="module")
def stack(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    """The stack that the user is about to create."""
    folder = tmp_path_factory.mktemp("home") / "clusters"
    folder.mkdir()
    api.reset_request_counts(lab)
    for fault in ({"kind": "listed_unavailable", "server_type": "cx*"}, *BUILDER_FAULTS):
        api.plan_fault(lab, fault)
    stack = Stack(lab, folder / "prod", "prod")
    yield stack
    # Other files of this lab use README's names too.
    stack.ok("stack", "rm", "--yes", "--force")


@pytest.fixture(scope="module")
def passphrase(lab: Lab) -> str:
    """The lab's passphrase, so that the tests can read the stack."""
    return Path(lab.env()["PULUMI_CONFIG_PASSPHRASE_FILE"]).read_text().strip()


@pytest.fixture(scope="module")
def terminal(stack: Stack) -> Iterator[Terminal]:
    with opened_terminal(stack.lab, stack.project.parent) as terminal:
        terminal.run("unset PULUMI_CONFIG_PASSPHRASE_FILE")
        yield terminal


def _server_types(stack: Stack) -> list[str]:
    return [server.server_type.name for server in stack.cloud.servers.get_all()]


def test_oxide_new_asks_its_questions_and_prints_the_next_steps(
    terminal: Terminal, lab: Lab, repository: tuple[Path, str], passphrase: str
) -> None:
    _, url = repository
    answers = {"New passphrase.*: ": passphrase, "again: ": passphrase, **quick_start.answers(lab)}

    screen = terminal.run(quick_start.new_from(f"git+{url}"), answers)

    print(screen)
    assert "will cost 44.95 to 179.95 EUR" in screen
    (read_passphrase,) = re.findall(r"(?m)^    (read .*)", screen)
    terminal.start(read_passphrase)
    terminal.wait_until(terminal.hides_input)
    terminal.press(f"{passphrase}\r")
    assert terminal.finish()[0] == 0


def test_oxide_is_installed_once_and_names_its_commit(
    terminal: Terminal, repository: tuple[Path, str]
) -> None:
    source, _ = repository
    commit = git(source, "rev-parse", "HEAD")

    assert terminal.run("uv run oxide --version") == f"oxide {VERSION} (commit {commit[:8]})\n"


def test_all_nodes_get_the_preferred_type(terminal: Terminal, stack: Stack) -> None:
    terminal.run(quick_start.lab_settings_command(stack.lab))

    screen = terminal.run(quick_start.UP, YES)
    terminal.run(quick_start.ACCESS)

    print(screen.rpartition("Diagnostics:")[2])
    assert ready_rows(terminal.run(quick_start.GET_NODES)) == 5
    assert _server_types(stack) == ["cx33"] * 5
    assert "is sold out" not in screen


def test_the_image_builder_has_met_both_faults(lab: Lab) -> None:
    pending = {fault["kind"]: fault for fault in api.faults(lab)}

    assert pending["unsupported_location"]["hits"] > 0
    assert "rescue_boots_base_image" not in pending


def test_the_cluster_has_the_secure_settings(stack: Stack) -> None:
    config = stack.talosctl("-n", "10.0.0.11", "get", "machineconfig", "v1alpha1", "-o", "yaml")
    cilium = stack.kubectl("-n", "kube-system", "get", "configmap", "cilium-config", "-o", "yaml")

    assert 'enable-wireguard: "true"' in cilium
    assert "rotate-server-certificates" not in config
    assert "hcloud-volumes-encrypted (default)" in stack.kubectl("get", "storageclasses")
    for text in ("luks2", "workloadIsolation: true", "FilesystemTrimConfig"):
        assert text in config


def test_ctrl_c_stops_a_scale_up(terminal: Terminal, stack: Stack) -> None:
    # The update cannot end before this node has booted.
    last = "prod-worker-5"
    api.plan_fault(stack.lab, {"kind": "slow_boot", "server": last, "seconds": 40, "count": 1})
    terminal.run("pulumi config set workers 5")
    terminal.start(quick_start.UP, YES)
    # Between two steps, Pulumi does not always say that the update was canceled.
    terminal.wait_until_shown(f"waiting for {last}")

    terminal.press(CTRL_C)
    code, screen = terminal.finish()

    print(screen.rpartition("  Type  ")[2])
    assert code != 0
    assert re.search("error: interrupted.*Run `pulumi up` again to resume", screen)


def test_the_command_that_diagnose_prints_finishes_the_scale_up(
    terminal: Terminal, stack: Stack
) -> None:
    screen = terminal.run("bin/oxide diagnose", code=1)
    print(screen)
    # The ends of support come last, from some date on.
    findings = re.split("warning: support:|Checked:", screen)[0]
    (command,) = re.findall(r"`([^`]+)`", findings)

    terminal.run(command, YES)

    assert findings.startswith("last update: was interrupted at")
    assert findings.count("->") == 1
    assert HEALTHY in terminal.run("bin/oxide diagnose")
    assert ready_rows(terminal.run(quick_start.GET_NODES)) == 8
    assert _server_types(stack) == ["cx33"] * 8


def test_the_documented_destroy_leaves_nothing(terminal: Terminal, stack: Stack) -> None:
    for command in quick_start.DESTROY:
        terminal.run(command, YES)

    assert [
        resource.name
        for kind in clients_by_kind(stack.cloud).values()
        for resource in kind.get_all()
    ] == []
    assert stack.cloud.images.get_all(label_selector="cluster=prod") == []


def test_the_terminal_has_shown_no_python_frame_and_no_secret(
    terminal: Terminal, lab: Lab, passphrase: str
) -> None:
    transcript = terminal.transcript

    assert re.findall(r'Traceback|\.py(?:", line |:)\d+', transcript) == []
    assert (lab.token in transcript, passphrase in transcript) == (False, False)
