"""Runs the preview's checks of the settings before the stack exists."""

import difflib
import json
import os
import re
import shlex
import tempfile
from collections.abc import Collection, Iterator
from contextlib import chdir
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import Any, Final

from oxide_components.errors import WARNING, ConfigError, Problem
from oxide_components.messages.redaction import without_credentials
from oxide_components.settings.catalogue import Catalogue
from oxide_components.settings.checks.all_checks import problems, with_defaults
from oxide_components.settings.checks.version_skew import with_next_conflicts
from oxide_components.settings.parsing.misplaced_keys import misplaced_keys
from oxide_components.settings.parsing.reader import Reader
from oxide_components.settings.parsing.stack_file import StackFile
from oxide_components.settings.parsing.unknown_keys import TOKEN
from oxide_components.settings.schema.invalid_values import INVALID
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY, Settings

from .config_paths import PathError, set_path, top_key
from .dependency import project_template
from .draft import Draft

_FILES: Final = (
    "backup.restoreFrom",
    "backup.secretsFile",
    "backup.ageKeyFile",
    "cilium.gatewayApiManifest",
)


@dataclass(frozen=True)
class Verdict:
    settings: Settings
    errors: list[Problem]
    warnings: list[Problem]


class _FlagReader(Reader):
    """Suggests flags of `oxide new`, because no `pulumi config` command works yet."""

    def __init__(self, draft: Draft) -> None:
        super().__init__({top_key(path) for path in draft.secrets})
        self._draft = draft

    def obstacle(self, path: str) -> None:  # noqa: ARG002
        return None

    def add(self, problem: Problem) -> None:
        if problem.setting == "clusterName" and not self._draft.has("clusterName"):
            name = problem.correction[1] if problem.correction else "NAME"
            value = f"{problem.value}, the stack's name,"
            problem = replace(problem, value=value, replacement=f"`--stack {name}`")
        elif problem.correction:
            flag = shlex.quote("=".join(problem.correction))
            problem = replace(problem, replacement=f"`-c {flag}`")
        if _can_follow(problem.setting, self._draft):
            problem = replace(problem, level=WARNING)
        super().add(problem)


def validate(
    draft: Draft, catalogue: Catalogue | None = None, unanswered: Collection[str] = ()
) -> Verdict:
    """Like `examine`, but raise one ConfigError with all errors."""
    verdict = examine(draft, catalogue, unanswered)
    errors = verdict.errors
    if unanswered and not errors:
        # The check of the name's length needs the node counts, for which the defaults will do.
        errors = [error for error in examine(draft).errors if error.setting == "clusterName"]
    if errors:
        raise ConfigError(error.text(draft.project) for error in errors)
    return verdict


def examine(
    draft: Draft, catalogue: Catalogue | None = None, unanswered: Collection[str] = ()
) -> Verdict:
    """Parse and check the settings. Checks that need an unanswered setting are skipped."""
    reader = _FlagReader(draft)
    config = _config(draft, reader)
    own = {key: value for key, value in config.items() if ":" not in key}
    others = {key: value for key, value in config.items() if ":" in key}
    encrypted = [key for key in own if '{"secure": ' in json.dumps(own[key], default=str)]
    own |= dict.fromkeys([*unanswered, *encrypted], INVALID)
    # Paths in settings are relative to the project.
    with (
        tempfile.TemporaryDirectory() as empty,
        chdir(draft.directory if draft.directory.is_dir() else empty),
    ):
        settings = with_defaults(reader.settings(own, (), draft.stack))
        reader.add_all(problems(settings, catalogue, is_secret=reader.is_secret("backup")))
    reader.add_all(_prefix_problems(draft, others))
    errors, warnings = reader.problems(may_exist=False)
    errors = with_next_conflicts(errors, reader.suggested, settings, is_running=False)
    return Verdict(settings, errors, warnings)


def _config(draft: Draft, reader: Reader) -> dict[str, Any]:
    """Return the config that the program will get, and report the values that get lost."""
    config = deepcopy(dict(draft.existing))
    secrets = draft.secrets
    for path, value in draft.values.items():
        changed = deepcopy(config)
        try:
            set_path(changed, path, value, is_secret=path in secrets)
            config = changed
        except PathError as error:
            reader.add(Problem(path, "a value", *error.args))
    if not isinstance(config.setdefault("addons", {}), dict):
        reason = "is one string, which Pulumi cannot merge with the add-ons in Pulumi.yaml"
        reader.add(Problem("addons", "a value", reason, "set each key, as in addons.csi=false"))
        return config
    for path, default in project_template()["config"].items():
        if top_key(path) == "addons":
            config["addons"].setdefault(path.removeprefix("addons."), default)
        elif path in SETTINGS_BY_KEY:
            config.setdefault(path, default)
    return config


def _prefix_problems(draft: Draft, others: dict[str, Any]) -> Iterator[Problem]:
    flags = StackFile(name="the command line", stacks=["oxide"])
    for misplaced in misplaced_keys(draft.project, draft.stack, others, draft.secrets, flags):
        if misplaced.is_likely:
            yield misplaced.problem
    for name in others:
        prefix, _, key = name.partition(":")
        is_token = difflib.get_close_matches(key.lower(), ["token"])
        if prefix.lower() == "hcloud" and is_token and name != TOKEN:
            reason = "is set for a key that does not exist"
            yield Problem(key, "a value", reason, f"did you mean {TOKEN}?", namespace=prefix)


def _can_follow(path: str, draft: Draft) -> bool:
    """Return whether a setting waits for a secret or a file that users add to the new project."""
    value = draft.given.get(path, "")
    if path == "backup.bucket.secretKey":
        return not draft.given.keys() & {"backup", "backup.bucket", path}
    is_relative = re.fullmatch(r"[\w.][^:\n]*", value) and without_credentials(value) == value
    return path in _FILES and bool(is_relative) and not os.path.exists(draft.directory / value)
