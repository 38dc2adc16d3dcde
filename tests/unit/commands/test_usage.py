"""A command line that `oxide` cannot run gets the help, or the command that was meant."""

import pytest

from oxide_components.commands.__main__ import main
from oxide_components.commands.command_line import command_line


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("", "--help"), ("help", "-h"), ("help plan", "plan --help"), ("version", "--vers")],
)
def test_help_and_version_also_work_as_subcommands(typed, meant, capsys):
    assert main(meant.split()) == 0
    expected = capsys.readouterr()

    assert main(typed.split()) == 0
    assert capsys.readouterr() == expected


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ("up --yes", "`pulumi up`"),
        ("help up", "`pulumi up`"),
        ("destory", "`pulumi destroy`"),
        ("preview", "oxide plan`"),
        ("refresh", "`pulumi refresh`"),
        ("kubeconfig", "oxide access"),
        ("stauts", "oxide status`"),
        ("STATUS", "oxide status`"),
        ("diag", "oxide diagnose`"),
        ("xyz", "oxide help`"),
        ("--", "oxide help`"),
        ("--stack prod status", "put it after"),
        ("status --st-ack prod", "did you mean --stack?"),
        ("status prod", "did you mean --stack prod?"),
        ("status --jsn", "did you mean --json?"),
        ("status --token=hunter2", "oxide status --help`"),
        ("config set --secret password hunter2", "`pulumi config set`"),
        ("replace", "NODE is missing"),
        ("new", "DIRECTORY is missing"),
    ],
)
def test_a_usage_error_is_one_line_with_the_next_step(typed, advice, capsys):
    assert main(typed.split()) == 2

    (line,) = capsys.readouterr().err.splitlines()
    assert advice in line
    assert "hunter2" not in line


def test_every_command_with_a_stack_takes_pulumis_short_flag():
    helps = [command.format_help() for command in command_line().commands.values()]
    with_stack = [text for text in helps if "--stack STACK" in text]

    assert len(with_stack) > 10
    assert all("-s, --stack STACK" in text for text in with_stack)
