"""
Secret patches and Helm values stay out of error messages.

The Talos provider prints what it cannot decode, so it gets only secret patches that decode.
"""

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from lab import paths
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.support.recording import JOIN

ENTRY = "talos.patches.all[0]"
TYPO = "machine: {registries: {config: {ghcr.io: {auth: {pasword: hush}}}}}"
VALID = TYPO.replace("pasword", "password")
POOL = """
import pulumi
from oxide_components import WorkerPool
from oxide_components.cluster.machine_config.throwaway_secrets import throwaway_secrets

patches = [pulumi.Config("mine").require_secret("patch")]
join = {{**{join!r}, "machine_secrets": throwaway_secrets(), "config_patches": patches}}
WorkerPool("db", {{"join": join, "count": 1}})
"""


@pytest.fixture(scope="module")
def cluster(new_stack: Callable[..., Stack]) -> Iterator[Stack]:
    stack = new_stack("quiet", controlPlanes="1", workers="0")
    stack.ok("config", "set", "--secret", "--path", ENTRY, VALID)
    stack.up()
    yield stack
    stack.discard()


@pytest.fixture
def stack(cluster: Stack) -> Iterator[Stack]:
    file = cluster.project / f"Pulumi.{cluster.name}.yaml"
    settings = file.read_text()
    yield cluster
    file.write_text(settings)


def _hide_talosctl(stack: Stack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "bin").mkdir()
    for program in paths.BIN.iterdir():
        if program.name != "talosctl":
            (tmp_path / "bin" / program.name).symlink_to(program)
    env = stack.env
    others = [
        directory
        for directory in env["PATH"].split(os.pathsep)
        if not Path(directory, "talosctl").exists()
    ]
    env["PATH"] = os.pathsep.join([str(tmp_path / "bin"), *others])
    monkeypatch.setattr(Stack, "env", property(lambda _: env))


def _assert_rejected(stack: Stack, message: str, *options: str) -> None:
    run = stack.run("preview", *options)

    assert "hush" not in run.text
    assert run.code != 0
    assert message in run.text, run.text
    assert TRACEBACK not in run.text, run.text


def test_without_talosctl_only_a_changed_secret_patch_is_rejected(
    stack: Stack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    _hide_talosctl(stack, tmp_path, monkeypatch)
    stack.ok("preview", "--expect-no-changes")

    stack.ok("config", "set", "--secret", "--path", ENTRY, TYPO)
    _assert_rejected(stack, f"{ENTRY}: [secret] is new or changed")


def test_without_talosctl_a_secret_inside_a_plain_patch_is_rejected(
    stack: Stack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    _hide_talosctl(stack, tmp_path, monkeypatch)
    stack.ok("config", "set", "--secret", "--path", "talos.patches.all[1].machine.tokn", "hush")

    _assert_rejected(stack, "talos.patches.all[1]: [secret] is new or changed")


def test_a_targeted_run_that_skips_the_validation_shows_no_secret(stack: Stack) -> None:
    stack.ok("config", "set", "--secret", "--path", ENTRY, TYPO)

    message = f"{ENTRY} line 1 (a secret, not shown) has an unknown key"
    _assert_rejected(stack, message, "--target", stack.server_urn("quiet-cp-1"))


def test_no_command_prints_the_secrets_that_a_helm_error_quotes(stack: Stack) -> None:
    variables = "cilium.values.extraEnv"
    stack.set_all({f"{variables}[{index}].name": f"VAR{index}" for index in range(3)})
    for index, secret in enumerate(["zqmarkoneline", "zqmarkfirstline\nzqmarksecondline"]):
        stack.ok("config", "set", "--secret", "--path", f"{variables}[{index}].value", secret)
    # For a number, the API server quotes the whole DaemonSet.
    stack.ok("config", "set", "--path", f"{variables}[2].value", "8080")

    update = stack.recover()

    assert update.code != 0
    assert "zqmarkfirstline" in stack.state(), "SECURITY.md says that Pulumi stores the error"
    retry = stack.run("up", "--yes", "--skip-preview")
    assert retry.code != 0, "Helm must send the rejected object again"
    patch = "machine: {nodeLabels: {zqmarkkey: zqmarkvalue}}"
    stack.ok("config", "set", "--secret", "--path", "talos.patches.all[1]", patch)
    plan = stack.oxide("plan", "--markdown").stdout
    assert "| quiet-cp-1 | machine.nodeLabels.[secret]" in plan
    assert "zqmark" not in plan
    stack.unset("talos.patches.all[1]")
    stack.unset(variables)
    for text in (update.text, stack.diagnose().stdout, stack.oxide("status", "--json").stdout):
        assert "[object omitted]: json: cannot unmarshal number" in text
        assert "zqmark" not in text
    stack.up()
    assert "zqmark" not in stack.state()


@pytest.mark.parametrize("has_talosctl", [True, False])
def test_a_pool_with_join_shows_no_secret(
    new_stack: Callable[..., Stack],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    has_talosctl: bool,
) -> None:
    stack = new_stack(f"quiet-pool-{has_talosctl}".lower())
    join = {**JOIN, "control_planes": [], "machine_secrets": None}
    (stack.project / "__main__.py").write_text(POOL.format(join=join))
    stack.ok("config", "set", "--secret", "mine:patch", TYPO)
    if not has_talosctl:
        _hide_talosctl(stack, tmp_path, monkeypatch)

    _assert_rejected(stack, "WorkerPool db:join.config_patches[0]: ")
