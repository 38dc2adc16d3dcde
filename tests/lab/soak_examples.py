"""examples/minimal and examples/production, with the commands of their READMEs."""

import json
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.instance import Lab
from tests import production_example
from tests.object_storage import ACCESS_KEY, REGION, SECRET_KEY, object_storage

from .examples import EXAMPLES
from .packages import ROOT, copied_package
from .stacks import Stack, typed

CHARTS = ROOT / "lab" / "charts"
ADDONS = {
    "addons.cloudController.chart": CHARTS / "hcloud-cloud-controller-manager",
    "addons.csi.chart": CHARTS / "hcloud-csi",
}


@pytest.fixture
def bucket() -> Iterator[dict[str, str]]:
    with object_storage("my-backups") as storage:
        yield {"backup.bucket.endpoint": storage.endpoint, "backup.bucket.region": REGION}


def _production_readme() -> str:
    """The lab has no DNS, so a load balancer replaces the API's hostname."""
    balancer = "set-all --path --plaintext api.loadBalancer=public --plaintext api.allowPublic=true"
    text = production_example.readme().replace("set apiHostname api.example.com", balancer)
    return text.replace("ACCESS_KEY", ACCESS_KEY).replace("SECRET_KEY", SECRET_KEY)


@pytest.mark.parametrize(
    ("example", "name", "nodes"), [("minimal", "dev", 2), ("production", "prod", 6)]
)
def test_an_example_creates_its_cluster(
    lab: Lab,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    bucket: dict[str, str],
    example: str,
    name: str,
    nodes: int,
) -> None:
    clone = copied_package(tmp_path / "clone")
    project = shutil.copytree(EXAMPLES / example, clone / "examples" / example)
    readme = (project / "README.md").read_text()
    lines = (_production_readme() if example == "production" else readme).splitlines()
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
        "cilium.chart": CHARTS / "cilium",
        **(ADDONS | bucket if example == "production" else {}),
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
    if example == "production":
        status = typed(lab, project, ".venv/bin/oxide status --json --timeout 20").stdout
        assert [one["name"] for one in json.loads(status)["production_gaps"]] == ["local state"]
    stack.set("deletionProtection", False)
    stack.up()
    stack.destroy()
    assert stack.cloud_objects() == {}
