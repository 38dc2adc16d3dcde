"""Fixtures for all tests of the product."""

import pytest

from oxide_components import own_command
from tests.by_text import new_run


@pytest.fixture(autouse=True)
def _own_run() -> None:
    """Each test is a separate run of Pulumi."""
    new_run()


@pytest.fixture(autouse=True)
def _plain_command(monkeypatch: pytest.MonkeyPatch) -> None:
    """In this process, messages say `oxide` regardless of the working directory."""
    monkeypatch.setattr(own_command, "command", lambda: "oxide")
