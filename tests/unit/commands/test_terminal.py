"""The reports of `status`, `plan`, `diagnose` and `verify`, on a terminal and in a pipe."""

import json
import re
import subprocess
import sys

import pyte
import pytest

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.cluster.state.preview import read
from oxide_components.commands.__main__ import main
from oxide_components.commands.plan import command
from oxide_components.commands.report_blocks import Line, Table
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.terminal import print_report
from tests.support import ROOT
from tests.support.fakes.commands.surveyed_cluster import NOT_READY
from tests.support.fakes.commands.verified_cluster import VerifiedCluster
from tests.support.previews import FOLDER

GREEN = "green"
YELLOW = "brown"
RED = "red"
PLAIN = "default"


class Terminal:
    """Makes the captured output a terminal, and emulates its screen."""

    def __init__(self, monkeypatch, width):
        monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
        monkeypatch.setenv("TERM", "xterm")
        monkeypatch.setenv("COLUMNS", str(width))
        monkeypatch.delenv("NO_COLOR", raising=False)
        self._screen = pyte.Screen(width, 200)

    def show(self, output):
        """Return the printed lines, before the terminal continues any of them in another row."""
        pyte.Stream(self._screen).feed(output.replace("\n", "\r\n"))
        return re.sub(r"\x1b\[[0-9;]*m", "", output).splitlines()

    def color(self, text, row_start=""):
        """Return the color of `text`, in the first row that has it and begins with `row_start`."""
        for index, row in enumerate(self._screen.display):
            if row.startswith(row_start) and text in row:
                return self._screen.buffer[index][row.index(text)].fg
        raise AssertionError("\n".join([f"{text} is not shown:", *self._screen.display]))


@pytest.fixture
def broken(demo):
    demo.node("demo-worker-1")["status"]["conditions"] = NOT_READY
    demo.node("demo-worker-2")["spec"]["unschedulable"] = True
    return demo


@pytest.fixture
def run_plan(monkeypatch, capsys):
    def run(preview, *options):
        monkeypatch.setattr("shutil.which", lambda name: name)
        monkeypatch.setattr(PulumiCli, "read", lambda *_: "{}")
        monkeypatch.setattr(command, "next_run", lambda *_, **__: read(json.dumps(preview)))
        monkeypatch.setattr(command, "_drain_problems", lambda *_: ["A drain will wait"])
        main(["plan", *options])
        return capsys.readouterr().out

    return run


def _preview(name):
    return json.loads((FOLDER / f"{name}.json").read_text())


@pytest.mark.slow
@pytest.mark.parametrize("width", [40, 80, 160])
def test_status_fits_the_terminal_width_and_loses_no_word(broken, monkeypatch, width):
    _, piped = broken.run("status", "--timeout=20")
    terminal = Terminal(monkeypatch, width)

    lines = terminal.show(broken.run("status", "--timeout=20")[1])

    assert max(map(len, lines)) <= width
    assert set(" ".join(lines).split()) == set(piped.split())
    assert terminal.color("unhealthy", "Cluster demo") == RED
    assert terminal.color("Ready", "demo-cp-1") == GREEN
    assert terminal.color("NotReady", "demo-worker-1") == RED
    assert terminal.color("Ready,Cordoned", "demo-worker-2") == YELLOW
    assert terminal.color("demo-worker-1:", "- ") == RED


def test_diagnose_colors_by_severity_and_keeps_commands_whole(broken, monkeypatch):
    _, piped = broken.run("diagnose")
    terminal = Terminal(monkeypatch, 40)

    lines = terminal.show(broken.run("diagnose")[1])

    assert " ".join(lines).split() == piped.split()
    commands = re.findall("`.*?`", piped)
    assert max(map(len, commands)) > 40
    assert re.findall("`.*?`", "\n".join(lines)) == commands
    assert terminal.color("demo-worker-1:") == RED
    assert terminal.color("no scheduled backup:") == YELLOW


@pytest.mark.parametrize("width", [40, 80, 160])
def test_a_plan_fits_the_terminal_width_and_loses_no_word(run_plan, monkeypatch, width):
    piped = run_plan(_preview("together"))

    lines = Terminal(monkeypatch, width).show(run_plan(_preview("together")))

    assert max(map(len, lines)) <= width
    assert set(" ".join(lines).split()) == set(piped.split())


