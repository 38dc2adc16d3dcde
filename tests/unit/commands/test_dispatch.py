"""The requests that commands get from their flags and the environment."""

import pytest

from oxide_components.commands import dispatch
from oxide_components.commands.command_line import parse
from oxide_components.commands.replace import command


@pytest.mark.parametrize(("value", "is_ignored"), [("true", True), ("1", True), ("false", False)])
def test_the_variable_turns_off_the_stock_check_of_replace(monkeypatch, value, is_ignored):
    requests = []
    monkeypatch.setattr(command, "replace_nodes", lambda _, request: requests.append(request))
    monkeypatch.setenv("OXIDE_IGNORE_STOCK", value)

    for flags in (["--new-server"], ["--new-address"], []):
        dispatch._replace(None, parse(["replace", "prod-worker-1", *flags]))

    assert [request.ignore_stock for request in requests] == [is_ignored, False, False]
