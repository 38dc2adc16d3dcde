"""
`make acceptance` with the lab's Hetzner in place of the real one: only endpoint, token and settings
differ.
"""

import json
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from hcloud import Client

from lab.api import call, clear_faults, plan_fault, reset_request_counts
from lab.instance import Lab, running
from tests.acceptance.cluster import Cluster
from tests.acceptance.destroy import destroy
from tests.acceptance.privacy import Privacy
from tests.acceptance.project import contents
from tests.acceptance.report import OPEN_QUESTIONS, Report
from tests.acceptance.settings import NAME, Options
from tests.acceptance.steps import Recorder
from tests.acceptance.stopping import Stop
from tests.acceptance.type_changes import change_type
from tests.acceptance.workspace import CommandError, Workspace
from tests.lab.helpers.addons import ADDON_SETTINGS
from tests.lab.helpers.node_lab import OLDER_KUBERNETES_VERSION
from tests.lab.helpers.verify_command import only
from tests.support import ROOT

WORKER = f"{NAME}-worker-1"

DATABASE = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: data}
spec:
  containers: [{name: box, image: lab/box:1}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""


@pytest.fixture(scope="module")
def own_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """A fresh lab that no other test has used."""
    with running(tmp_path_factory.mktemp("acceptance")) as lab:
        yield lab


@pytest.fixture
def cloud(own_lab: Lab) -> Client:
    clear_faults(own_lab)
    # Each run starts with Hetzner's full hourly allowance, as in a new project.
    reset_request_counts(own_lab)
    plan_fault(own_lab, {"kind": "listed_unavailable", "server_type": "cx*"})
    return Client(token=own_lab.token, api_endpoint=own_lab.endpoint)


@pytest.fixture
def environment(own_lab: Lab, tmp_path: Path) -> Iterator[dict[str, str]]:
    settings = {
        "kubernetesVersion": OLDER_KUBERNETES_VERSION,
        "adminCidrs[0]": "127.0.0.0/8",
        "adminCidrs[1]": "203.0.113.7/32",
        "rollout.nodeTimeout": "150",
        "cilium.chart": "./lab/charts/cilium",
        **{
            f"addons.{name}.chart": ADDON_SETTINGS[name]["chart"]
            for name in ("cloudController", "csi")
        },
    }
    # This proxy refuses the lookup of the user's IP address, which a diagnosis may try.
    with socket.socket() as proxy:
        proxy.bind(("127.0.0.1", 0))
        proxy_url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        yield {
            **own_lab.env(),
            **dict.fromkeys(("https_proxy", "HTTPS_PROXY"), proxy_url),
            "TMPDIR": str(tmp_path),
            "ACCEPTANCE_YES": "1",
            "ACCEPTANCE_SETTINGS": json.dumps(settings),
            # The pods of emulated nodes run nothing.
            "ACCEPTANCE_SKIP": only("nodes", "image", "mtu").removeprefix("--skip="),
            "ACCEPTANCE_REPORT": str(tmp_path / "report.md"),
        }


@pytest.fixture(autouse=True)
def _nothing_is_left(cloud: Client, tmp_path: Path) -> Iterator[None]:
    before = contents(cloud)
    yield
    assert contents(cloud) == before
    assert list(tmp_path.glob(f"oxide-{NAME}-*")) == []


class Run:
    """A running `make acceptance`."""

    def __init__(self, environment: dict[str, str]) -> None:
        self.report = Path(environment["ACCEPTANCE_REPORT"])
        self.log = self.report.with_name("terminal.log")
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "tests.acceptance"],
                cwd=ROOT,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def wait_for(self, condition: Callable[[], object]) -> None:
        while not condition():
            assert self.process.poll() is None, self.log.read_text()
            time.sleep(0.2)

    def wait_for_text(self, text: str) -> None:
        self.wait_for(lambda: text in self.log.read_text())

    def output(self, code: int) -> str:
        assert self.process.wait(3600) == code, self.log.read_text()
        return self.log.read_text()


def _block_address(lab: Lab, cloud: Client, run: Run, node: str) -> None:
    run.wait_for(lambda: cloud.servers.get_by_name(node))
    address = cloud.servers.get_by_name(node).public_net.ipv4.ip
    plan_fault(lab, {"kind": "blocked_address", "address": address})


