"""Fixtures for all tests of the product."""

from collections.abc import Iterator
from datetime import date

import pytest

from oxide_components.common.facts import versions
from oxide_components.messages import own_command
from tests.support.fakes.pulumi.dict_life_cycle import new_run
from tests.support.recording import shared_loop

# An Output needs an event loop, which Python does not create on demand.
shared_loop()


@pytest.fixture(autouse=True)
def _new_pulumi_run() -> None:
    """Each test is a separate run of Pulumi."""
    new_run()


@pytest.fixture(autouse=True)
def _fixed_command_name(monkeypatch: pytest.MonkeyPatch) -> None:
    """In this process, messages say `oxide` regardless of the working directory."""
    monkeypatch.setattr(own_command, "command", lambda: "oxide")


@pytest.fixture(autouse=True, scope="session")
def _fixed_date() -> Iterator[None]:
    """In this process, no warning about an end of support appears merely because time passes."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(versions, "today", lambda: date(2026, 12, 30))
        yield
