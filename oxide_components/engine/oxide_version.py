"""Keeps an older version of Oxide from changing a stack that a newer version has updated."""

import os
import re
from pathlib import Path
from typing import Final

VERSION: Final = "0.16.0"

RECORDED: Final = "oxide_version"
"""The key of the provider property that records which Oxide version last updated the stack."""

ALLOW_DOWNGRADE: Final = "OXIDE_ALLOW_DOWNGRADE"
"""The environment variable that lets an older version of Oxide change the stack anyway."""

_VERSION: Final = re.compile(r"(\d+)\.(\d+)\.(\d+)(?:\+(\d{14}))?")
"""Matches a release version and the optional build timestamp that `oxide new` appends."""

_PACKAGES: Final = Path(__file__).parents[2]


def version_with_commit(packages: Path = _PACKAGES) -> str:
    """Return the human-readable version. Only a build from Git has a commit."""
    _, _, commit = _build_label(VERSION, packages).partition(".g")
    return f"{VERSION} (commit {commit})" if commit else VERSION


def installed_version(release: str, packages: Path = _PACKAGES) -> str:
    """
    Return the version to record in the state: `release`, and `+<build timestamp>` if there is one.

    It omits the `.dev0` of an unreleased build, after which older versions would not read the
    timestamp.
    """
    timestamp = re.match(r"\d{14}", _build_label(release, packages))
    return f"{release}+{timestamp[0]}" if timestamp else release


def _build_label(release: str, packages: Path) -> str:
    """Return what follows the `+` in the installed package's version."""
    # Avoid importlib.metadata: it would slow down each run, and can find another installation of
    # the package than the one that is running.
    for metadata in packages.glob(f"oxide_components-{release}[.+]*.dist-info"):
        return metadata.stem.partition("+")[2]
    return ""


def downgrade_problem(recorded: str, installed: str) -> str | None:
    """
    Return an error message if the installed Oxide version is older than `recorded`, the version
    that last updated the stack. Return None otherwise, or if the user has allowed the downgrade.
    """
    # Compare the build timestamps only if both versions have one.
    pairs = list(zip(_numbers(installed), _numbers(recorded), strict=False))
    is_older = [own for own, _ in pairs] < [other for _, other in pairs]
    if not is_older or os.environ.get(ALLOW_DOWNGRADE):
        return None
    return (
        f"Oxide {recorded} has updated this stack, but Oxide {installed} is installed here. An "
        "older version can revert changes that the cluster needs. Pull the latest version of "
        "your project and run `pulumi install`. To downgrade on purpose, run "
        f"`{ALLOW_DOWNGRADE}=1 pulumi up`"
    )


def _numbers(version: str) -> list[int]:
    match = _VERSION.match(version)
    return [int(part) for part in match.groups() if part] if match else []
