"""`oxide init` on project files of various layouts and encodings."""

import json
import os
import re
import subprocess
from hashlib import sha256
from pathlib import Path
from zipfile import ZipFile

import pytest
import yaml

from oxide_components.commands.__main__ import main
from oxide_components.commands.new.scripts import RELEASED
from tests.support import ROOT
from tests.support.released import WHEELS

FILE = Path("Pulumi.yaml")
LAUNCHER = Path("bin/pulumi-resource-oxide")
CURRENT = (ROOT / "template" / LAUNCHER).read_bytes()

HEAD = "# Grüße 🚀\nname: 'x'   # ours\nruntime: python\n"
ENTRY = "    - name: oxide\n      path: bin\n"
PLUGINS = f"plugins:\n  providers:\n{ENTRY}"
FLOW = "{name: oxide, path: bin}"

EDITS = [
    f"{HEAD}main: src/\n# the end\n«{PLUGINS}»",
    f"---\n{HEAD}«{PLUGINS}»...\n",
    f"{HEAD}«{PLUGINS}»---\n",
    f"{HEAD}plugins: # none\n«  providers:\n{ENTRY}»main: src\n",
    f"{HEAD}plugins:\n  providers:\n«{ENTRY}»",
    f"{HEAD}plugins:\n  analyzers:\n    - name: oxide\n«  providers:\n{ENTRY}»\n# next\nmain: a\n",
    f"{HEAD}plugins:\n  providers:\n    - name: a\n      path: b # c\n«{ENTRY}»  languages: []\n",
    f"{HEAD}plugins:\n    providers:\n    - {{name: a, path: b}}\n«{ENTRY}»",
    f"{HEAD}plugins:\n  providers:\n    - name: oxide\n«      path: bin\n»",
    f"{HEAD}plugins:\n  providers: [«{FLOW}»] # none\n",
    f"{HEAD}plugins:\n  providers: [«{FLOW}» # none\n  ]\n",
    f"{HEAD}plugins: {{«providers: [{FLOW}]»}}\n",
    f"{HEAD}plugins: {{ providers: [ {{name: a, path: b}}«, {FLOW}», ] }}\n",
    f"{{name: x, runtime: python«, plugins: {{providers: [{FLOW}]}}»}}\n",
]
"""Project files, with the text that the command adds between « and »."""

KEY = "pulumi:disable-default-providers"
DISABLED = f"  {KEY}:\n    value:\n      - kubernetes\n"

CONFIG_EDITS = [
    f"{HEAD}«{PLUGINS}config:\n{DISABLED}»",
    f"{HEAD}config:\n  a: b # c\n«{DISABLED}{PLUGINS}»",
    f"{HEAD}config:\n  {KEY}: {{value: [aws«, kubernetes»]}}\n«{PLUGINS}»",
    f"{HEAD}config:\n  {KEY}:\n    - aws\n«    - kubernetes\n{PLUGINS}»",
    f"{HEAD}config:\n  {KEY}: ['*']\n«{PLUGINS}»",
    f"{HEAD}config: {{a: b«, {KEY}: {{value: [kubernetes]}}»}}\n«{PLUGINS}»",
]

ENCODINGS = {
    "plain": str.encode,
    "CRLF and BOM": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "UTF-16": lambda text: text.encode("utf-16"),
    "no final newline": lambda text: text.removesuffix("\n").encode(),
}


def _released_scripts(name):
    for path in WHEELS.values():
        with ZipFile(path) as wheel:
            yield from (wheel.read(file) for file in wheel.namelist() if f"/bin/{name}" in file)


def _files():
    return {
        path: path.is_file() and (path.read_bytes(), path.stat().st_mtime_ns)
        for path in Path().rglob("*")
    }


def _refusal(capsys):
    before = _files()
    assert main(["init"]) == 1
    assert _files() == before
    return capsys.readouterr().err


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    FILE.write_text(HEAD)


@pytest.fixture(autouse=True)
def backend(tmp_path_factory, monkeypatch):
    """The directory of a fake `pulumi`, which prints its files. At first, it is not logged in."""
    directory = tmp_path_factory.mktemp("backend")
    script = f'#!/bin/sh\ncd "{directory}" && cat "$3$5" || echo "error: not logged in" >&2\n'
    (directory / "pulumi").write_text(script + '[ -e "$3$5" ]\n')
    (directory / "pulumi").chmod(0o755)
    monkeypatch.setenv("PATH", str(directory), prepend=":")
    return directory


