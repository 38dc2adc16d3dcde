"""
The real engine runs Python programs through the lab's language host, and life cycles in a plugin
made like Oxide's own.
"""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import chdir
from importlib.metadata import version
from pathlib import Path
from typing import Any

import grpc
import pytest
from pulumi.runtime.proto import language_pb2, language_pb2_grpc

from lab import paths, procfs
from lab.instance import Lab
from oxide_components.common.process.orphans import end_orphans

PROGRAM = """
import os, signal, sys
signal.signal(signal.SIGINT, lambda *_: os._exit(32))
import pulumi
import oxide_components.components
config = pulumi.Config()
exec(config.get("fault") or "")
if config.get("raises"):
    raise eval(config.get("raises"))
if config.get("wrong"):
    pulumi.log.error("size: 'x' is not a number")
    sys.exit(32)
own = pulumi.ProviderResource("toy", "own", {"for_resources": True})
for i in range(config.require_int("count")):
    properties = {"size": config.get("size") or "small", "key": pulumi.Output.secret("planted")}
    pulumi.CustomResource("toy:index:Thing", f"thing-{i}", properties, pulumi.ResourceOptions(provider=own))
pulumi.export("count", config.require_int("count"))
"""

PLUGIN = """
from dataclasses import replace

from oxide_components import plugin
from oxide_components.engine.life_cycle import LifeCycle, UnfinishedError
from oxide_components.common.process.progress import wait_until
from oxide_components.engine.properties import Properties, record
from oxide_components.errors import OxideError

@record
class ThingProps(Properties):
    size: str
    key: str

class Thing(LifeCycle[ThingProps]):
    def diff(self, olds, news):
        return olds.size != news.size
    def create(self, props):
        assert props.key == "planted"
        if props.size == "half":
            raise UnfinishedError("it broke on the way", replace(props, size="small"))
        if props.size == "refused":
            raise OxideError("too big; use small")
        if props.size == "impossible":
            return {}[props.size]
        if props.size == "slow":
            wait_until("the thing", props.urn, 60, lambda: "it is slow", interval=0.1)
        return props

plugin.main(lambda: {"toy:index:Thing": Thing()})
"""

Pulumi = Callable[..., Any]


