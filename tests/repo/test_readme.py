"""The README's program runs, and the manual's pictures are recordings of the lab."""

import html
import re

import pytest
from rich.console import Console
from rich.text import Text

from oxide_components import testing
from oxide_components.common.facts import versions
from scripts.pictures.svg import LABEL, svg
from scripts.pictures.terminal import Terminal
from tests.support import ROOT
from tests.support.recipes import code

README = (ROOT / "README.md").read_text()
IMAGES = ROOT / "docs" / "images"


def _text(picture):
    cells = re.findall(r"<text [^>]*>(.*?)</text>", picture, re.DOTALL)
    return html.unescape(" ".join(cells)).replace("\N{NO-BREAK SPACE}", " ")


def test_the_readme_program_declares_five_servers():
    (program,) = code(README, "python")

    recorder = testing.run(lambda: exec(program, {}))  # noqa: S102  our own README

    assert len(recorder.of_type("hcloud:index/server:Server")) == 5


def test_the_plan_screenshot_matches_the_diff_in_the_readme():
    (change,) = code(README, "diff")
    old, new = re.findall(r"prod:talosVersion: (\S+)", change)

    assert f"Talos {old} -> {new}" in _text((IMAGES / "plan.svg").read_text("utf-8"))


@pytest.mark.parametrize("name", ["up", "plan", "status", "diagnose"])
def test_a_screenshot_is_labelled_embedded_and_self_contained(name):
    picture = (IMAGES / f"{name}.svg").read_text("utf-8")
    pages = "".join(page.read_text() for page in ROOT.glob("docs/*.md"))

    assert LABEL in _text(picture)
    assert f"images/{name}.svg)" in README + pages
    assert not re.search(r"url\(.?http|href=", picture)


def test_the_status_screenshot_has_the_default_add_on_versions():
    text = " ".join(_text((IMAGES / "status.svg").read_text("utf-8")).split())

    assert f"controller-manager Deployment v{versions.HCLOUD_CCM_CHART_VERSION} " in text
    assert f"hcloud-csi-node DaemonSet v{versions.HCLOUD_CSI_CHART_VERSION} " in text


def test_table_columns_are_aligned_in_a_screenshot():
    table = Text.from_markup("[green]healthy[/]  none\n-        none")

    first, second = re.findall(r' x="([\d.]+)"[^>]*>none<', svg(table, "sample", 80))

    assert first == second


def test_a_recording_has_the_final_screen_with_its_colours(tmp_path):
    terminal = Terminal(tmp_path, {"PATH": "/usr/bin:/bin"}, columns=80)
    (tmp_path / "output").write_text("waiting\r\x1b[K\x1b[33m<done>\x1b[0m\n")

    terminal.run("cat output", exit_code=0)
    screen = terminal.text()

    assert screen.plain == "$ cat output\n<done>"
    assert screen.get_style_at_offset(Console(), -1).color.name == "yellow"
    assert "<done>" in _text(svg(screen, "sample", 80))


def test_recording_fails_on_an_unexpected_exit_code(tmp_path):
    with pytest.raises(RuntimeError, match="exited with 3"):
        Terminal(tmp_path, {"PATH": "/usr/bin:/bin"}, columns=80).run("exit 3", exit_code=0)
