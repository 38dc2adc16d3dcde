"""requirements.txt and requirements-dev.txt lock what pyproject.toml asks for."""

import ast
import sys
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name
from packaging.version import Version

from tests.support import ROOT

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
    for requirement in map(Requirement, ranges):
        version = locked.get(canonicalize_name(requirement.name))
        assert version, f"{requirement} is missing: run `make lock UPGRADE=`"
        assert version in requirement.specifier, (
            f"{requirement} is {version}: run `make lock UPGRADE=`"
        )


def test_the_tests_run_with_the_versions_that_users_get() -> None:
    assert _locked("requirements.txt").items() <= _locked("requirements-dev.txt").items()


def _imported_packages(file: Path) -> set[str]:
    modules = set()
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.Import):
            modules.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and not node.level:
            modules.add(node.module)
    return {module.partition(".")[0] for module in modules}


def test_every_imported_package_is_declared() -> None:
    declared = {canonicalize_name(Requirement(text).name) for text in PROJECT["dependencies"]}
    distributions = packages_distributions()
    files = (ROOT / "oxide_components").rglob("*.py")
    imported = set().union(*map(_imported_packages, files))
    third_party = imported - sys.stdlib_module_names - {"oxide_components"}

    undeclared = {
        package
        for package in third_party
        if declared.isdisjoint(map(canonicalize_name, distributions.get(package, ())))
    }

    assert "pulumi" in third_party
    assert undeclared == set()


def test_an_importer_can_use_the_next_minor_version_of_each_stable_dependency() -> None:
    locked = _locked("requirements.txt")
    for requirement in map(Requirement, PROJECT["dependencies"]):
        version = Version(locked[canonicalize_name(requirement.name)])
        if version.major > 0:
            assert f"{version.major}.{version.minor + 1}" in requirement.specifier, requirement


def test_only_a_locked_project_excludes_future_pythons() -> None:
    template = tomllib.loads((ROOT / "template" / "pyproject.toml").read_text())["project"]
    project_pythons = SpecifierSet(template["requires-python"])
    library_pythons = SpecifierSet(PROJECT["requires-python"])

    assert "3.99" in library_pythons
    assert "3.99" not in project_pythons
    assert set(library_pythons) < set(project_pythons)


def test_every_dependency_has_a_lower_bound() -> None:
    for text in (*PROJECT["dependencies"], *PROJECT["optional-dependencies"]["dev"]):
        assert ">=" in {bound.operator for bound in Requirement(text).specifier}, text
