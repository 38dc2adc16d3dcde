"""Commands in messages are pasted into the real `pulumi config`, and solve the problem."""

import json
import os
import re
import shlex
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from lab import paths
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.parsing.misplaced_keys import misplaced_keys
from oxide_components.settings.parsing.stack_file import StackFile
from tests.support.bad_settings import BAD
from tests.support.stack_values import pool, raw

RELEASE = dict.fromkeys(("example.com/release", "tier"), "2026-12-20 00:00:00 +0000 UTC")

MORE: list[dict[str, Any]] = [
    {"region": "nbg1"},
    {"token": "hush"},
    {
        "secretKey": "hush",
        "backup": {
            "bucket": {"endpoint": "https://s3.example.com", "bucket": "etcd", "accessKey": "me"}
        },
    },
    {"ciliumVersion": "1.20.4"},
    {"cilium.version": "1.20.4"},
    {"adminCidrs[0]": "203.0.113.7"},
    {"addons": {"csi": None}},
    {"addons": {"csi": True, "csiDriver": "yes"}},
    {"backup": {"directory": "none"}},
    {"cilium": {"version": 1.2}},
    {"workerPools": [pool(labels=RELEASE)]},
    {"workerPools": [pool(annotations={"since": RELEASE["tier"]})]},
    {"workerPools": [pool(replicas=3, count=None)]},
    {"workers": "0", "workerPools": [pool(location="nbg1", server_typ="cx43")]},
]

PROMPT_INPUT = "etcd"
"""The user's input when a command prompts for a value."""


class Stack:
    """A stack that is used only for its settings."""

    def __init__(self, directory: Path) -> None:
        (directory / "Pulumi.yaml").write_text("name: oxide\nruntime: yaml\n")
        (directory / "state").mkdir()
        self.file = directory / "Pulumi.paste.yaml"
        self._run_options = {
            "cwd": directory,
            "env": {
                "PATH": f"{paths.BIN}:{os.environ['PATH']}",
                "HOME": str(directory),
                "PULUMI_BACKEND_URL": f"file://{directory}/state",
                "PULUMI_CONFIG_PASSPHRASE": "paste",
                "PULUMI_SKIP_UPDATE_CHECK": "true",
            },
        }
        self.run("pulumi stack init paste")

    def run(self, command: str) -> str:
        """Run a command in a shell and return its output."""
        return subprocess.run(  # noqa: S602
            command,
            shell=True,
            check=True,
            capture_output=True,
            text=True,
            input=PROMPT_INPUT,
            **self._run_options,
        ).stdout

    def values(self) -> dict[str, str]:
        """All settings as the engine hands them to a program."""
        config = json.loads(self.run("pulumi config --json --show-secrets"))
        return {key: setting["value"] for key, setting in config.items()}


@pytest.fixture(scope="module")
def stack(tmp_path_factory: pytest.TempPathFactory) -> Stack:
    return Stack(tmp_path_factory.mktemp("paste"))


def _messages(values: dict[str, str], secret_keys: Iterable[str] = ()) -> tuple[str, ...]:
    """The problems, or the warnings if there are no problems."""
    try:
        return ClusterConfig.parse(values, secret_keys=list(secret_keys)).warnings
    except ConfigError as error:
        return error.problems


def test_every_printed_command_solves_its_problem(stack: Stack) -> None:
    """Each stack is a namespace of one file, so that few processes paste all of the commands."""
    stacks = [*(raw(bad.values) for bad in BAD), *map(raw, MORE)]
    config = {
        f"s{n}:{key}": _stored(v) for n, values in enumerate(stacks) for key, v in values.items()
    }
    stack.file.write_text(json.dumps({"config": config}))
    before = _by_namespace(stack.values())
    solved: dict[str, set[str]] = {}
    changes: dict[tuple[str, ...], list[str]] = {}
    for name, values in before.items():
        for line in _messages(values):
            commands = re.findall(r"`pulumi config (set|rm) ([^`<$]*)`", line)
            for verb, words in commands:
                solved.setdefault(name, set()).add(line)
                secret, path, key, *value = _parsed(words)
                if ":" in key:
                    continue
                place = f"{name}:{key}"
                if verb == "rm":
                    changes.setdefault(("rm-all", *path), []).append(place)
                else:
                    kind = "--secret" if secret else "--plaintext"
                    pair = f"{place}={value[0] if value else PROMPT_INPUT}"
                    changes.setdefault(("set-all", *path), []).extend((kind, pair))
    assert len(solved) > 20

    for verb_and_path in sorted(changes):
        stack.run(shlex.join(["pulumi", "config", *verb_and_path, *changes[verb_and_path]]))

    after = _by_namespace(stack.values())
    assert {
        line: remaining
        for name, lines in solved.items()
        for line in lines
        if (remaining := set(_messages(after.get(name, {}), ["backup"])))
    } == {}


