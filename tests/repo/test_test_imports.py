"""Test files share code only through helper modules and conftest.py."""

import ast
from collections.abc import Iterator
from importlib.util import resolve_name

import pytest

from tests.support import ROOT


@pytest.fixture(scope="module")
def imports() -> list[tuple[str, str]]:
    return list(_imports("tests", "lab/tests", "bench", "scripts"))


def _imports(*folders: str) -> Iterator[tuple[str, str]]:
    """Yield each Python file in the folders with the full name of each of its imports."""
    for file in (file for folder in folders for file in (ROOT / folder).rglob("*.py")):
        path = file.relative_to(ROOT)
        package = ".".join(path.parent.parts)
        for node in ast.walk(ast.parse(file.read_text())):
            if isinstance(node, ast.Import):
                yield from ((str(path), alias.name) for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                module = resolve_name("." * node.level + (node.module or ""), package)
                yield from ((str(path), f"{module}.{alias.name}") for alias in node.names)


def test_nothing_imports_a_test_file(imports):
    offenders = [
        (file, name)
        for file, name in imports
        if name.startswith(("tests.", "lab.tests.")) and (".test_" in name or ".soak_" in name)
    ]

    assert offenders == [], "move what is shared to tests/support or to a conftest.py"


def test_unit_tests_and_their_helpers_import_only_from_tests_support(imports):
    offenders = [
        (file, name)
        for file, name in imports
        if file.startswith(("tests/unit/", "tests/support/"))
        if name.startswith(("tests.", "lab.tests.")) and not name.startswith("tests.support.")
    ]

    assert offenders == [], "move what is shared to tests/support"
