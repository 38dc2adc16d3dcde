"""The workflows and the Renovate configuration of a new project."""

import json
import os
import re
import shlex
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from oxide_components.commands.command_line import command_line
from oxide_components.commands.new.ci_files import add_ci_files, update_renovate
from oxide_components.common.facts import versions
from oxide_components.common.facts.versions import Minor, Version
from oxide_components.settings.checks.version_skew import skew_problems

STACK = "acme/08"
STACK_FILE = """\
config:
  prod:addons:
    csi:
      version: 2.24.1
  prod:talosVersion: v1.14.9
  # prod:kubernetesVersion: 1.30.0
  prod:kubernetesVersion: "1.36.8"
  prod:cilium:%s
  prod:other:
    version: 3.0.0
"""


@pytest.fixture
def ci(tmp_path: Path) -> Path:
    add_ci_files(tmp_path, STACK)
    return tmp_path / "ci"


def _steps(file: Path) -> list[dict[str, Any]]:
    (job,) = yaml.safe_load(file.read_text())["jobs"].values()
    return job["steps"]


def test_only_the_download_of_plugins_gets_githubs_token(ci):
    for file in ci.glob("*.yml"):
        with_token = [step["run"] for step in _steps(file) if "GITHUB_TOKEN" in step.get("env", {})]
        assert with_token == ["pulumi install"]


def test_the_ci_files_are_inactive_and_marked_as_untried(ci: Path) -> None:
    assert [path.name for path in ci.parent.iterdir()] == ["ci"]
    for file in (*ci.glob("*.yml"), ci / "renovate.json"):
        assert "Untried on GitHub" in file.read_text()
    assert not [file for file in ci.iterdir() if re.search("@[A-Z]+@", file.read_text())]


@pytest.mark.parametrize("name", ["plan.yml", "nightly.yml", "up.yml"])
def test_the_workflows_run_valid_commands_without_expressions(ci: Path, name: str) -> None:
    assert yaml.safe_load((ci / name).read_text())["env"] == {"STACK": STACK}
    for script in (step["run"] for step in _steps(ci / name) if "run" in step):
        assert "${{" not in script
        if script.startswith("bin/oxide "):
            assert command_line().parse_args(shlex.split(script.partition("|")[0])[1:]).stack


@pytest.mark.parametrize(
    ("plan", "comment"),
    [
        ("`$(exit 1)` '\"\n", "`$(exit 1)` '\"\n"),
        ("", "The plan failed"),
        ("x" * 66000, "too long"),
    ],
    ids=["text", "empty", "long"],
)
def test_the_pull_request_comment_has_the_plan_verbatim_or_a_reason(
    ci: Path, plan: str, comment: str
) -> None:
    (ci / "plan.md").write_text(plan)
    script = f'gh() {{ cat "${{@: -1}}"; }}\n{_steps(ci / "plan.yml")[-1]["run"]}'
    env = {"RUNNER_TEMP": str(ci), "PATH": os.defpath}

    assert comment in subprocess.check_output(["bash", "-ec", script], env=env, text=True)


@pytest.mark.parametrize(
    ("cilium", "cilium_versions"),
    [
        ("\n    encryption: wireguard\n    version: 1.20.5", ["1.20.5"]),
        ("\n    values:\n      version: 9.9.9\n\n    # new\n    version: '1.20.5'", ["1.20.5"]),
        (" { hubble: ui, version: 1.20.5 }", ["1.20.5"]),
        ("\n    encryption: wireguard", []),
    ],
)
def test_renovate_finds_only_the_three_versions(
    ci: Path, cilium: str, cilium_versions: list[str]
) -> None:
    managers = json.loads((ci / "renovate.json").read_text())["customManagers"]

    assert {
        manager["depNameTemplate"]: [
            version
            for pattern in manager["matchStrings"]
            for version in re.findall(pattern.replace("(?<", "(?P<"), STACK_FILE % cilium)
        ]
        for manager in managers
    } == {"talos": ["v1.14.9"], "kubernetes": ["1.36.8"], "cilium": cilium_versions}


def _newest_allowed(ci: Path, name: str, current: str) -> Minor:
    """Apply the rules as Renovate does: the last one that matches wins."""
    *_, limit = (
        rule["allowedVersions"]
        for rule in json.loads((ci / "renovate.json").read_text())["packageRules"]
        if name in rule["matchDepNames"]
        and re.search(rule.get("matchCurrentValue", "//")[1:-1], current)
    )
    return Minor(1, versions.version_of(limit, "<").minor - 1)


def test_renovate_proposes_one_minor_version_at_a_time(ci: Path) -> None:
    assert _newest_allowed(ci, "kubernetes", "1.33.10") == Minor(1, 34)
    assert _newest_allowed(ci, "kubernetes", "1.35.0") == Minor(1, 36)
    assert _newest_allowed(ci, "cilium", "1.18.2") == Minor(1, 19)
    assert _newest_allowed(ci, "talos", "v1.13.1") == Minor(1, 14)


def test_renovate_stops_at_the_newest_versions_that_oxide_accepts(ci: Path) -> None:
    names = ("talos", "kubernetes", "cilium")
    newest = [_newest_allowed(ci, name, "1.99.0").minor for name in names]

    def is_accepted(too_new: str) -> bool:
        minors = (minor + (name == too_new) for name, minor in zip(names, newest, strict=True))
        return not skew_problems(*(Version(1, minor, 0) for minor in minors))

    assert [is_accepted(name) for name in ("", *names)] == [True, False, False, False]


def test_an_update_replaces_only_oxides_renovate_rules(ci: Path) -> None:
    fresh = json.loads((ci / "renovate.json").read_text())
    user_rule = {"matchDepNames": ["cilium"], "enabled": False}
    old_rule = {"description": "Oxide: this release supports talos up to 1.2"}
    enabled = ci.parent / ".github" / "renovate.json"
    enabled.parent.mkdir()
    enabled.write_text(json.dumps(fresh | {"labels": ["x"], "packageRules": [old_rule, user_rule]}))
    (ci.parent / "renovate.json").write_text("{}")

    update_renovate(ci.parent)

    rules = [*fresh["packageRules"], user_rule]
    assert json.loads(enabled.read_text()) == fresh | {"labels": ["x"], "packageRules": rules}
    assert (ci.parent / "renovate.json").read_text() == "{}"
