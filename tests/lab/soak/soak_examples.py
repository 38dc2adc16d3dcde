"""examples/minimal, production and web, with the commands of their READMEs."""

import json
import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.instance import Lab
from tests.lab.helpers.addons import objects
from tests.lab.helpers.examples import CHARTS, EXAMPLES, readme_commands, web_stack
from tests.lab.helpers.packages import copied_package
from tests.lab.helpers.stacks import Stack, run_shell
from tests.support import ROOT, production_example
from tests.support.fakes.servers.object_storage import (
    ACCESS_KEY,
    REGION,
    SECRET_KEY,
    object_storage,
)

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
    project = shutil.copytree(EXAMPLES / example, clone / "examples" / example, dirs_exist_ok=True)
    readme = (project / "README.md").read_text()
    lines = (_production_readme() if example == "production" else readme).splitlines()
    install, init, *others = (line.strip() for line in lines if line.startswith("    "))
    # The dependencies are those of the tests: pip would take a minute to install them.
    monkeypatch.setenv("PIP_NO_DEPS", "1")
    installed = run_shell(lab, project, install)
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
    process = run_shell(lab, project, "\n".join(script), lab.token)
    stack = Stack(lab, project, name)

    assert process.returncode == 0, process.stdout
    assert len(stack.consistent_nodes()) == nodes
    if example == "production":
        status = run_shell(lab, project, ".venv/bin/oxide status --json --timeout 20").stdout
        assert [gap["name"] for gap in json.loads(status)["production_gaps"]] == ["local state"]
    stack.set("deletionProtection", False)
    stack.up()
    stack.destroy()
    assert stack.cloud_objects() == {}


def test_the_address_of_the_web_example_outlives_its_cluster(lab: Lab, tmp_path: Path) -> None:
    """official_charts.py installs the charts for which this test has empty ones."""
    charts = shutil.copytree(CHARTS / "cert-manager", tmp_path / "charts" / "cert-manager").parent
    for name in ("cert-manager-webhook-hetzner", "flux-operator", "flux-instance"):
        (charts / name).mkdir()
        (charts / name / "Chart.yaml").write_text(f"apiVersion: v2\nname: {name}\nversion: 0.0.0\n")
    stack = web_stack(lab, tmp_path, "web", charts)
    *_, unprotect, destroy = readme_commands("web")

    def address_of_gateway() -> str | None:
        (gateway,) = objects(stack, "gateways")
        annotations = gateway["spec"]["infrastructure"]["annotations"]
        id_ = annotations["load-balancer.hetzner.cloud/public-net-ipv4"]
        return stack.cloud.primary_ips.get_by_id(int(id_)).ip

    stack.ok("up", "--yes")
    address = stack.outputs()["ingressAddress"]
    assert address_of_gateway() == address
    assert "has deletion protection" in run_shell(lab, stack.project, destroy).stdout
    assert len(stack.consistent_nodes()) == 2

    process = run_shell(lab, stack.project, f"{unprotect}\n{destroy}")
    assert process.returncode == 0, process.stdout
    assert stack.cloud_objects() == {}

    for file in stack.project.glob("*config.secret"):
        file.unlink()
    stack.up()
    assert address_of_gateway() == address

    program = stack.project / "__main__.py"
    program.write_text(re.sub(r"(protect|protection)=True", r"\1=False", program.read_text()))
    stack.up()
    stack.destroy()
    assert stack.cloud.primary_ips.get_by_name("web-ingress") is None
