"""
`make acceptance` with the lab's Hetzner in place of the real one: only endpoint, token and settings
differ.
"""

import json
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from hcloud import Client

from lab.instance import Lab, running
from tests.acceptance import NAME, contents

from .talos_support import OLDER_KUBERNETES_VERSION


@pytest.fixture(scope="module")
def own_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """A fresh lab that no other test has used."""
    with running(tmp_path_factory.mktemp("acceptance")) as lab:
        yield lab


@pytest.fixture
def cloud(own_lab: Lab) -> Client:
    return Client(token=own_lab.token, api_endpoint=own_lab.endpoint)


def _start(lab: Lab) -> subprocess.Popen[str]:
    settings = {
        "kubernetesVersion": OLDER_KUBERNETES_VERSION,
        "adminCidrs[0]": "127.0.0.0/8",
        "cilium.chart": "./lab/charts/cilium",
    }
    return subprocess.Popen(
        [sys.executable, "-m", "tests.acceptance"],
        cwd=Path(__file__).parents[2],
        env={**lab.env(), "ACCEPTANCE_YES": "1", "ACCEPTANCE_SETTINGS": json.dumps(settings)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def test_a_project_that_holds_something_is_refused(own_lab: Lab, cloud: Client) -> None:
    network = cloud.networks.create("mine", "10.0.0.0/16")
    before = contents(cloud)
    process = _start(own_lab)
    said, _ = process.communicate(timeout=60)

    assert process.returncode == 1
    assert said.startswith(f"the project is not empty: network mine (id {network.id}); use ")
    assert contents(cloud) == before
    network.delete()


def test_a_whole_life_passes_and_leaves_nothing(own_lab: Lab, cloud: Client) -> None:
    before = contents(cloud)
    process = _start(own_lab)
    said, _ = process.communicate(timeout=1200)

    *_, summary = said.splitlines()
    assert summary.startswith("passed after "), said
    assert summary.endswith("; nothing is left")
    assert said.count(": firmware ") == 4 + 5
    assert "change the workers' type cx23 -> cpx22 ... " in said
    assert process.returncode == 0
    assert contents(cloud) == before


def test_after_ctrl_c_everything_is_destroyed(own_lab: Lab, cloud: Client) -> None:
    before = contents(cloud)
    process = _start(own_lab)
    while cloud.servers.get_by_name(f"{NAME}-cp-1") is None:
        assert process.poll() is None, process.communicate()[0]
        time.sleep(0.2)
    process.send_signal(signal.SIGINT)
    said, _ = process.communicate(timeout=600)

    assert ", failed: interrupted\ndestroy ... " in said
    *_, summary = said.splitlines()
    assert summary.startswith("FAILED after "), said
    assert summary.endswith("; nothing is left")
    assert process.returncode == 1
    assert contents(cloud) == before