def test_a_plan_is_colored_by_severity(run_plan, monkeypatch):
    single_control_plane = _preview("talos")
    single_control_plane["steps"] = [
        step for step in single_control_plane["steps"] if not step["urn"].endswith(("cp-2", "cp-3"))
    ]
    for severity in ("info", "warning"):
        single_control_plane["diagnostics"].append(
            {"severity": severity, "message": f"some {severity}"}
        )
    refused = {"diagnostics": [{"severity": "error", "message": "add:\nplugins:\n  providers:"}]}
    terminal = Terminal(monkeypatch, 160)

    terminal.show(run_plan(_preview("generation")) + run_plan(single_control_plane))

    assert terminal.show(run_plan(refused))[2:] == ["add:", "plugins:", "  providers:"]
    assert terminal.color("is refused") == RED
    assert terminal.color("2 created") == GREEN
    assert terminal.color("drained and deleted", "lab-worker-1") == RED
    assert terminal.color("drained and rebooted", "lab-cp-1") == YELLOW
    assert terminal.color("no Kubernetes API") == RED
    assert terminal.color("A drain will wait") == YELLOW
    assert terminal.color("some warning") == YELLOW
    assert terminal.color("some info") == PLAIN


def test_verify_colors_incomplete_and_disabled_checks_differently(tmp_path, monkeypatch, capsys):
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        cluster = VerifiedCluster(root, tmp_path, monkeypatch, capsys)
        cluster.without_logs = {"server-demo-cp-3"}
        cluster.machine("demo-cp-1")["timestatus"] = {}
        terminal = Terminal(monkeypatch, 80)

        lines = terminal.show(cluster.verify_text()[1])

    assert max(map(len, lines)) <= 80
    assert terminal.color("passed", "nodes") == GREEN
    assert terminal.color("failed", "logs") == RED
    assert terminal.color("skipped", "time") == YELLOW
    assert terminal.color("skipped", "volume") == PLAIN
    assert terminal.color("Cluster demo") == RED


def test_a_wide_table_is_split_and_repeats_its_first_column(monkeypatch, capsys):
    terminal = Terminal(monkeypatch, 30)
    head = "NODE", "IMAGE", "UNUSED", "STATUS"

    print_report(
        [Table([head, ("节点-1", "example.com/app:v1.2.3", "", "is not ready in this zone yet")])]
    )

    assert terminal.show(capsys.readouterr().out) == [
        "NODE    IMAGE",
        "节点-1  example.com/app:v1.2.3",
        "",
        "NODE    STATUS",
        "节点-1  is not ready in this",
        "        zone yet",
    ]


def test_text_wraps_between_words_with_a_hanging_indent(monkeypatch, capsys):
    terminal = Terminal(monkeypatch, 30)
    urn = "urn:pulumi:prod::prod::oxide:index:Cluster::cluster"

    print_report([Line(f'  -> {urn} is gone: set "a  b c d e f g h i" or run `x  y`.', indent=5)])

    assert terminal.show(capsys.readouterr().out) == [
        f"  -> {urn}",
        "     is gone: set",
        '     "a  b c d e f g h i" or',
        "     run `x  y`.",
    ]


def test_text_from_the_cluster_is_neither_markup_nor_a_control_sequence(monkeypatch, capsys):
    Terminal(monkeypatch, 160)
    text = "[red]a[/] :smile: \x1b[2J\x9b0m\r\x07\u202e\nb"

    print_report([Line(text), Table([("NODE",), (text,)])])

    first, _, last = capsys.readouterr().out.splitlines()
    assert first == last == r"[red]a[/] :smile: \x1b[2J\x9b0m\r\x07\u202e b"


@pytest.mark.parametrize(
    ("options", "variables"),
    [
        ((), {"NO_COLOR": "1"}),
        ((), {"TERM": "dumb"}),
        (("--json",), {}),
        (("--markdown",), {}),
    ],
)
def test_flags_and_variables_turn_off_terminal_formatting(
    run_plan, monkeypatch, options, variables
):
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setenv("FORCE_COLOR", "1")
    piped = run_plan(_preview("together"), *options)
    Terminal(monkeypatch, 80)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)

    assert run_plan(_preview("together"), *options) == piped
    assert "\x1b" not in piped


@pytest.mark.slow
def test_the_version_and_piped_reports_do_not_import_rich():
    program = """
import sys
from oxide_components.commands.__main__ import main
assert main(["--version"]) == 0
from oxide_components.commands import diagnose, status, terminal
from oxide_components.commands.plan import command
from oxide_components.commands.verify import command
terminal.print_report([terminal.Line("report")])
print("rich" in sys.modules)
"""
    output = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True)

    assert output.splitlines()[-2:] == ["report", "False"]
