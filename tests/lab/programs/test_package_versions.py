"""The versions that setup.py gives to builds."""

import shutil
from pathlib import Path

import pytest
from packaging.version import Version

from tests.lab.helpers.packages import copied_package, git, git_repository, uv

LAST = Version("7.1.0")
NEXT = Version("7.2.0")


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """The package between two releases. It has only one module, so that it builds quickly."""
    folder = copied_package(tmp_path / "source")
    shutil.rmtree(folder / "oxide_components")
    engine = folder / "oxide_components" / "engine"
    engine.mkdir(parents=True)
    (engine / "__init__.py").touch()
    (engine.parent / "__init__.py").touch()
    (engine / "oxide_version.py").write_text(f'VERSION = "{NEXT}"')
    (folder / "CHANGELOG.md").write_text(f"# Changelog\n## Unreleased\n## {LAST} - 2027-01-01\n")
    return folder


def built_version(source: Path) -> Version:
    uv("build", "--wheel", "--out-dir", source.parent, source)
    (wheel,) = source.parent.glob("*.whl")
    wheel.unlink()
    return Version(wheel.name.split("-")[1])


def test_unreleased_commits_sort_by_time_between_the_releases(
    source: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GIT_COMMITTER_DATE", "1800000000 +0000")
    first = built_version(git_repository(source))
    monkeypatch.setenv("GIT_COMMITTER_DATE", "1800000001 +0000")
    git(source, "commit", "--allow-empty", "-m", "Second")
    second = built_version(source)
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "1800000001")
    release = built_version(source)

    assert LAST < first < second < release == NEXT


def test_a_copy_without_git_is_a_release_only_if_the_changelog_lists_it(source: Path) -> None:
    assert LAST < built_version(source) < NEXT

    (source / "CHANGELOG.md").write_text(f"# Changelog\n## {NEXT} - 2027-02-01\n")

    assert built_version(source) == NEXT