def _add_stacks(backend, **providers):
    (backend / "ls").write_text(json.dumps([{"name": name} for name in providers]))
    for name, provider in providers.items():
        kind = "pulumi:providers:kubernetes"
        resources = [{"type": kind, "urn": f"urn:pulumi:{name}::x::{kind}::{provider}"}]
        (backend / f"export{name}").write_text(json.dumps({"deployment": {"resources": resources}}))


@pytest.mark.parametrize("form", ENCODINGS)
@pytest.mark.parametrize("edit", EDITS, ids=range(len(EDITS)))
def test_init_adds_only_the_plugin_entry_and_is_idempotent(edit, form):
    FILE.write_bytes(ENCODINGS[form](re.sub("«[^»]*»", "", edit)))

    assert main(["init"]) == 0
    assert FILE.read_bytes() == ENCODINGS[form](re.sub("[«»]", "", edit))
    assert LAUNCHER.read_bytes() == CURRENT
    before = _files()
    assert main(["init"]) == 0
    assert _files() == before
    assert before.keys() == {FILE, LAUNCHER, LAUNCHER.parent}


@pytest.mark.parametrize(
    ("name", "before", "after"),
    [
        ("Pulumi.yml", HEAD, HEAD + PLUGINS),
        ("Pulumi.yaml", HEAD + PLUGINS.replace("bin", "./.venv/bin"), HEAD + PLUGINS),
        ("Pulumi.yaml", "name: x\ndescription: |\n  a", f"{PLUGINS}name: x\ndescription: |\n  a"),
        ("Pulumi.yaml", f"{HEAD}plugins: null", f"{HEAD}plugins: {{providers: [{FLOW}]}}"),
        (
            "Pulumi.json",
            '{\n\t"name": "x"\n}',
            '{\n\t"name": "x", "plugins": {"providers": [{"name": "oxide", "path": "bin"}]}\n}',
        ),
    ],
)
def test_init_edits_each_kind_of_project_file_from_a_subdirectory(name, before, after, tmp_path):
    FILE.rename(name).write_text(before)
    os.mkdir("src")
    os.chdir("src")

    assert main(["init"]) == 0
    assert (tmp_path / name).read_text() == after
    assert os.access(tmp_path / LAUNCHER, os.X_OK)


def test_init_keeps_symlinks_and_file_modes():
    real = FILE.rename("shared.yaml")
    real.chmod(0o640)
    FILE.symlink_to(real)
    os.mkdir("tools")
    os.symlink("tools", "bin")

    assert main(["init"]) == 0
    assert (real.read_text(), real.stat().st_mode & 0o777) == (HEAD + PLUGINS, 0o640)
    assert FILE.is_symlink()
    assert os.listdir("tools") == [LAUNCHER.name]


@pytest.mark.parametrize(
    ("plugin_config", "launchers"),
    [(PLUGINS.replace("bin", "tools/oxide"), ["tools/oxide"]), ("packages: {oxide: ../a}", [])],
)
def test_init_keeps_a_custom_plugin_path(plugin_config, launchers):
    FILE.write_text(HEAD + plugin_config)

    assert main(["init"]) == 0
    assert FILE.read_text() == HEAD + plugin_config
    assert [str(path.parent) for path in Path().rglob(LAUNCHER.name)] == launchers


def test_the_scripts_of_every_release_are_known():
    unknown = {sha256(script).hexdigest() for script in _released_scripts("")} - RELEASED

    assert not unknown, "add these digests to commands/new/scripts.py"


@pytest.mark.parametrize("form", ["plain", "CRLF and BOM", "no final newline"])
def test_an_older_or_pasted_launcher_is_updated(form):
    oldest = (ROOT / "tests" / "golden" / "launcher-0.1.0.sh").read_bytes()
    os.mkdir("bin")
    for script in (oldest, *_released_scripts(LAUNCHER.name), CURRENT):
        LAUNCHER.write_bytes(ENCODINGS[form](script.decode()))
        LAUNCHER.chmod(0o644)

        assert main(["init"]) == 0
        assert LAUNCHER.read_bytes() == CURRENT
        assert os.access(LAUNCHER, os.X_OK)


