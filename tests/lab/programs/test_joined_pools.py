"""The installed package in users' projects: upgrading from the last release, and joining pools."""

import re
import shutil
from pathlib import Path

import pytest

from lab.instance import Lab
from oxide_components.commands.new.dependency import switch_to_pip
from tests.lab.helpers.availability import run_application
from tests.lab.helpers.examples import example_stack
from tests.lab.helpers.packages import copied_package, git_repository, uv
from tests.lab.helpers.released_state import untouched_nodes
from tests.lab.helpers.stacks import SERVER, Stack, run_shell
from tests.support import ROOT
from tests.support.released import LAST, WHEELS


@pytest.fixture(scope="module")
def cluster(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """
    The project that `pulumi new` creates from the template, with the wheel of Oxide's last release.
    """
    folder = tmp_path_factory.mktemp("installed")
    template = shutil.copytree(ROOT / "template", folder / "template")
    switch_to_pip(template)
    (template / "requirements.txt").write_text(f"{WHEELS[LAST]}\n")

    stack = Stack(lab, folder / "cluster", "demo")
    stack.project.mkdir()
    with pytest.MonkeyPatch.context() as patch:
        # Oxide's dependencies come from the tests' virtualenv.
        patch.setenv("PIP_NO_DEPS", "1")
        answers = ("--name=joining", "--stack=demo", "--config=controlPlanes=1")
        stack.ok("new", str(template), "--yes", "--offline", *answers, "--config=workers=1")
    (site,) = stack.project.glob(".venv/lib/python*/site-packages")
    (others,) = (ROOT / ".venv").glob("lib/python*/site-packages")
    # A path in a .pth file comes last on sys.path, and does not expose the checkout.
    (site / "dependencies.pth").write_text(str(others))

    charts = ROOT / "lab" / "charts"
    stack.configure(
        {
            "adminCidrs[0]": "127.0.0.0/8",
            "deletionProtection": False,
            "rollout.drainTimeout": 20,
            "cilium.chart": str(charts / "cilium"),
            "addons.cloudController.chart": str(charts / "hcloud-cloud-controller-manager"),
            "addons.csi.chart": str(charts / "hcloud-csi"),
        }
    )
    return stack


@pytest.fixture(scope="module")
def virtualenv(cluster: Stack) -> Path:
    """The virtualenv in which Oxide is installed."""
    return cluster.project / ".venv"


@pytest.fixture(scope="module")
def pool(cluster: Stack, virtualenv: Path) -> Stack:
    """The stack of another program."""
    pool = example_stack(
        cluster.lab, "pool-in-another-stack", virtualenv.parents[1], virtualenv, "batch"
    )
    pool.create({"cluster": "organization/joining/demo"})
    return pool


def test_the_template_makes_a_cluster_with_the_installed_package_alone(cluster: Stack) -> None:
    cluster.up()
    readme = (cluster.project / "README.md").read_text()
    access, nodes = re.findall(r"^    ((?:eval|kubectl) .*)$", readme, re.MULTILINE)
    shown = run_shell(cluster.lab, cluster.project, f"{access}\n{nodes}")

    assert shown.stdout.count(" Ready ") == 2, shown.stdout
    assert cluster.ready_nodes() == ["demo-cp-1", "demo-worker-1"]


def test_a_newer_oxide_touches_no_node_of_a_running_cluster(
    cluster: Stack, virtualenv: Path, tmp_path: Path, pool: Stack
) -> None:
    package = f"oxide-components @ git+{git_repository(copied_package(tmp_path)).as_uri()}"
    new = ("--no-deps", "--reinstall-package=oxide-components")
    uv("pip", "install", *new, "--python", virtualenv / "bin" / "python", package)
    # The cluster's stack still has the release's outputs.
    assert pool.planned()["create", SERVER] == 2
    with untouched_nodes(cluster):
        changes = cluster.up().changes
    # Labels, resources and state properties may be added.
    assert changes.keys() <= {"updated", "created"}

    assert cluster.up().changes == {}


def test_a_pool_joins_the_cluster_of_its_own_program(cluster: Stack) -> None:
    with (cluster.project / "__main__.py").open("a") as program:
        args = '{"join": cluster.join, "count": 1, "server_type": "cx33"}'
        program.write(f'oxide.WorkerPool("extra", {args})\n')
    cluster.up()

    assert cluster.ready_nodes() == ["demo-cp-1", "demo-extra-1", "demo-worker-1"]
    assert cluster.up().changes == {}


def test_a_pool_of_another_program_joins_shrinks_and_leaves(cluster: Stack, pool: Stack) -> None:
    others = ["demo-cp-1", "demo-extra-1", "demo-worker-1"]
    planned = pool.ok("preview", "--diff").text
    pool.up()

    assert re.search(r'name *: "demo-batch-1"', planned)
    assert cluster.ready_nodes() == ["demo-batch-1", "demo-batch-2", *others]
    status = pool.oxide("status", "--timeout=20")
    assert status.returncode == 0, status.stdout + status.stderr

    pool.set("count", 1)
    assert pool.planned()["delete", SERVER] == 1
    run_application(cluster, replicas=8, budget=8)
    # With this flag, the engine continues with deletions after any failure.
    blocked = pool.run("up", "--yes", "--skip-preview", "--continue-on-error")
    assert (
        "demo-batch-2 has not been removed from the cluster, so its server was not deleted"
        in blocked.text
    )
    assert cluster.ready_nodes() == ["demo-batch-1", "demo-batch-2", *others]
    cluster.kubectl("delete", "poddisruptionbudgets", "--all")
    pool.up()
    # No Node object is left behind.
    assert sorted(cluster.nodes()) == ["demo-batch-1", *others]

    pool.destroy()
    assert sorted(cluster.nodes()) == others


def test_a_full_destroy_drains_no_node(cluster: Stack) -> None:
    run = cluster.destroy()

    assert "drain" not in run.text
    assert cluster.cloud.servers.get_all(label_selector="cluster=demo") == []
