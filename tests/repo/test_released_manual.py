"""The sample programs in the manual of the last release run with the current code."""

import zipfile
from collections.abc import Iterator
from typing import Any

import pytest

from oxide_components import testing
from tests.support.recipes import code
from tests.support.released import LAST, WHEELS

CONFIG = {"adminCidrs": ["203.0.113.7"], "app:proxy": "http://proxy.example", "app:token": "t" * 64}


def _samples() -> Iterator[Any]:
    """Yield the template's program, and each whole program of the pages that the wheel has."""
    package = zipfile.Path(WHEELS[LAST], "oxide_components/commands/")
    yield pytest.param((package / "new/files/template/__main__.py").read_text(), id="template")
    for page in (package / "pages/README.md", *(package / "pages/docs").iterdir()):
        for block in code(page.read_text(encoding="utf-8"), "python"):
            # A sample of the Automation API starts Pulumi itself.
            if "import oxide_components as oxide" in block and "automation" not in block:
                yield pytest.param(block, id=page.name)


@pytest.mark.parametrize("program", list(_samples()))
def test_a_sample_of_the_last_release_declares_servers(program: str) -> None:
    mocks = testing.Mocks({"organization/office/prod": {"outputs": {"cidrs": ["203.0.113.7"]}}})

    stack = testing.run(lambda: exec(program, {}), config=CONFIG, mocks=mocks)  # noqa: S102  our own manual

    assert stack.of_type("hcloud:index/server:Server")
