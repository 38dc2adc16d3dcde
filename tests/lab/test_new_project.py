"""A project of somebody's own, as README makes it. The tests build on each other."""

import re
import shlex
import sys
from pathlib import Path

import pytest

from lab.instance import Lab

from .addons import deploy_web
from .stacks import Stack, ready_rows, typed

ROOT = Path(__file__).parents[2]


def _without_gnu_tools(folder: Path) -> str:
    """A shell line after which the tools fail that behave differently on macOS."""
    stubs = folder.parent / "stubs"
    stubs.mkdir(exist_ok=True)
    for name in ("sed", "realpath"):
        (stubs / name).write_text(f"#!/bin/sh\necho {name} is not portable >&2\nexit 1\n")
        (stubs / name).chmod(0o755)
    # Bypass the shim of a version manager, which can call those tools itself.
    (stubs / "python3").unlink(missing_ok=True)
    (stubs / "python3").symlink_to(Path(sys.executable).resolve())
    return f"export PATH={shlex.quote(str(stubs))}:$PATH"


@pytest.fixture(scope="module")
def project(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Stack:
    """The cluster that README's commands make, typed as they stand there, but smaller."""
    _, _, section = (ROOT / "README.md").read_text().partition("\n## A cluster at Hetzner\n")
    clone, new, *others = re.findall(r"^    (\S.*)$", section.partition("\n## ")[0], re.MULTILINE)
    assert clone.startswith("git clone ")
    assert new.startswith("oxide/bin/new prod && ")
    folder = tmp_path_factory.mktemp("own") / "my clusters"
    folder.mkdir()
    (folder / "oxide").symlink_to(ROOT)
    new = new.replace("new prod", "new prod --yes --config=controlPlanes=1 --config=workers=1")
    (site,) = (ROOT / ".venv").glob("lib/python*/site-packages")
    charts = ROOT / "lab" / "charts"
    settings = {
        **{"hcloud:endpoint": lab.endpoint, "adminCidrs[0]": "127.0.0.0/8"},
        **{"deletionProtection": "false", "talos.image": "os=talos"},
        "cilium.chart": charts / "cilium",
        "addons.cloudController.chart": charts / "hcloud-cloud-controller-manager",
        "addons.csi.chart": charts / "hcloud-csi",
        "addons.csi.encryptedStorageClass": "true",
    }
    for_the_lab = " ".join(f"'--plaintext={key}={value}'" for key, value in settings.items())
    script = [
        _without_gnu_tools(folder),
        # What Oxide depends on comes from the virtualenv of these tests.
        "export PIP_NO_DEPS=1",
        new,
        f"echo {site} > $(echo .venv/lib/python*/site-packages)/dependencies.pth",
        "pulumi config set --secret hcloud:token",
        f"pulumi config set-all --path {for_the_lab}",
        *others,
    ]
    done = typed(lab, folder, "\n".join(script), lab.token)
    assert done.returncode == 0, done.stdout
    assert ready_rows(done.stdout) == 2
    return Stack(lab, folder / "prod", "prod")


def test_load_balancers_and_volumes_work_after_the_first_up(project: Stack) -> None:
    deploy_web(project)


def test_a_second_call_replaces_oxide_alone(project: Stack) -> None:
    def files() -> dict[str, bytes]:
        return {
            file.name: file.read_bytes() for file in project.project.iterdir() if file.is_file()
        }

    before = files()
    script = "oxide/bin/new prod && cd prod && .venv/bin/pip install --quiet --no-deps -r requirements.txt"
    folder = project.project.parent
    done = typed(project.lab, folder, f"{_without_gnu_tools(folder)}\n{script}")
    after = files()

    assert done.returncode == 0, done.stdout
    (old,) = before.keys() - after.keys()
    (new,) = after.keys() - before.keys()
    assert new != old
    assert after["requirements.txt"].decode() == f"-c oxide-constraints.txt\n./{new}\n"
    (installed,) = project.project.glob(".venv/lib/python*/site-packages/oxide_components-*")
    assert new.startswith(installed.name.removesuffix(".dist-info") + "-")
    # The provider records the new build, so that colleagues with the old one are stopped.
    assert project.planned() == {("update", "pulumi:providers:oxide"): 1}
    assert project.up().changes == {"updated": 1}


def test_it_is_destroyed_with_what_pods_have_ordered(project: Stack) -> None:
    project.destroy()

    assert project.cloud.servers.get_all(label_selector="cluster=prod") == []
    assert project.cloud.load_balancers.get_all() == []