def test_commands_that_need_a_shell_are_pasted_as_they_are(stack: Stack) -> None:
    patch = "machine: {sysctls: {a: '1'}}"
    (stack.file.parent / "my patch.yaml").write_text(patch)
    stack.file.write_text(
        json.dumps({"config": {"oxide:talos": {"patches": {"all": ["@my patch.yaml"]}}}})
    )
    stack.run("pulumi config set --secret location fsn1")

    lines = _messages(_by_namespace(stack.values())["oxide"], ["location"])
    for command in (command for line in lines for command in re.findall("`(pulumi [^`]*)`", line)):
        stack.run(command)

    config = ClusterConfig.parse(_by_namespace(stack.values())["oxide"])
    assert (config.location, config.talos.patches.all) == ("fsn1", (patch,))
    assert "secure" not in stack.file.read_text()


MISREAD = """
config:
  paste:workers: 5
  oxide:cilium: {values: {image: {tag: 1.20}, since: 2026-12-20}}
  oxide:workerPools:
    - name: a
      count: 1
      labels: {rack: 007}
  oxide:addons:
    csi:
      values:
        it's $(touch ran) "a" b\\c: 1.10
"""


def test_the_printed_commands_fix_values_that_pulumi_ignores_or_changes(stack: Stack) -> None:
    def load() -> ClusterConfig:
        file = StackFile.read(stack.file.parent, "paste", "oxide")
        config = stack.values()
        misplaced = list(misplaced_keys("oxide", "paste", config, (), file))
        values = _by_namespace(config)["oxide"]
        return ClusterConfig.parse(values, texts=file.texts, file=file, misplaced=misplaced)

    def paste(lines: Iterable[str]) -> None:
        for command in re.findall("`(pulumi [^`]*)`", "\n".join(lines)):
            stack.run(command)

    stack.file.write_text(MISREAD)
    with pytest.raises(ConfigError) as raised:
        load()
    paste(raised.value.problems)
    paste(load().warnings)
    config = load()

    assert (config.workers, config.worker_pools[0].labels) == (5, {"rack": "007"})
    assert config.cilium.values == {"image": {"tag": "1.20"}, "since": "2026-12-20"}
    assert config.addons.csi is not None
    assert config.addons.csi.values == {'it\'s $(touch ran) "a" b\\c': "1.10"}
    assert config.warnings == ()
    assert not (stack.file.parent / "ran").exists()


def _stored(value: str) -> Any:
    """A value as a stack's file has it."""
    is_structure = value[:1] in ("[", "{") and value[-1:] in ("]", "}")
    return json.loads(value) if is_structure else value


def _parsed(words: str) -> tuple[bool, list[str], str, *tuple[str, ...]]:
    """Whether a value is secret, --path or nothing, the key, and the value if there is one."""
    parts = shlex.split(words)
    rest = [word for word in parts if word not in ("--secret", "--path", "--")]
    return "--secret" in parts, ["--path"] * ("--path" in parts), *rest


def _by_namespace(values: dict[str, str]) -> dict[str, dict[str, str]]:
    namespaces: dict[str, dict[str, str]] = {}
    for key, value in values.items():
        namespace, _, name = key.partition(":")
        namespaces.setdefault(namespace, {})[name] = value
    return namespaces


def test_a_patch_of_several_lines_moves_to_the_right_key_unchanged(tmp_path: Path) -> None:
    stack = Stack(tmp_path)
    patch = "machine:\n  env:\n    A: it's `é` $HOME \\n!\n"
    stack.run(shlex.join(["pulumi", "config", "set", "--path", "talos.patches.al", patch]))
    (problem,) = _messages(_by_namespace(stack.values())["oxide"])

    for command in re.findall("`(pulumi [^`]+)`", problem) * 2:
        stack.run(shlex.join(["bash", "-c", command]))

    assert json.loads(stack.values()["oxide:talos"]) == {"patches": {"all": patch}}
