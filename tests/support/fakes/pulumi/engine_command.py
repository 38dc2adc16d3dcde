"""Sets the command line that Oxide's plugin reads from its engine."""

from oxide_components.engine import command_line


def set_engine_command(monkeypatch, words):
    monkeypatch.setattr(command_line, "arguments_of", lambda _pid: words)
