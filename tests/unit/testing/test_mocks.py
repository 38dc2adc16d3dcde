"""`oxide_components.testing`, as the unit tests of a user's own program use it."""

import asyncio
import os
import runpy
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from ipaddress import ip_address, ip_network
from pathlib import Path
from string import Template
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
import pulumi_kubernetes as kubernetes
import pytest

import oxide_components as oxide
from oxide_components import testing
from oxide_components.cluster.identity import admin_address
from oxide_components.common.facts.versions import DEFAULT_KUBERNETES_VERSION
from oxide_components.common.mocked import is_offline
from tests.support import ROOT
from tests.support.fakes.servers.serving import serving
from tests.support.recipes import code
from tests.support.recording import record

_, _, _SECTION = (ROOT / "docs" / "project.md").read_text().partition("## Testing your program")
TEST, MOCKS = code(_SECTION, "python")
SERVER = "hcloud:index/server:Server"
REAL_TOKEN = "t" * 64
SMALL: Any = {"control_planes": 1, "workers": 1}


@pytest.fixture
def http_requests(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    """A shell with a token and talosctl. Lists the requests to Hetzner, S3 and icanhazip."""
    seen: list[str] = []

    class Counting(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            seen.append(self.path)
            self.send_error(401)

        def log_message(self, *_: Any) -> None:
            pass

    tool = tmp_path / "tools" / "talosctl"
    tool.parent.mkdir()
    tool.write_text('#!/bin/sh\n: > "$0.ran"\nexit 1\n')
    tool.chmod(0o755)
    with serving(HTTPServer(("127.0.0.1", 0), Counting)) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        monkeypatch.setenv("HCLOUD_TOKEN", REAL_TOKEN)
        monkeypatch.setenv("HCLOUD_ENDPOINT", url)
        monkeypatch.setenv("PATH", str(tool.parent))
        monkeypatch.setattr(admin_address, "_IPV4_SERVICE", f"{url}/address")
        yield seen
    assert not tool.with_suffix(".ran").exists()


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A project of the template, with the stack `prod`."""
    folder = tmp_path / "prod"
    folder.mkdir()
    shutil.copy(ROOT / "template" / "__main__.py", folder)
    text = Template((ROOT / "template" / "Pulumi.yaml").read_text())
    (folder / "Pulumi.yaml").write_text(text.substitute(PROJECT="prod", DESCRIPTION="A cluster"))
    (folder / "Pulumi.prod.yaml").write_text(
        "config:\n  hcloud:token: {secure: v1:abc}\n  prod:workers: 1\n  prod:controlPlanes: 1\n"
    )
    monkeypatch.chdir(folder)
    return folder


def _python(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, *arguments],
        env={**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.slow
def test_the_example_test_in_the_manual_passes(project: Path, http_requests: list[str]) -> None:
    (project / "test_cluster.py").write_text(TEST)

    process = _python("-m", "pytest", "-q", "-W", "error")

    assert (process.returncode, process.stderr) == (0, ""), process.stdout
    assert "1 passed" in process.stdout
    assert len(TEST.splitlines()) <= 10
    assert http_requests == []


def test_the_example_mocks_in_the_manual_return_their_values(project: Path) -> None:
    (project / "__main__.py").write_text(
        "import pulumi, pulumi_hcloud\n"
        "kind = 'random:index/randomPassword:RandomPassword'\n"
        "pulumi.export('password', pulumi.CustomResource(kind, 'db', {'result': None}).result)\n"
        "pulumi.export('key', pulumi_hcloud.get_ssh_key(name='me').id)\n"
    )
    scope: dict[str, Any] = {"testing": testing}

    exec(MOCKS, scope)  # noqa: S102  the project's own manual

    assert scope["stack"].outputs == {"password": "hunter2", "key": 42}
    with pytest.raises(Exception, match=r"no result for .*getSshKey\. Pass one: testing\.Mocks"):
        testing.run("__main__.py")


def test_the_server_counts_the_requests_of_a_program_that_is_not_offline(
    http_requests: list[str],
) -> None:
    record(lambda: oxide.Cluster("demo", {**SMALL, "admin_cidrs": ["203.0.113.7/32"]}))

    assert http_requests


@pytest.mark.parametrize("admin_cidrs", [None, ["current"]])
def test_a_mocked_cluster_with_all_features_sends_no_requests(
    http_requests: list[str], admin_cidrs: Any
) -> None:
    keys = {"accessKey": {"secure": "v1:abc"}, "secretKey": {"secure": "v1:def"}}
    bucket = {"endpoint": os.environ["HCLOUD_ENDPOINT"], "bucket": "etcd", **keys}
    config = {
        "controlPlanes": 1,
        "workers": 1,
        "adminCidrs": admin_cidrs,
        "fallbackServerTypes": ["cpx32"],
        "workerPools": [{"name": "auto", "autoscale": {"min": 0, "max": 2}}],
        "talos": {"patches": {"all": [{"machine": {"env": {"KEY": {"secure": "v1:abc"}}}}]}},
        "backup": {"restoreFrom": "s3://etcd/demo/latest", "bucket": bucket},
        "credentials": {"generation": 3},
        "cilium": {"encryption": "ipsec", "gatewayApi": True},
        "addons": {"cloudController": True, "csi": {"encryptedStorageClass": True}},
    }

    def program() -> None:
        cluster = oxide.Cluster("demo", oxide.load_config())
        oxide.WorkerPool("late", {"join": cluster.join, "count": 1})

    stack = testing.run(program, config=config)

    assert http_requests == []
    assert len(stack.of_type(SERVER)) == 3
    assert REAL_TOKEN not in str(stack.registrations)
    assert stack.named("demo-hcloud").secret_inputs


GUIDE = """
import asyncio
import pulumi
from oxide_components import testing

class Plain(pulumi.runtime.Mocks):
    def new_resource(self, args):
        return [args.name + "_id", args.inputs]
    def call(self, args):
        return {{}}

asyncio.set_event_loop(asyncio.new_event_loop())
pulumi.runtime.set_mocks({mocks}(), preview={preview})
import oxide_components as oxide

@pulumi.runtime.test
def test():
    cluster = oxide.Cluster("demo", {{"control_planes": 1, "workers": 0}})
    return cluster.nodes[0]["server"].server_type.apply(print)

try:
    test()
except pulumi.RunError as error:
    print(error)
"""


@pytest.mark.slow
@pytest.mark.parametrize("preview", [False, True])
def test_the_mocks_of_pulumis_guide_get_advice_that_works(
    http_requests: list[str], preview: bool
) -> None:
    plain, advised = (
        _python("-c", GUIDE.format(mocks=mocks, preview=preview))
        for mocks in ("Plain", "testing.Mocks")
    )

    assert plain.returncode == 0, plain.stderr
    assert "set_mocks(oxide_components.testing.Mocks())" in plain.stdout
    assert (advised.stdout, advised.returncode) == ("cx33\n", 0), advised.stderr
    assert http_requests == []


def test_own_resources_get_outputs_beside_a_composed_cluster() -> None:
    def program() -> None:
        example = ROOT / "examples/from-components/__main__.py"
        plane = runpy.run_path(str(example), run_name="__main__")["plane"]
        networks = [hcloud.ServerNetworkArgs(subnet_id=plane.join["subnet_id"])]
        bastion = hcloud.Server("bastion", server_type="cx23", networks=networks)
        provider = kubernetes.Provider("apps", kubeconfig=plane.kubeconfig)
        shop = kubernetes.core.v1.Namespace("shop", opts=pulumi.ResourceOptions(provider=provider))
        pulumi.export("own", [bastion.name, shop.metadata.name, bastion.ipv4_address])

    mocks = testing.Mocks({"bastion": {"ipv4Address": "192.0.2.9"}})
    stack = testing.run(program, config={"talosVersion": "v1.14.7"}, mocks=mocks)

    assert stack.outputs["own"] == ["bastion", "shop", "192.0.2.9"]
    versions = stack.outputs["versions"]
    assert (versions["talos"], versions["kubernetes"]) == ("v1.14.7", DEFAULT_KUBERNETES_VERSION)
    assert stack.secret_outputs == {"kubeconfig", "talosconfig", "join"}
    assert stack.named("apps").secret_inputs == {"kubeconfig"}
    with pytest.raises(LookupError, match=f"also pass a type: {SERVER}"):
        stack.named("cp-1")
    with pytest.raises(LookupError, match="the names are bastion, cp-1"):
        stack.named("cp-9", SERVER)


def test_workers_get_addresses_of_their_subnet() -> None:
    args = {**SMALL, "network": {"worker_subnet": "10.0.4.0/24"}}

    stack = testing.run(lambda: pulumi.export("nodes", oxide.Cluster("a", args).outputs["nodes"]))

    assert ip_address(stack.outputs["nodes"][1]["privateAddress"]) in ip_network("10.0.4.0/24")


def test_the_config_is_read_from_the_project_and_stack_files(project: Path) -> None:
    stack = testing.run("__main__.py", stack="prod", config={"workers": 2})

    names = sorted(server.inputs["name"] for server in stack.of_type(SERVER))
    assert names == ["prod-cp-1", "prod-worker-1", "prod-worker-2"]
    assert stack.named("cluster-csi").type == "kubernetes:helm.sh/v3:Release"
    assert stack.named("cluster-oxide").inputs["hcloud_token"] == "mock-secret"
    assert not any("plain text" in warning for warning in stack.warnings)
    with pytest.raises(pulumi.RunError, match=r"pord has no file .*pord\.yaml; .* omit `stack`"):
        testing.run("__main__.py", stack="pord", config={"workers": 2})


def test_errors_are_raised_and_leave_nothing_behind(project: Path) -> None:
    def state() -> object:
        config = pulumi.Config("prod").get("controlPlanes")
        return signal.getsignal(signal.SIGINT), threading.active_count(), config, [*sys.path]

    before = state()

    with pytest.raises(pulumi.RunError, match="controlPlanes: 2"):
        testing.run("__main__.py", config={"controlPlanes": 2})
    with pytest.raises(pulumi.RunError, match="is not part of a complete cluster"):
        testing.run(lambda: oxide.Network("network", {}))
    with pytest.raises(ZeroDivisionError):
        testing.run(lambda: oxide.Cluster("demo", SMALL).endpoint.apply(lambda _: 1 / 0))

    assert state() == before
    assert not is_offline()


def test_each_run_imports_the_modules_of_the_project_again(project: Path) -> None:
    (project / "__main__.py").write_text("import infra\n")
    (project / "infra.py").write_text(
        "import pulumi\npulumi.export('size', pulumi.Config().get('size'))\npulumi.log.warn('hm')\n"
    )

    runs = [testing.run("__main__.py", config={"size": size}) for size in ("s", "m")]

    assert [(run.outputs["size"], run.warnings) for run in runs] == [("s", ["hm"]), ("m", ["hm"])]


def test_an_asynchronous_program_is_awaited() -> None:
    async def program() -> None:
        await asyncio.sleep(0)
        pulumi.export("late", True)

    assert testing.run(program).outputs == {"late": True}