def test_a_project_that_is_not_empty_is_rejected(cloud, environment) -> None:
    network = cloud.networks.create("mine", "10.0.0.0/16")

    output = Run(environment).output(1)

    assert output.startswith(f"the project is not empty: network mine (id {network.id}); use ")
    network.delete()


def test_the_quota_and_the_price_are_shown_before_the_confirmation(environment) -> None:
    output = Run(environment | {"ACCEPTANCE_YES": ""}).output(1)

    assert "5 servers, up to 20 cores, 10 primary IPs" in output
    assert re.search(r"at most \d\.\d0 EUR", output)
    assert output.endswith("Continue? [y/N] nothing was created\n")


def test_a_refused_type_of_the_user_ends_the_run_early(own_lab, environment) -> None:
    plan_fault(own_lab, {"kind": "unsupported_location", "server_type": "cx43", "count": 0})

    output = Run(environment | {"ACCEPTANCE_OTHER_TYPE": "cx43,cpx32"}).output(1)

    assert re.search("Hetzner refused cx43 .*ACCEPTANCE_OTHER_TYPE", output)
    assert "create 3 control planes" not in output


def test_a_whole_run_passes_despite_stock_quota_and_boot_faults(
    own_lab, cloud, environment
) -> None:
    plan_fault(own_lab, {"kind": "sold_out", "server_type": "cx*"})
    plan_fault(own_lab, {"kind": "limit", "servers": 5, "cores": 20, "primary_ips": 10})
    run = Run(environment)
    _block_address(own_lab, cloud, run, WORKER)
    run.wait_for_text("find a type of another family")
    plan_fault(own_lab, {"kind": "never_boots", "server": WORKER, "count": 1})

    summary = run.output(0).splitlines()[-1]

    assert re.fullmatch("passed after .*; nothing is left", summary)
    statuses = call(own_lab, "GET", "/_lab/requests")["statuses"]
    print(f"Hetzner's responses by status: {statuses}")
    assert "429" not in statuses
    report = run.report.read_text()
    top = report.partition("\n## ")[0]
    assert f"oxide replace {WORKER} --new-address" in top
    assert re.search(r"^  .*oxide:index:Node .*waiting for", run.log.read_text(), re.MULTILINE)
    assert "## Warnings of successful updates" in report
    assert re.search("DID NOT BOOT after the change cpx32 -> ccx13.* worked: ", top)
    assert "| cpx22 | cpx32 | yes | yes |" in report
    assert "| cpx32 | ccx13 | NO | open: the firmware " in report
    assert re.search(rf"\| {WORKER} \| cpx22 -> cpx32 \| kept: \w{{12}} \| ", report)
    for step in ("restore an etcd snapshot", "reconnect", "scale down"):
        assert re.search(rf"\| {step}.* \| done \|", report)
    for step in ("upgrade", "scale-down"):
        assert re.search(rf"\| {step} \| 0 of \d\d+ \| 0.0 s \|", report)
    assert f"| mtu |{' passed |' * 6}" in report
    assert f"| egress |{' skipped |' * 6}" in report
    assert report.count(f"{NAME}-cp-3 healthy") == 3
    assert all(question in report for question in OPEN_QUESTIONS)
    assert own_lab.token not in report


def test_a_failed_installation_and_destroy_are_reported_with_a_cleanup_command(
    own_lab, cloud, environment
) -> None:
    plan_fault(own_lab, {"kind": "install_fails", "server": "*"})
    refusal = {"method": "DELETE", "path": "/firewalls", "status": 422, "code": "invalid_input"}
    plan_fault(own_lab, {"kind": "error", "count": 0, **refusal})
    run = Run(environment)
    _block_address(own_lab, cloud, run, f"{NAME}-cp-2")

    command = run.output(1).splitlines()[-1]

    # The token was only in the environment of `make acceptance`.
    shell = {name: value for name, value in environment.items() if not name.startswith("HCLOUD_")}
    (state,) = run.report.parent.glob(f"oxide-{NAME}-*")
    assert subprocess.run(["sh", "-c", command], env=shell, check=False).returncode == 1
    assert state.stat().st_mode & 0o077 == 0
    assert Run(environment).output(1).splitlines()[-1] == command
    clear_faults(own_lab)
    subprocess.run(["sh", "-c", command], env=shell, check=True)
    report = run.report.read_text()
    assert re.search(f"{NAME}-cp-1 keeps Talos .*no space left on device", report)
    assert "`oxide diagnose` after this error" in report
    assert re.search(
        rf"{WORKER}: talosctl service\n(.*\n)+? +10\.0\.1\.\d+ +kubelet +Running", report
    )
    assert "-m tests.acceptance.destroy" in report
    assert re.search(r"\| talosctl \| .*v1\.", report)
    assert "invalid_input" in report.partition("## Error: destroy")[2]
    assert own_lab.token not in report
    assert "203.0.113.7" not in report


