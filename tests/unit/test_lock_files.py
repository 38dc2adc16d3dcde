"""requirements.txt and requirements-dev.txt lock what pyproject.toml asks for."""

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]


def _locked(file: str) -> dict[str, str]:
    """Versions by package. Fails on a line that is not an exact version, such as an index URL."""
    lines = [line for line in (ROOT / file).read_text().splitlines() if not line.startswith("#")]
    versions = {}
    for requirement in map(Requirement, lines):
        (pin,) = requirement.specifier
        assert pin.operator == "==", requirement
        versions[requirement.name] = pin.version
    return versions


@pytest.mark.parametrize(
    ("file", "ranges"),
    [
        ("requirements.txt", PROJECT["dependencies"]),
        ("requirements-dev.txt", PROJECT["optional-dependencies"]["dev"]),
    ],
)
def test_every_dependency_is_locked_within_its_range(file: str, ranges: list[str]) -> None:
    locked = _locked(file)
    for wanted in map(Requirement, ranges):
        version = locked.get(canonicalize_name(wanted.name))
        assert version, f"{wanted} is missing: run `make lock UPGRADE=`"
        assert version in wanted.specifier, f"{wanted} is {version}: run `make lock UPGRADE=`"


def test_the_tests_run_with_the_versions_that_users_get() -> None:
    assert _locked("requirements.txt").items() <= _locked("requirements-dev.txt").items()
