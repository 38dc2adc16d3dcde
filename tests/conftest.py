"""Fixtures for all tests of the product."""

import pytest

from tests.by_text import new_run


@pytest.fixture(autouse=True)
def _own_run() -> None:
    """Each test is a separate run of Pulumi."""
    new_run()