@pytest.mark.parametrize("server", ["trial-2", "x86", "cp-1"])
def test_after_ctrl_c_everything_is_destroyed(cloud, environment, server) -> None:
    run = Run(environment)
    run.wait_for(lambda: cloud.servers.get_by_name(f"{NAME}-{server}"))
    run.process.send_signal(signal.SIGINT)
    run.wait_for_text(", failed: interrupted\ndestroy ... ")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        run.process.send_signal(number)

    summary = run.output(1).splitlines()[-1]

    assert re.fullmatch("FAILED after .*; nothing is left", summary)
    assert run.report.read_text().count("Open: the run ended before this.") == 4


@pytest.fixture
def cluster(own_lab, cloud, environment, tmp_path, monkeypatch) -> Iterator[Cluster]:
    """A stack for single steps of the run."""
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    workspace = Workspace.create(Stop(3600))
    workspace.create_stack(own_lab.token, own_lab.endpoint)
    workspace.configure(Options.from_environment().stack_settings())
    yield Cluster(
        cloud, Recorder(workspace, Report("lab"), Privacy([], {}), tmp_path / "report.md")
    )
    destroy(workspace, cloud)
    shutil.rmtree(workspace.directory)


def test_a_refused_type_change_and_a_failed_boot_do_not_fail_the_run(
    own_lab, cloud, cluster
) -> None:
    """The nodes have a fallback type, and the destroy finds a server missing."""
    plan_fault(own_lab, {"kind": "sold_out", "server_type": "cx*"})
    cluster.up({"controlPlanes": "1", "fallbackServerTypes[0]": "cpx32"})
    cluster.run("kubectl", "create", "deployment", "web", "--image=registry.k8s.io/pause:3.10")

    change_type(cluster, "cx43")
    plan_fault(own_lab, {"kind": "never_boots", "server": WORKER, "count": 2})
    change_type(cluster, "cpx42")

    refused, locked = cluster.recorder.report.type_changes
    assert refused.answer == "open: Hetzner refused the change"
    assert locked.unlock_answer == "NO"
    assert locked.is_rolled_back
    assert f"oxide replace {WORKER}" in locked.rollback_commands
    assert cluster.recorder.report.has_passed
    cloud.servers.get_by_name(WORKER).delete().wait_until_finished()


def test_a_locked_worker_and_a_retained_encrypted_volume_are_cleaned_up(
    own_lab, cloud, cluster
) -> None:
    """The fixtures destroy the cluster, and check that nothing is left."""
    cluster.up({"controlPlanes": "1", "rollout.nodeTimeout": "30"})
    cluster.run("kubectl", "apply", "-f", "-", stdin=DATABASE)
    cluster.run("kubectl", "wait", "--for=condition=Ready", "pod/data", "--timeout=3m")
    pv = cluster.run("kubectl", "get", "pv", "-o=name").strip()
    cluster.run("kubectl", "patch", pv, '-p={"spec": {"persistentVolumeReclaimPolicy": "Retain"}}')
    cluster.run("kubectl", "delete", "pod/data", "pvc/data")
    plan_fault(own_lab, {"kind": "never_boots", "server": WORKER, "count": 1})

    with pytest.raises(CommandError, match=f"waiting for {WORKER} to boot"):
        cluster.up({"controlPlaneServerType": "cx33", "workerServerType": "cx43"})

    assert "hcloud-csi-encryption" in cluster.run("kubectl", "get", pv, "-o=yaml")
    assert len(cloud.volumes.get_all()) == 1


def test_a_refused_order_is_repeated_and_reported(own_lab, cluster) -> None:
    plan_fault(own_lab, {"kind": "no_stock", "count": 1})

    cluster.up({"controlPlanes": "1", "workers": "0", "talos.image": "os=talos"})

    cluster.check(1)
    assert "repeats the update once" in cluster.recorder.text("passed")
