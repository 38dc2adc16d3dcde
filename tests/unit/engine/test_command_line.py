"""The one reader of the engine's command line."""

import shlex
import subprocess

import psutil
import pytest

from oxide_components.engine.command_line import EngineCommand, engine_command, parse_command


def _parsed(arguments):
    return parse_command(["pulumi", *shlex.split(arguments)])


@pytest.mark.parametrize(
    ("arguments", "operation"),
    [
        ("refresh --stack preview", "refresh"),
        ("-s up refresh", "refresh"),
        ("destroy -m up", "destroy"),
        ("--cwd destroy --non-interactive -v 9 pre", "update"),
        ("-eC destroy up", "update"),
        ("import some:type destroy 7", "unknown"),
        ("", "unknown"),
    ],
)
def test_only_the_subcommand_selects_the_operation(arguments, operation):
    assert _parsed(arguments).operation == operation


@pytest.mark.parametrize(
    ("field", "value", "arguments", "variable"),
    [
        ("replacements", ["a", "b"], "--replace a --replace=b", "REPLACE=a,b"),
        ("replacements", ["a"], "--target-replace a", "TARGET_REPLACE=a"),
        ("targets", ["a", "b", "c"], "-rt a -tb -t=c", "TARGET=a,b,c"),
        ("excludes", ["a,b"], "-x a,b", 'EXCLUDE="a,b"'),
        ("stack", "prod", "-s dev --stack prod", "STACK=prod"),
        ("refreshes", True, "-yr", "REFRESH=true"),
        ("refreshes", False, "--refresh -r=false", "REFRESH=false"),
        ("excludes_protected", True, "--exclude-protected", "EXCLUDE_PROTECTED=1"),
        ("ignores_protection", True, "--ignore-protect", "IGNORE_PROTECT=TRUE"),
        ("may_use_plan", True, "--plan file", "PLAN=file"),
        ("may_use_plan", True, "--save-plan=file", "SAVE_PLAN=file"),
        ("may_use_plan", False, "--strict=false", "STRICT=false"),
    ],
)
def test_an_option_and_its_variable_mean_the_same(monkeypatch, field, value, arguments, variable):
    assert getattr(_parsed(f"up {arguments}"), field) == value

    monkeypatch.setenv(*f"PULUMI_OPTION_{variable}".split("="))
    assert getattr(_parsed("up"), field) == value


@pytest.mark.parametrize(
    "arguments", ["-m --replace=a", "--message '-t a'", "-mrestart", "--target-dependents"]
)
def test_text_that_resembles_an_option_sets_none(arguments):
    assert _parsed(f"up {arguments}") == _parsed("up")


def test_the_command_is_read_from_the_parent_process(monkeypatch, tmp_path):
    (tmp_path / "destroy").write_text("echo; read line")
    words = ["/my tools/pulumi", "destroy", "-s", "org/pulumi", "--yes"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(words, executable="sh", cwd=tmp_path, **pipes) as engine:
        engine.stdout.readline()
        monkeypatch.setattr("os.getppid", lambda: engine.pid)

        assert engine_command() == parse_command(words)
        assert engine_command().stack == "org/pulumi"


@pytest.mark.parametrize(
    ("parent", "operation"), [("pulumi-language-python", "destroy"), ("pulumi", "unknown")]
)
def test_only_a_language_host_is_skipped(monkeypatch, tmp_path, parent, operation):
    (tmp_path / "import").write_text("echo $$; read line")
    (tmp_path / "destroy").write_text(f"(exec -a '/my tools/{parent}' bash import); true")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(
        ["pulumi", "destroy"], executable="bash", cwd=tmp_path, **pipes
    ) as engine:
        pid = int(engine.stdout.readline())
        monkeypatch.setattr("os.getppid", lambda: pid)

        assert engine_command().operation == operation


@pytest.mark.skipif(not psutil.LINUX, reason="only Linux needs /proc")
def test_without_proc_the_command_is_unknown(monkeypatch, tmp_path):
    monkeypatch.setattr("psutil.PROCFS_PATH", str(tmp_path))

    assert engine_command() == EngineCommand("unknown", may_use_plan=True)
