"""
Creates a cluster in a separate lab, and records the manual's pictures of it.

    .venv/bin/python -m scripts.pictures
"""

import os
import re
import shutil
import tempfile
from pathlib import Path

from lab import api
from lab.instance import Lab, running
from lab.paths import ROOT
from oxide_components.commands.new.first_settings import first_settings
from oxide_components.common.facts import versions
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack
from tests.support.fakes.servers.vault import vault

from .svg import svg
from .terminal import Terminal

IMAGES = ROOT / "docs" / "images"
OLD_TALOS = "v1.15.0"
NEW_TALOS = "v1.15.1"
BROKEN_NODE = "prod-worker-2"
CHART_VERSIONS = {
    "hcloud-cloud-controller-manager": versions.HCLOUD_CCM_CHART_VERSION,
    "hcloud-csi": versions.HCLOUD_CSI_CHART_VERSION,
}


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="oxide-pictures-") as folder, vault() as variables:
        os.environ.update(variables)
        with running(Path(folder, "state")) as lab:
            record_all(new_stack(lab, Path(folder, "prod")))


def record_all(stack: Stack) -> None:
    record(stack, "up", "pulumi up --yes --skip-preview --suppress-outputs", columns=140)
    record(stack, "status", "bin/oxide status")

    record(stack, "plan", f"pulumi config set talosVersion {NEW_TALOS}", "bin/oxide plan")
    stack.set("talosVersion", OLD_TALOS)

    api.plan_fault(stack.lab, {"kind": "dead", "server": BROKEN_NODE})
    eventually("the node is NotReady", lambda: BROKEN_NODE not in stack.ready_nodes())
    record(stack, "diagnose", "bin/oxide diagnose", exit_code=1)


def record(stack: Stack, name: str, *commands: str, columns: int = 100, exit_code: int = 0) -> None:
    terminal = Terminal(stack.project, stack.env, columns)
    for command in commands:
        terminal.run(command, exit_code)
    screen = terminal.text()
    for path in (stack.project.parent, ROOT, Path.home()):
        if str(path) in screen.plain:
            raise RuntimeError(f"the picture {name} shows the path {path}:\n{screen.plain}")
    file = IMAGES / f"{name}.svg"
    file.write_text(svg(screen, name, columns), "utf-8")
    print(f"wrote {file.relative_to(ROOT)}", flush=True)


def new_stack(lab: Lab, project: Path) -> Stack:
    """The project and settings of `oxide new prod`, with the checkout's virtualenv."""
    shutil.copytree(ROOT / "template", project)
    (project / "pyproject.toml").unlink()
    (project / ".venv").symlink_to(ROOT / ".venv")
    copy_charts(project / "charts")
    file = project / "Pulumi.yaml"
    text = file.read_text().replace("${PROJECT}", "prod")
    file.write_text(text.replace("toolchain: uv", "toolchain: pip"))
    settings = {
        "talosVersion": OLD_TALOS,
        "adminCidrs[0]": "127.0.0.0/8",
        "cilium.chart": "./charts/cilium",
        "addons.cloudController.chart": "./charts/hcloud-cloud-controller-manager",
        "addons.csi.chart": "./charts/hcloud-csi",
    }
    stack = Stack(lab, project, "prod")
    stack.create(first_settings(settings))
    return stack


def copy_charts(folder: Path) -> None:
    """Copy the lab's substitute charts, with the versions that a user's cluster gets."""
    shutil.copytree(ROOT / "lab" / "charts", folder)
    for name, version in CHART_VERSIONS.items():
        file = folder / name / "Chart.yaml"
        file.write_text(re.sub(r"(?m)^version: .*", f"version: {version}", file.read_text()))


if __name__ == "__main__":
    main()
