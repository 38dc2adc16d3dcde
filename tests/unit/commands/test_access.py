"""`oxide access` never overwrites another cluster's credentials, regardless of the stack names."""

import json
import os
import shlex
from pathlib import Path
from typing import Any

import pytest

from oxide_components.commands.access import access
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.errors import OxideError

STABLE_PATH = ".oxide/organization/oxide/dev"
"""The stable path that scripts use, relative to the home directory."""


PULUMI = """#!/bin/sh
# Prints the file that is named after the command. Like Pulumi, `whoami` rejects --stack.
case "$*" in *whoami*--stack*) echo "error: unknown flag: --stack" >&2; exit 255 ;; esac
exec cat "$HOME/$2 $3"
"""


class Stack:
    """A stack with one cluster, as Pulumi's command line shows it."""

    def __init__(self, backend: str, cluster: str, uid: str | None = "", name: str = "dev") -> None:
        self.cluster: str | None = None
        self.backend = backend
        self.name = name
        self.text = f"certificate-authority-data: {cluster}\n"
        self.uid = cluster if uid == "" else uid

    def select(self) -> None:
        """Make the fake command answer for this stack."""
        identity = {"cluster_name": self.cluster or "prod", "uid": self.uid}
        resources = [
            {"type": "oxide:index:ClusterIdentity", "inputs": identity, "outputs": identity}
        ]
        answers: dict[str, Any] = {
            "stack output": {
                "kubeconfig": self.text,
                "talosconfig": self.text,
                "join": {"name": self.cluster or "prod"},
            },
            "stack export": {"deployment": {"resources": resources}},
            "whoami --json": {"url": self.backend},
        }
        for command, answer in answers.items():
            (Path.home() / command).write_text(json.dumps(answer))
        (Path.home() / "stack --show-name").write_text(f"organization/oxide/{self.name}\n")


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    (tmp_path / "pulumi").write_text(PULUMI)
    (tmp_path / "pulumi").chmod(0o755)
    return tmp_path


def run_access(stack: Stack, option: str | None = None) -> Path:
    """Run `oxide access`, and return the path of the kubeconfig that it exports."""
    stack.select()
    printed = access(PulumiCli(option, stack.cluster))
    variables = dict(line.removeprefix("export ").split("=", 1) for line in printed.split("\n"))
    files = [Path(*shlex.split(variables[variable])) for variable in ("KUBECONFIG", "TALOSCONFIG")]
    assert [file.read_text() for file in files] == [stack.text] * 2
    assert {file.stat().st_mode & 0o777 for file in files} == {0o600}
    return files[0]


def stable_kubeconfig(home: Path) -> str:
    """The kubeconfig at the stable path."""
    return (home / STABLE_PATH / "kubeconfig").read_text()


@pytest.mark.parametrize("option", [None, "dev"], ids=["selected stack", "with --stack"])
def test_clones_with_their_own_backends_have_their_own_credentials(
    home: Path, option: str | None
) -> None:
    first = Stack("file:///one", "a")
    other = Stack("file:///other", "b")
    kubeconfig = run_access(first, option)
    assert stable_kubeconfig(home) == first.text
    run_access(other, option)

    assert kubeconfig.read_text() == first.text
    for stack in (first, other):
        run_access(stack, option)
        # It is ambiguous which of the two clusters a script means.
        assert "use the path that `oxide access` prints" in stable_kubeconfig(home)


