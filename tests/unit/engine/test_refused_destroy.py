"""When the plugin explains how to destroy a protected cluster."""

import subprocess
import sys

import pytest

from oxide_components.engine import command_line, refused_destroy
from oxide_components.engine.refused_destroy import destroys_all, explain_protection

TERMINAL = 120


@pytest.mark.parametrize(
    "command",
    [
        ["pulumi", "destroy"],
        ["/usr/bin/pulumi", "-C", "up", "--color", "never", "dn", "--yes"],
        ["pulumi", "--cwd=here", "--non-interactive", "-v", "9", "down", "-m", "up we go"],
        ["pulumi", "destroy", "--preview-only", "--refresh", ""],
    ],
)
def test_a_destroy_of_everything_is_known_by_its_command(command: list[str]) -> None:
    assert destroys_all(command)


@pytest.mark.parametrize(
    "command",
    [
        ["pulumi", "up", "-m", "scale down workers"],
        # As `ps` shows it.
        ["pulumi", "up", "-m", "scale", "down", "workers"],
        ["pulumi", "--cwd", "destroy", "up"],
        ["pulumi", "up", "--stack", "destroy"],
        ["pulumi", "destroy", "--exclude-protected"],
        ["pulumi", "destroy", "--ignore-protect"],
        ["pulumi", "destroy", "--target", "urn:pulumi:dev::oxide::oxide:index:WorkerPool::batch"],
        ["pulumi", "-C"],
        [],
    ],
)
def test_no_other_command_explains_how_to_destroy(command: list[str]) -> None:
    assert not destroys_all(command)


def test_the_words_of_the_parent_count_and_the_fix_comes_first(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    said: list[str] = []
    monkeypatch.setattr(refused_destroy, "log_warning", lambda _urn, text: said.append(text))
    program = "print(flush=True); input()"
    for words in (["up", "-m", "scale down workers"], ["destroy", "--yes"]):
        with subprocess.Popen(
            [sys.executable, "-c", program, *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        ) as engine:
            assert engine.stdout is not None
            engine.stdout.readline()
            monkeypatch.setattr("os.getppid", lambda pid=engine.pid: pid)
            command = command_line._words(engine.pid)
            # Python's -c consumes the program text, just as Pulumi's options consume their values.
            assert command[3:-1] == words
            explain_protection()
            engine.communicate(b"\n")

    (text,) = said
    assert text.index("pulumi up`") < TERMINAL // 2