@pytest.fixture(scope="module")
def env(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    folder = tmp_path_factory.mktemp("toy")
    project = folder / "project"
    project.mkdir()
    options = f"{{toolchain: pip, virtualenv: {paths.VENV}}}"
    (project / "Pulumi.yaml").write_text(
        f"name: toy\nruntime: {{name: python, options: {options}}}\n"
        "plugins: {providers: [{name: toy, path: bin}]}\n"
    )
    (project / "__main__.py").write_text(PROGRAM)
    (project / "toy.py").write_text(PLUGIN)
    (project / "bin").mkdir()
    launcher = project / "bin" / "pulumi-resource-toy"
    launcher.write_text(f'#!/bin/sh\nexec {paths.PYTHON} {project}/toy.py "$@"\n')
    launcher.chmod(0o755)
    (folder / "state").mkdir()
    return {
        **os.environ,
        "PATH": f"{paths.BIN}:{os.environ['PATH']}",
        "PWD": str(project),
        "PULUMI_HOME": str(folder / "home"),
        "PULUMI_BACKEND_URL": f"file://{folder / 'state'}",
        "PULUMI_CONFIG_PASSPHRASE": "toy",
        "PULUMI_SKIP_UPDATE_CHECK": "true",
        # The SDKs in the virtualenv name plugins that the program does not use.
        "PULUMI_DISABLE_AUTOMATIC_PLUGIN_ACQUISITION": "true",
    }


@pytest.fixture
def pulumi(env: dict[str, str]) -> Pulumi:
    def run(*arguments: str, background: bool = False) -> Any:
        command = ["pulumi", "--non-interactive", *arguments]
        options: dict[str, Any] = {"env": env, "cwd": env["PWD"], "text": True}
        if background:
            return subprocess.Popen(
                command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options
            )
        return subprocess.run(command, capture_output=True, check=False, **options)

    return run


@pytest.fixture
def stack(pulumi: Pulumi, request: pytest.FixtureRequest) -> str:
    name = re.sub(r"[^\w-]", "-", request.node.name)
    assert pulumi("stack", "init", name).returncode == 0
    assert pulumi("config", "set", "count", "1").returncode == 0
    return str(name)


def up(pulumi: Pulumi) -> Any:
    return pulumi("up", "--yes", "--skip-preview")


def helpers(env: dict[str, str]) -> list[str]:
    """Command lines of the engine's children: hosts, programs, plugins."""
    return [
        " ".join(process.command)
        for process in procfs.all_processes()
        if process.environment.get("PULUMI_HOME") == env["PULUMI_HOME"]
        and "python" in process.executable
    ]


def wait_until(condition: Callable[[], bool], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if condition():
            return True
        time.sleep(0.1)
    return False


def test_a_stack_is_created_updated_and_destroyed(pulumi: Pulumi, stack: str) -> None:
    first = up(pulumi)
    pulumi("config", "set", "count", "3")
    second = up(pulumi)
    output = pulumi("stack", "output", "count")
    destroyed = pulumi("destroy", "--yes", "--skip-preview")

    assert first.returncode == 0, first.stdout
    assert "+ 2 created" in second.stdout
    assert output.stdout == "3\n"
    assert "- 5 deleted" in destroyed.stdout
    assert "warning" not in (first.stdout + first.stderr).lower()


def test_a_logged_error_is_the_only_error_shown(pulumi: Pulumi, stack: str) -> None:
    pulumi("config", "set", "wrong", "yes")

    result = up(pulumi)

    assert result.returncode != 0
    diagnostics = result.stdout.partition("Diagnostics:")[2].partition("Resources:")[0]
    assert diagnostics.count("error:") == 1
    assert "error: size: 'x' is not a number" in diagnostics
    assert "Traceback" not in result.stdout + result.stderr


def test_a_failed_program_deletes_nothing_if_its_host_is_not_recognized(
    pulumi: Pulumi, stack: str
) -> None:
    assert up(pulumi).returncode == 0
    fault = (
        "from oxide_components.engine import host_errors, own_process",
        "host_errors._NEWER_NAME = 'renamed'",
        "own_process.owns_process = lambda: False",
        "own_process.fail_program('too big')",
    )
    pulumi("config", "set", "--plaintext", "fault", "; ".join(fault))

    result = up(pulumi)

    assert result.returncode != 0
    assert "too big" in result.stdout
    assert "::thing-0" in pulumi("stack", "export").stdout


@pytest.mark.parametrize(
    ("raised", "text", "tracebacks"),
    [
        ("pulumi.RunError('too big')", "error: too big\n", 0),
        ("KeyError('typo')", "KeyError: 'typo'\n", 1),
        ("Exception('invocation of f returned an error: context canceled')", "canceled\n", 1),
    ],
    ids=["RunError", "bug", "provider"],
)
def test_an_exception_of_the_program_is_shown_as_it_is(
    pulumi: Pulumi, stack: str, raised: str, text: str, tracebacks: int
) -> None:
    pulumi("config", "set", "raises", raised)

    result = up(pulumi)

    diagnostics = result.stdout.partition("Diagnostics:")[2]
    assert result.returncode != 0
    assert text in diagnostics
    assert diagnostics.count("Traceback") == tracebacks
    assert "AttributeError" not in diagnostics


@pytest.mark.parametrize(
    "error",
    [
        "pulumi.RunError('Resource monitor has terminated, shutting down')",
        "Exception('context canceled')",
        "Exception('Invoke: getProviderFromSource: context canceled')",
    ],
    ids=["monitor", "resource", "invoke"],
)
def test_a_request_that_the_failed_engine_cancels_adds_no_error(
    pulumi: Pulumi, stack: str, error: str
) -> None:
    pulumi("config", "set", "raises", error)

    result = up(pulumi)

    assert result.returncode != 0
    assert "Traceback" not in result.stdout + result.stderr
    assert "shutting down" not in result.stdout


def test_an_interrupted_run_ends_without_traceback(
    pulumi: Pulumi, stack: str, env: dict[str, str]
) -> None:
    pulumi("config", "set", "size", "slow")
    with pulumi("up", "--yes", "--skip-preview", background=True) as engine:
        assert wait_until(lambda: any("toy.py" in command for command in helpers(env)), 30)
        engine.send_signal(signal.SIGINT)
        output, _ = engine.communicate(timeout=30)

    assert engine.returncode != 0
    assert "Traceback" not in output
    assert wait_until(lambda: helpers(env) == [], 5)


def test_recover_ends_the_orphans_of_a_killed_engine(
    pulumi: Pulumi, stack: str, env: dict[str, str]
) -> None:
    def runs(name: str) -> bool:
        return any(name in command for command in helpers(env))

    pulumi("config", "set", "size", "slow")
    with pulumi("up", "--yes", "--skip-preview", background=True) as engine:
        assert wait_until(lambda: runs("toy.py"), 30)
        engine.kill()

        # It may only just be starting.
        assert wait_until(lambda: not runs("toy.py"), 20), helpers(env)
        with chdir(env["PWD"]):
            end_orphans()
        assert helpers(env) == []
        engine.communicate()


def test_the_host_names_the_plugins_of_the_installed_sdks() -> None:
    info = language_pb2.ProgramInfo(root_directory=str(paths.ROOT), program_directory=".")
    info.options.update({"virtualenv": sys.prefix})
    request = language_pb2.GetRequiredPackagesRequest(info=info)
    with subprocess.Popen(
        [paths.BIN / "pulumi-language-python"], stdout=subprocess.PIPE, text=True
    ) as host:
        assert host.stdout is not None
        with grpc.insecure_channel(f"127.0.0.1:{host.stdout.readline().strip()}") as channel:
            runtime = language_pb2_grpc.LanguageRuntimeStub(channel)
            required = runtime.GetRequiredPackages(request).packages
        host.terminate()

    assert {(package.name, package.version.removeprefix("v")) for package in required} >= {
        ("hcloud", version("pulumi-hcloud")),
        ("talos", version("pulumiverse-talos")),
        ("kubernetes", version("pulumi-kubernetes")),
    }


def recorded_resources(pulumi: Pulumi) -> list[tuple[str, list[str]]]:
    """The size and errors of each resource in the state."""
    exported = json.loads(pulumi("stack", "export").stdout)["deployment"]
    return [
        (resource["outputs"]["size"], resource.get("initErrors", []))
        for resource in exported["resources"]
        if resource["type"] == "toy:index:Thing"
    ]


def test_an_unfinished_creation_is_recorded_and_resumed(pulumi: Pulumi, stack: str) -> None:
    pulumi("config", "set", "size", "half")
    failed = up(pulumi)
    recorded = recorded_resources(pulumi)
    pulumi("config", "set", "size", "small")
    second = up(pulumi)

    assert failed.returncode != 0
    assert recorded == [("small", ["it broke on the way"])]
    assert "~ 1 updated" in second.stdout
    assert recorded_resources(pulumi) == [("small", [])]


def test_an_unfinished_update_is_resumed_even_after_a_revert(pulumi: Pulumi, stack: str) -> None:
    up(pulumi)
    pulumi("config", "set", "size", "half")
    assert up(pulumi).returncode != 0
    pulumi("config", "set", "size", "small")

    assert "~ 1 updated" in up(pulumi).stdout
    assert "updated" not in up(pulumi).stdout


@pytest.mark.parametrize(
    ("size", "text"),
    [("refused", "error: too big; use small\n"), ("impossible", "error: KeyError: 'impossible'\n")],
)
def test_an_error_of_a_life_cycle_is_one_line(
    pulumi: Pulumi, stack: str, size: str, text: str
) -> None:
    pulumi("config", "set", "size", size)

    output = up(pulumi).stdout

    assert text in output
    assert "Traceback" not in output
    assert recorded_resources(pulumi) == []


def test_a_secret_input_is_encrypted_in_the_state(pulumi: Pulumi, stack: str) -> None:
    up(pulumi)

    assert "planted" not in pulumi("stack", "export").stdout
    assert "planted" in pulumi("stack", "export", "--show-secrets").stdout


def test_a_lab_stops_when_its_owner_process_is_killed(tmp_path: Path) -> None:
    serve = f"from lab.instance import running\nwith running({str(tmp_path)!r}): print('on', flush=True); input()"
    owner = subprocess.Popen(
        [str(paths.PYTHON), "-c", serve],
        cwd=paths.ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    assert owner.stdout is not None
    assert owner.stdout.readline() == "on\n"
    lab = Lab(tmp_path)
    assert lab.running()

    owner.kill()
    owner.communicate()
    deadline = time.monotonic() + 30
    while any(daemon.running() for daemon in lab.daemons) and time.monotonic() < deadline:
        time.sleep(0.1)
    assert not any(daemon.running() for daemon in lab.daemons)