def test_a_relative_backend_in_two_folders_counts_as_two_backends(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("a", "b"):
        (home / name).mkdir()
        monkeypatch.chdir(home / name)
        run_access(Stack("file://./state", name))

    assert "several clusters" in stable_kubeconfig(home)


def test_a_recreated_stack_takes_over_the_stable_path(home: Path) -> None:
    kubeconfig = run_access(Stack("s3://state", "a"))
    recreated = Stack("s3://state", "b")
    run_access(recreated)

    assert stable_kubeconfig(home) == recreated.text
    assert kubeconfig.read_text() != recreated.text


def test_a_renamed_stack_keeps_its_credentials_when_another_gets_its_name(home: Path) -> None:
    stack = Stack("s3://state", "a")
    kubeconfig = run_access(stack)
    stack.name = "prod"
    run_access(stack)
    successor = Stack("s3://state", "b")
    run_access(successor)

    assert kubeconfig.read_text() == stack.text
    assert stable_kubeconfig(home) == successor.text


def test_each_cluster_of_a_stack_has_its_own_stable_path(home: Path) -> None:
    stacks = {"blue": Stack("s3://state", "a"), "green": Stack("s3://state", "b")}
    for name, stack in stacks.items():
        stack.cluster = name
        run_access(stack)

    for name, stack in stacks.items():
        assert (home / STABLE_PATH / name / "kubeconfig").read_text() == stack.text


def test_a_moved_backend_changes_no_path(home: Path) -> None:
    kubeconfig = run_access(Stack("file:///here", "a"))
    moved = Stack("s3://there", "a")

    assert run_access(moved) == kubeconfig
    assert stable_kubeconfig(home) == moved.text


@pytest.mark.parametrize("name", ["a", "b"])
def test_another_cluster_does_not_get_the_stable_path_of_an_older_release(
    home: Path, name: str
) -> None:
    (home / STABLE_PATH).mkdir(parents=True)
    for file in ("kubeconfig", "talosconfig"):
        (home / STABLE_PATH / file).write_text("certificate-authority-data: a\n")
    stack = Stack("s3://state", name)
    run_access(stack)

    assert (stable_kubeconfig(home) == stack.text) == (name == "a")


def test_a_cluster_without_a_uid_is_identified_by_its_ca() -> None:
    old = Stack("s3://state", "a", uid=None)
    other = Stack("s3://state", "b", uid=None)

    assert run_access(old) != run_access(other)
    assert run_access(old) == run_access(old)


def test_the_directories_of_the_credentials_are_private() -> None:
    kubeconfig = run_access(Stack("file:///one", "a"))

    assert {folder.stat().st_mode & 0o777 for folder in kubeconfig.parents[:2]} == {0o700}


def _stop_first_update(**recorded: dict[str, Any]) -> None:
    """Select a stack without outputs, whose state has resources of these types and inputs."""
    Stack("s3://state", "new").select()
    resources = []
    for kind, given in recorded.items():
        inputs = {"cluster_name": "prod", **given}
        resource = {"urn": f"oxide:index:{kind}::prod", "type": f"oxide:index:{kind}"}
        resources.append({**resource, "inputs": inputs, "outputs": inputs})
    for command in ("stack output", "config --show-secrets"):
        (Path.home() / command).write_text("{}")
    (Path.home() / "stack export").write_text(json.dumps({"deployment": {"resources": resources}}))


def test_a_failed_first_update_gives_the_talosconfig_and_no_other_clusters_kubeconfig(
    home: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    run_access(Stack("s3://state", "destroyed"))
    _stop_first_update(ClusterIdentity={"uid": "new"}, Roster={"talosconfig": "own"})

    printed = access(PulumiCli("dev"))

    own = home / STABLE_PATH / "new"
    assert printed == f"export KUBECONFIG={own}/kubeconfig\nexport TALOSCONFIG={own}/talosconfig"
    assert (own / "talosconfig").read_text() == "own"
    assert "no kubeconfig yet" in json.loads(stable_kubeconfig(home))["current-context"]
    assert "access --stack dev" in capsys.readouterr().err
    assert run_access(Stack("s3://state", "new")) == own / "kubeconfig"


def test_a_cluster_without_a_kubeconfig_does_not_take_over_an_ambiguous_path(home: Path) -> None:
    run_access(Stack("file:///one", "a"))
    run_access(Stack("file:///other", "b"))
    _stop_first_update(ClusterIdentity={"uid": "new"}, Roster={"talosconfig": "own"})

    access(PulumiCli(None))

    assert "several clusters" in (home / STABLE_PATH / "talosconfig").read_text()


def test_an_update_that_stopped_before_the_servers_has_no_credentials() -> None:
    _stop_first_update(ClusterIdentity={"uid": "new"})

    with pytest.raises(OxideError, match="no credentials yet"):
        access(PulumiCli(None))


def test_a_stack_of_workers_is_not_taken_for_an_unfinished_cluster() -> None:
    _stop_first_update(Roster={"talosconfig": "of another stack"})

    with pytest.raises(OxideError, match="no output kubeconfig"):
        access(PulumiCli(None))
