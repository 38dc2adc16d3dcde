"""
`make acceptance` with the lab's Hetzner in place of the real one: only endpoint, token and settings
differ.
"""

import json
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from hcloud import Client

from lab.api import clear_faults, plan_fault
from lab.instance import Lab, running
from tests.acceptance.project import contents
from tests.acceptance.report import OPEN_QUESTIONS
from tests.acceptance.settings import NAME
from tests.support import ROOT

from .addons import ALL
from .talos_support import OLDER_KUBERNETES_VERSION
from .verifying import only


@pytest.fixture(scope="module")
def own_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """A fresh lab that no other test has used."""
    with running(tmp_path_factory.mktemp("acceptance")) as lab:
        yield lab


@pytest.fixture
def cloud(own_lab: Lab) -> Client:
    clear_faults(own_lab)
    plan_fault(own_lab, {"kind": "listed_unavailable", "server_type": "cx*"})
    return Client(token=own_lab.token, api_endpoint=own_lab.endpoint)


def _start(lab: Lab, folder: Path) -> subprocess.Popen[str]:
    settings = {
        "kubernetesVersion": OLDER_KUBERNETES_VERSION,
        "adminCidrs[0]": "127.0.0.0/8",
        "cilium.chart": "./lab/charts/cilium",
        **{f"addons.{name}.chart": ALL[name]["chart"] for name in ("cloudController", "csi")},
    }
    variables = {
        "ACCEPTANCE_YES": "1",
        "ACCEPTANCE_SETTINGS": json.dumps(settings),
        # The pods of emulated nodes run nothing.
        "ACCEPTANCE_SKIP": only("nodes", "image", "mtu").removeprefix("--skip="),
        "ACCEPTANCE_REPORT": str(folder / "report.md"),
    }
    return subprocess.Popen(
        [sys.executable, "-m", "tests.acceptance"],
        cwd=ROOT,
        env={**lab.env(), **variables},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def test_a_project_that_holds_something_is_rejected(
    own_lab: Lab, cloud: Client, tmp_path: Path
) -> None:
    network = cloud.networks.create("mine", "10.0.0.0/16")
    before = contents(cloud)
    process = _start(own_lab, tmp_path)
    said, _ = process.communicate(timeout=60)

    assert process.returncode == 1
    assert said.startswith(f"the project is not empty: network mine (id {network.id}); use ")
    assert contents(cloud) == before
    network.delete()


def test_a_refused_type_ends_the_run_before_the_cluster_is_created(
    own_lab: Lab, cloud: Client, tmp_path: Path
) -> None:
    plan_fault(own_lab, {"kind": "unsupported_location", "server_type": "cx43", "count": 0})
    before = contents(cloud)
    process = _start(own_lab, tmp_path)
    said, _ = process.communicate(timeout=120)

    assert process.returncode == 1
    assert "Hetzner refused cx43 (set another type in ACCEPTANCE_OTHER_TYPE)\n" in said
    assert "create 3 control planes" not in said
    assert contents(cloud) == before


def test_a_whole_life_passes_and_leaves_nothing(
    own_lab: Lab, cloud: Client, tmp_path: Path
) -> None:
    before = contents(cloud)
    process = _start(own_lab, tmp_path)
    said, _ = process.communicate(timeout=1200)

    *_, summary = said.splitlines()
    assert summary.startswith("passed after "), said
    assert summary.endswith("; nothing is left")
    report = (tmp_path / "report.md").read_text()
    assert f"| mtu |{' passed |' * 5}" in report
    assert f"| egress |{' skipped |' * 5}" in report
    for change in ("cx33 -> cx43", "cx43 -> cpx32"):
        assert re.search(rf"\| {NAME}-worker-2 \| {change} \| kept: \w{{12}} \| ", report)
    assert report.count(f"{NAME}-cp-3 healthy") == 5
    assert all(question in report for question in OPEN_QUESTIONS)
    assert own_lab.token not in report
    assert process.returncode == 0
    assert contents(cloud) == before


def test_after_ctrl_c_everything_is_destroyed(own_lab: Lab, cloud: Client, tmp_path: Path) -> None:
    before = contents(cloud)
    process = _start(own_lab, tmp_path)
    while cloud.servers.get_by_name(f"{NAME}-cp-1") is None:
        assert process.poll() is None, process.communicate()[0]
        time.sleep(0.2)
    process.send_signal(signal.SIGINT)
    said, _ = process.communicate(timeout=600)

    assert ", failed: interrupted\ndestroy ... " in said
    *_, summary = said.splitlines()
    assert summary.startswith("FAILED after "), said
    assert (tmp_path / "report.md").read_text().count("Open: the run ended before this.") == 3
    assert summary.endswith("; nothing is left")
    assert process.returncode == 1
    assert contents(cloud) == before
