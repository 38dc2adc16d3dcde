"""The scripts in a project's `bin/` find its Python. test_new_project.py has real ones."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import ROOT

TEMPLATE = ROOT / "template"

WITH_OXIDE = 'case $2 in -m) echo "${0%/bin/*}" "$3" "$4" ;; esac'
WITHOUT_OXIDE = '[ "$3" != "import oxide_components" ]'
TOO_OLD = f'exec "{sys.executable}" -I -S -c "import sys; sys.version_info = (3, 14); $3"'
VIRTUALENVS = ("my project/.venv", "my project/env", "active", "chosen", "of uv", "of poetry")


def _write_script(file: Path, body: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f"#!/bin/sh\n{body}\n")
    file.chmod(0o755)


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A project, and a Python with Oxide in each of `VIRTUALENVS`."""
    project = tmp_path / "my project"
    shutil.copytree(TEMPLATE / "bin", project / "bin")
    (project / "Pulumi.yaml").touch()
    for virtualenv in VIRTUALENVS:
        _write_script(tmp_path / virtualenv / "bin" / "python", WITH_OXIDE)
    tools = tmp_path / "active" / "bin"
    _write_script(tools / "python3", WITH_OXIDE)
    _write_script(tools / "uv", f'echo "${{UV_PROJECT_ENVIRONMENT:-{tmp_path}/of uv}}/bin/python"')
    _write_script(tools / "poetry", f'echo "{tmp_path}/of poetry/bin/python"')
    return project


def _run(script: Path, cwd: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    env = {"PATH": f"{script.parents[2]}/active/bin:{os.defpath}", **variables}
    return subprocess.run([script, "x"], cwd=cwd, env=env, capture_output=True, text=True)


def _run_plugin(project: Path, options: dict[str, str], **variables: str):
    runtime_variables = {f"PULUMI_RUNTIME_{name.upper()}": value for name, value in options.items()}
    return _run(
        project / "bin" / "pulumi-resource-oxide", project, **runtime_variables, **variables
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "lock", "virtualenv"),
    [
        ({"toolchain": "pip", "virtualenv": "env"}, "uv.lock", "my project/env"),
        ({"virtualenv": "env"}, None, "my project/env"),
        ({"toolchain": "pip"}, None, "active"),
        ({}, None, "active"),
        ({"toolchain": "uv"}, None, "of uv"),
        ({"toolchain": "uv", "virtualenv": "env"}, None, "my project/env"),
        ({}, "uv.lock", "of uv"),
        ({}, "../uv.lock", "of uv"),
        ({"toolchain": "poetry"}, None, "of poetry"),
        ({}, "../poetry.lock", "of poetry"),
    ],
)
@pytest.mark.parametrize("form", ["\n    {}: {} # note", "\n    {}: '{}'\r", " {}: {},"])
def test_both_scripts_use_the_python_that_pulumi_uses(
    project: Path, options: dict[str, str], lock: str | None, virtualenv: str, form: str
) -> None:
    options_yaml = "".join(form.format(*option) for option in options.items())
    options_yaml = f" {{{options_yaml} }}" if form.endswith(",") else options_yaml
    text = f"# toolchain: poetry\nruntime:\n  name: python\n  options:{options_yaml}\n"
    (project / "Pulumi.yaml").write_text(text)
    if lock:
        (project / lock).touch()
    expected = f"{project.parent / virtualenv} oxide_components"

    assert _run_plugin(project, options).stdout == f"{expected}.plugin x\n"
    assert _run(project / "bin" / "oxide", Path("/")).stdout == f"{expected}.commands x\n"


def test_pulumi_python_cmd_selects_the_python(project: Path) -> None:
    chosen = project.parent / "chosen"

    process = _run_plugin(project, {}, PULUMI_PYTHON_CMD=f"{chosen}/bin/python")

    assert process.stdout.startswith(f"{chosen} ")


def test_an_inline_program_gets_the_projects_virtualenv(project: Path) -> None:
    _write_script(project.parent / "active" / "bin" / "python3", WITHOUT_OXIDE)

    assert _run_plugin(project, {}).stdout.startswith(f"{project}/.venv ")


def test_several_projects_can_share_the_plugins_script(project: Path) -> None:
    shared = shutil.copytree(project / "bin", project.parent / "shared" / "bin")

    process = _run(shared / "pulumi-resource-oxide", project, PULUMI_RUNTIME_VIRTUALENV="env")

    assert process.stdout.startswith(f"{project}/env ")


@pytest.mark.parametrize(
    ("options", "python", "fix"),
    [
        ({"virtualenv": "missing"}, WITH_OXIDE, ""),
        ({"virtualenv": ".venv"}, WITHOUT_OXIDE, ""),
        (
            {"virtualenv": ".venv"},
            TOO_OLD,
            "delete {}/.venv, put Python 3.15 or newer first on PATH, and ",
        ),
        ({}, WITHOUT_OXIDE, "activate the environment that has it, or "),
    ],
)
def test_a_missing_oxide_package_gives_a_one_line_error_with_the_fix(
    project: Path, options: dict[str, str], python: str, fix: str
) -> None:
    _write_script(project / ".venv" / "bin" / "python", python)
    _write_script(project.parent / "active" / "bin" / "python3", python)

    failed = _run_plugin(project, options)

    assert (failed.returncode, failed.stdout) == (1, "")
    assert failed.stderr == (
        "oxide: the project's Python does not have oxide-components; "
        f"{fix.format(project)}run `pulumi install` in {project}\n"
    )
