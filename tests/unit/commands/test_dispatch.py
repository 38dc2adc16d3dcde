"""The requests that commands get from their flags and the environment."""

import pytest

from oxide_components.commands import dispatch
from oxide_components.commands.command_line import parse


@pytest.mark.parametrize(("value", "is_ignored"), [("true", True), ("1", True), ("false", False)])
def test_oxide_ignore_stock_applies_only_to_replace_with_a_new_server(
    monkeypatch, value, is_ignored
):
    requests = []
    monkeypatch.setattr(dispatch, "replace_nodes", lambda _, request: requests.append(request))
    monkeypatch.setenv("OXIDE_IGNORE_STOCK", value)

    for flags in (["--new-server"], ["--new-address"], []):
        dispatch._replace(None, parse(["replace", "prod-worker-1", *flags]))

    assert [request.ignore_stock for request in requests] == [is_ignored, False, False]
