"""examples/minimal and examples/production, with the commands of their READMEs."""

import shlex
import shutil
from pathlib import Path

import pytest

from lab.instance import Lab

from .examples import EXAMPLES
from .packages import ROOT, copied_package
from .stacks import Stack, typed

CHARTS = ROOT / "lab" / "charts"
ADDONS = {
    "addons.cloudController.chart": CHARTS / "hcloud-cloud-controller-manager",
    "addons.csi.chart": CHARTS / "hcloud-csi",
}


@pytest.mark.parametrize(
    ("example", "name", "nodes"), [("minimal", "dev", 2), ("production", "prod", 6)]
)
def test_an_example_creates_its_cluster(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, example: str, name: str, nodes: int
) -> None:
    clone = copied_package(tmp_path / "clone")
    project = shutil.copytree(EXAMPLES / example, clone / "examples" / example)
    lines = (project / "README.md").read_text().splitlines()
    install, init, *others = (line.strip() for line in lines if line.startswith("    "))
    # The dependencies are those of the tests: pip would take a minute to install them.
    monkeypatch.setenv("PIP_NO_DEPS", "1")
    installed = typed(lab, project, install)
    assert installed.returncode == 0, installed.stdout
    (site,) = project.glob(".venv/lib/python*/site-packages")
    (dependencies,) = (ROOT / ".venv").glob("lib/python*/site-packages")
    (site / "dependencies.pth").write_text(str(dependencies))
    settings = {
        **{"hcloud:endpoint": lab.endpoint, "adminCidrs[0]": "127.0.0.0/8"},
        **{"deletionProtection": "false", "cilium.chart": CHARTS / "cilium"},
        **(ADDONS if example == "production" else {}),
    }
    script = [init]
    if example == "production":
        # A chart cannot be set below the value `true`.
        script += ["pulumi config rm --path addons.cloudController"]
    for_the_lab = shlex.join(f"--plaintext={key}={value}" for key, value in settings.items())
    script += [f"pulumi config set-all --path {for_the_lab}", *others]
    done = typed(lab, project, "\n".join(script), lab.token)
    stack = Stack(lab, project, name)

    assert done.returncode == 0, done.stdout
    assert len(stack.agreed()) == nodes
    stack.destroy()
    assert stack.cloud_objects() == {}
