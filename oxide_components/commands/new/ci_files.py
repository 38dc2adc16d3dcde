"""The workflows and the Renovate configuration of a project. They are inactive in `ci/`."""

import json
import re
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any, Final

from oxide_components.common.facts import tools, versions
from oxide_components.common.facts.versions import CILIUM_KUBERNETES, TALOS_KUBERNETES, Minor

_RENOVATE: Final = ("ci/renovate.json", ".github/renovate.json", "renovate.json")
_OWN_RULE: Final = "Oxide: "
"""The start of the description of each Renovate rule that an update of Oxide replaces."""


def add_ci_files(project: Path, stack: str) -> None:
    (project / "ci").mkdir()
    values = {
        "@PULUMI@": tools.PULUMI_VERSION,
        "@UV@": tools.UV_VERSION,
        "@PYTHON@": str(tools.OLDEST_PYTHON),
        "@TALOS@": versions.DEFAULT_TALOS_VERSION,
        '"@STACK@"': json.dumps(stack),
    }
    for file in Path(__file__).with_name("ci").iterdir():
        text = file.read_text()
        for placeholder, value in values.items():
            text = text.replace(placeholder, value)
        (project / "ci" / file.name).write_text(text)
    update_renovate(project)


def update_renovate(project: Path) -> None:
    """Limit Renovate to the versions that this Oxide accepts. The user's own rules stay."""
    for file in (project / name for name in _RENOVATE):
        if not file.exists() or _OWN_RULE not in (text := file.read_text()):
            continue
        try:
            config = json.loads(text)
        except ValueError as error:
            print(f"warning: {file} keeps its version limits, because it is not JSON: {error}")
            continue
        rules = config.get("packageRules", [])
        others = [rule for rule in rules if not str(rule.get("description")).startswith(_OWN_RULE)]
        updated = config | {"packageRules": [*_limits(), *others]}
        if updated != config:
            pending = file.with_suffix(".new")
            pending.write_text(json.dumps(updated, indent=2) + "\n")
            pending.replace(file)


def _limits() -> Iterator[dict[str, Any]]:
    talos = [release for release in TALOS_KUBERNETES if release >= versions.MINIMUM_TALOS]
    on_talos = {*TALOS_KUBERNETES[release] for release in talos}
    with_cilium = {*minors for minors in CILIUM_KUBERNETES.values()}
    yield from _steps("talos", talos)
    yield from _steps("kubernetes", on_talos & with_cilium)
    yield from _steps("cilium", CILIUM_KUBERNETES)


def _steps(name: str, known: Collection[Minor]) -> Iterator[dict[str, Any]]:
    """Yield the newest known minor version as a limit, then lower ones that prevent a skip."""
    newest = max(known)
    yield {
        "description": f"{_OWN_RULE}this release supports {name} up to {newest}",
        "matchDepNames": [name],
        "allowedVersions": f"<{newest.successor}.0",
    }
    for minor in sorted(minor for minor in known if minor.successor < newest):
        yield {
            "description": f"{_OWN_RULE}{name} {minor} is followed by {minor.successor}",
            "matchDepNames": [name],
            "matchCurrentValue": f"/^v?{re.escape(str(minor))}\\./",
            "allowedVersions": f"<{minor.successor.successor}.0",
        }
