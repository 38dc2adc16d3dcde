"""Copies of the projects in examples/, outside the checkout."""

import os
import re
import shutil
import sys
import time
from itertools import takewhile
from pathlib import Path

from lab.instance import Lab
from tests.lab.helpers.cilium_agents import gateway_manifest
from tests.lab.helpers.packages import uv
from tests.lab.helpers.stacks import Stack, run_shell
from tests.support import ROOT

EXAMPLES = ROOT / "examples"
CHARTS = ROOT / "lab" / "charts"


def example_stack(lab: Lab, example: str, folder: Path, virtualenv: Path, name: str) -> Stack:
    """Return a stack, not yet created, in a copy of an example that uses this virtualenv."""
    project = shutil.copytree(EXAMPLES / example, folder / example)
    (project / ".venv").symlink_to(virtualenv)
    # `Stack.oxide` runs this script.
    shutil.copy(ROOT / "template" / "bin" / "oxide", project / "bin")
    return Stack(lab, project, name)


def virtualenv_with(wheel: Path, folder: Path) -> Path:
    """Create a virtualenv with this wheel. Its dependencies are those of the tests."""
    uv("venv", "--python", Path(sys.executable).resolve(), folder)
    install(wheel, folder)
    (site,) = folder.glob("lib/python*/site-packages")
    (dependencies,) = (ROOT / ".venv").glob("lib/python*/site-packages")
    (site / "dependencies.pth").write_text(str(dependencies))
    return folder


def install(wheel: Path, virtualenv: Path) -> None:
    """Install Oxide from a wheel, in place of any other version."""
    python = virtualenv / "bin" / "python"
    uv("pip", "install", "--no-deps", "--reinstall", "--python", python, wheel)


def with_charts_from(folder: str | Path, program: str) -> str:
    """Make the helper `chart` of a program install the unpacked charts in a folder."""
    local, count = re.subn(r"chart=\w+ if oci else name,", f'chart="{folder}/" + name,', program)
    local, more = re.subn(r"repository_opts=None if oci else .*", "", local)
    assert (count, more) == (1, 1)
    return local


def up_without_webhooks(stack: Stack) -> None:
    """Run `pulumi up`, and delete admission webhooks: kwok runs no pods that could respond."""
    kinds = "validatingwebhookconfigurations,mutatingwebhookconfigurations"
    with (stack.project / "up.log").open("w+") as log:
        run = stack.start("up", "--yes", "--skip-preview", output=log)
        while run.poll() is None:
            stack.kubectl("delete", kinds, "--all")
            time.sleep(0.5)
        log.seek(0)
        assert run.returncode == 0, log.read()


def web_stack(lab: Lab, folder: Path, name: str, charts: str | Path | None) -> Stack:
    """
    Create a small stack of examples/web with the settings of its README, without deploying it.

    OXIDE_GATEWAY_API can name a file with the official CRDs, in place of schemaless ones.
    """
    stack = example_stack(lab, "web", folder, ROOT / ".venv", name)
    program = stack.project / "__main__.py"
    # The lab has no DNS API.
    text = program.read_text().replace("hcloud.ZoneRrset(", "(lambda *_, **__: None)(")
    program.write_text(with_charts_from(charts, text) if charts else text)
    manifest = os.environ.get("OXIDE_GATEWAY_API") or gateway_manifest(stack.project)
    stack.create(
        {
            "controlPlanes": 1,
            "workers": 1,
            "adminCidrs[0]": "127.0.0.0/8",
            "talos.image": "os=talos",
            "cilium.chart": str(CHARTS / "cilium"),
            "cilium.gatewayApiManifest": str(manifest),
            "addons.cloudController.chart": str(CHARTS / "hcloud-cloud-controller-manager"),
        }
    )
    for command in (line for line in readme_commands("web") if "--secret dns:" in line):
        process = run_shell(lab, stack.project, command, lab.token)
        assert process.returncode == 0, process.stdout
    set_as_in_readme(stack, "web")
    return stack


def readme_commands(example: str) -> list[str]:
    lines = (EXAMPLES / example / "README.md").read_text().splitlines()
    return [line.strip() for line in lines if line.startswith("    ")]


def set_as_in_readme(stack: Stack, example: str) -> None:
    """Run the README's commands that set a plain value before the first update."""
    commands = takewhile(lambda command: command != "pulumi up", readme_commands(example))
    script = [line for line in commands if "config set" in line and "--secret" not in line]
    process = run_shell(stack.lab, stack.project, "\n".join(script))
    assert process.returncode == 0, process.stdout
