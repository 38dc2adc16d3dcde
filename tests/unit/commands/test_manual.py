"""`oxide docs`. tests/repo/test_links.py looks up every citation and link."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from rich.text import Text

from oxide_components.commands import manual
from oxide_components.commands.__main__ import main
from tests.support import ROOT

STATE = """## The state

See [the changelog](../CHANGELOG.md), and [bold]keep[/bold] it → safe.

```sh
# Not a heading
pulumi config set --path backup.bucket.endpoint https://fsn1.your-objectstorage.com --stack production
```

### Steps

Export it.
"""
LOST = "## The state is lost, or `old`\n\n### Steps\n\nImport it.\n"
HEAD = "| setting | type |\n|---|---|\n"
ROW = '| <a id="backup.ageKeyFile"></a>`backup.ageKeyFile` | string |\n'
TABLE = f'{HEAD}| <a id="backup"></a>`backup` | object |\n{ROW}'
BACKUPS = f"<!-- Generated -->\n# Backups\n\n{TABLE}\n{STATE}\n{LOST}"
FILES = {
    "README.md": "# Oxide\n",
    "docs/backups.md": BACKUPS,
    "docs/lab.md": "# The lab\n",
    "CHANGELOG.md": "# Changelog\n",
    "lab/README.md": "# Lab reference\n",
    "examples/web/README.md": "# Web\n",
}


@pytest.fixture(autouse=True)
def _manual(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A small manual, without a project or Pulumi."""
    for name, text in {**FILES, "notes.md": "# Private\n", "../notes.md": "# Private\n"}.items():
        file = tmp_path / "manual" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    monkeypatch.setattr(manual, "_ROOT", tmp_path / "manual")
    monkeypatch.setenv("PATH", "")
    monkeypatch.chdir(tmp_path)


def test_oxide_docs_lists_the_pages_with_their_titles(capsys):
    assert main(["docs"]) == 0

    rows = [line.split(maxsplit=1) for line in capsys.readouterr().out.splitlines()]
    assert [path for path, _ in rows] == list(FILES)
    assert rows[1] == ["docs/backups.md", "Backups"]


@pytest.mark.parametrize(
    ("words", "printed"),
    [
        (["docs/backups.md"], BACKUPS),
        (["backups"], BACKUPS),
        (["Backups.md."], BACKUPS),
        (["(docs/backups.md),"], BACKUPS),
        (["`../docs/backups.md`"], BACKUPS),
        (["docs/backups.md#the-state"], STATE),
        (["backups#the-state"], STATE),
        (["(docs/backups.md#the-state)."], STATE),
        (["[the state](backups.md#the-state)"], STATE),
        (["docs/backups.md,", "The state"], STATE),
        (["(docs/backups.md, 'The state')"], STATE),
        (["backups", "the", "state"], STATE),
        (["backups#the-state-is-lost-or-old"], LOST),
        (["docs/backups.md, 'The state is lost, or old'"], LOST),
        (["backups#steps"], "### Steps\n\nExport it.\n"),
        (["backups#steps-1"], "### Steps\n\nImport it.\n"),
        (["backups#backup.ageKeyFile"], HEAD + ROW),
        (["../CHANGELOG.md"], "# Changelog\n"),
        (["readme"], "# Oxide\n"),
        (["lab"], "# The lab\n"),
        (["../lab/README.md"], "# Lab reference\n"),
        (["../examples/web/"], "# Web\n"),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, list) else "",
)
def test_a_pipe_gets_the_cited_markdown_unchanged(words, printed, capsys):
    assert main(["docs", *words]) == 0
    assert capsys.readouterr() == (printed, "")


@pytest.mark.parametrize(
    ("citation", "message"),
    [
        ("docs/bakups.md", "no page docs/bakups.md; the closest are docs/backups.md"),
        ("the-state", "no page the-state; the closest are docs/backups.md#the-state"),
        ("#the-state", "the closest are docs/backups.md#the-state"),
        ("backups#state", "no section state; the closest are docs/backups.md#the-state"),
        ("backups#not-a-heading", "no section not-a-heading"),
        ("xyz", "oxide docs` lists all pages"),
        *(
            (outside, "the manual has no page")
            for outside in ("notes.md", "../notes.md", "docs/../notes", "{}/notes.md", "docs", "*")
        ),
    ],
)
def test_an_unknown_page_or_section_is_an_error_with_suggestions(
    citation, message, capsys, tmp_path
):
    assert main(["docs", citation.format(tmp_path)]) == 1

    printed, error = capsys.readouterr()
    assert printed == ""
    assert message in error
    assert error.count("\n") == 1


def test_a_narrow_terminal_gets_colours_and_the_same_lines(monkeypatch, capsys):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setattr(os, "environ", {"TERM": "xterm", "COLUMNS": "40"})

    assert main(["docs", "backups#the-state"]) == 0

    printed = capsys.readouterr().out
    assert "\x1b[" in printed
    assert Text.from_ansi(printed).plain.strip() == STATE.strip()


def test_a_broken_pipe_causes_no_error():
    reader, writer = os.pipe()
    os.close(reader)
    command = [sys.executable, "-m", "oxide_components.commands", "docs"]
    process = subprocess.run(command, cwd=ROOT, stdout=writer, stderr=subprocess.PIPE, text=True)
    os.close(writer)

    assert (process.returncode, process.stderr) == (0, "")