def test_an_edited_launcher_stays_until_the_user_runs_the_printed_command(capsys, monkeypatch):
    edited = CURRENT + b"export PULUMI_CONFIG_PASSPHRASE=hunter2\n"
    os.mkdir("bin")
    LAUNCHER.write_bytes(edited)
    LAUNCHER.with_suffix(".old").write_text("earlier")
    monkeypatch.setenv("PATH", str(ROOT / "bin"), prepend=":")
    monkeypatch.setattr("sys.prefix", "/nowhere")

    message = _refusal(capsys)

    assert "\n+export PULUMI_CONFIG_PASSPHRASE=[secret]\n" in message
    subprocess.run(["sh", "-c", message.split("`")[-2]], check=True)
    assert {path.read_bytes() for path in Path("bin").iterdir()} == {CURRENT, edited, b"earlier"}


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "does not name the project"),
        ("name: [", "is not valid YAML"),
        ("name: x\nruntime: {name: nodejs}", "runtime: nodejs is not python"),
        (f"{HEAD}plugins: [a]", "plugins is not a mapping"),
        (f"{HEAD}plugins: {{providers: a}}", "plugins.providers is not a list"),
        (f"{HEAD}plugins: {{analyzers: &a [{{name: b}}], providers: *a}}", "an alias"),
        (HEAD + PLUGINS.replace("bin", "../gone/bin"), "../gone/bin, does not exist"),
    ],
)
def test_a_project_file_that_cannot_get_the_entry_is_refused(text, reason, capsys):
    FILE.write_text(text)

    assert reason in _refusal(capsys)


@pytest.mark.parametrize(
    ("setup", "reason"),
    [
        ("rm Pulumi.yaml", "oxide new prod`"),
        ("touch bin", "bin is not a directory"),
        ("ln -s gone bin", "bin is not a directory"),
        (f"mkdir -p {LAUNCHER}", "is not a text file"),
        (f"mkdir bin && ln -s gone {LAUNCHER}", "is not a text file"),
    ],
)
def test_init_reports_a_missing_project_or_an_unusable_launcher_path(setup, reason, capsys):
    subprocess.run(["sh", "-c", setup], check=True)

    assert reason in _refusal(capsys)


def test_a_full_disk_changes_nothing(monkeypatch, capsys):
    write = Path.write_bytes

    def write_until_full(path, content):
        write(path, content[:10])
        if path.name == FILE.name:
            raise OSError("No space left on device")

    monkeypatch.setattr(Path, "write_bytes", write_until_full)

    assert "No space" in _refusal(capsys)


def test_a_launcher_that_git_ignores_is_reported(capsys):
    subprocess.run(["git", "init", "-q"], check=True)
    Path(".gitignore").write_text("bin/\n")

    assert main(["init"]) == 0
    subprocess.run(["sh", "-c", capsys.readouterr().out.split("`")[-2]], check=True)
    assert main(["init"]) == 0
    assert "warning" not in capsys.readouterr().out


@pytest.mark.parametrize("form", ENCODINGS)
@pytest.mark.parametrize("edit", CONFIG_EDITS, ids=range(len(CONFIG_EDITS)))
def test_the_first_init_disables_the_default_kubernetes_provider(edit, form, backend, capsys):
    _add_stacks(backend, dev="defaults")
    FILE.write_bytes(ENCODINGS[form](re.sub("«[^»]*»", "", edit)))

    assert main(["init"]) == 0
    assert FILE.read_bytes() == ENCODINGS[form](re.sub("[«»]", "", edit))
    assert "warning" not in capsys.readouterr().out


def test_a_second_init_does_not_add_the_entry_again(backend, capsys):
    _add_stacks(backend)
    FILE.write_text(HEAD + PLUGINS)

    assert main(["init"]) == 0
    assert FILE.read_text() == HEAD + PLUGINS
    assert "warning" not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("stacks", "reason"),
    [
        ({"prod": "own", "staging": "default_4_34_2"}, "has objects in staging"),
        ({"dev": "own"}, "has no state for prod"),
        (None, "not logged in"),
    ],
)
def test_init_only_prints_the_entry_if_a_stack_may_use_the_provider(
    stacks, reason, backend, capsys
):
    Path("Pulumi.prod.yaml").touch()
    if stacks:
        _add_stacks(backend, **stacks)

    assert main(["init"]) == 0

    assert FILE.read_text() == HEAD + PLUGINS
    output = capsys.readouterr().out
    assert reason in output
    (entry,) = re.findall(r"(?m)^  (.*)", output)
    assert yaml.safe_load(entry) == {KEY: {"value": ["kubernetes"]}}
