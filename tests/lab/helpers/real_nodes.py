"""Clusters of real Talos nodes with the real Cilium, and what runs on them."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from hashlib import sha256
from pathlib import Path

import pytest

from lab import paths
from lab.instance import Lab, running
from lab.kernel import has_wireguard
from lab.tools.real_nodes import TALOS_VERSION, missing
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack, make_stack
from tests.support.fakes.servers.vault import vault

_MISSING = missing()

needs_real_nodes = [
    pytest.mark.real_nodes,
    pytest.mark.skipif(bool(_MISSING), reason=f"real nodes need {' and '.join(_MISSING)}"),
]

ROUTER = "10.0.0.1"
MOCK_PORT = 8088


def deployment(name: str, *command: str, **spec: object) -> dict[str, object]:
    """One pod of the lab's small program."""
    container = {"name": name, "image": "lab/box:1", "command": command}
    pod = {"terminationGracePeriodSeconds": 1, "containers": [container], **spec}
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {"replicas": 1, "selector": {"matchLabels": {"app": name}}, "template": template},
    }


APPLICATION = (
    deployment("hello", "/bin/serve", "8080", "here"),
    {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "hello"},
        "spec": {"selector": {"app": "hello"}, "ports": [{"port": 80, "targetPort": 8080}]},
    },
    deployment(
        "client",
        "/bin/wait",
        tolerations=[{"operator": "Exists"}],
        nodeSelector={"node-role.kubernetes.io/control-plane": ""},
    ),
)
"""A service, and a client on a control plane."""


@pytest.fixture(scope="module")
def real_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """A lab whose servers run the real Talos. LAB_KEEP=1 keeps its directory and logs."""
    directory = tmp_path_factory.mktemp("real")
    try:
        with vault() as variables, running(directory / "state", real_nodes=True) as lab:
            os.environ.update(variables)
            yield lab
        # A cgroup can only be removed after its last process has exited.
        assert cgroups(lab.state_dir) == []
    finally:
        if not os.environ.get("LAB_KEEP"):
            shutil.rmtree(directory, ignore_errors=True)


def cgroups(state: Path) -> list[Path]:
    """The cgroups of the lab with this state directory."""
    name = sha256(str(state / "nodes").encode()).hexdigest()[:8]
    return list(Path("/sys/fs/cgroup").rglob(f"oxide-lab-{name}"))


def make_real_stack(lab: Lab, project: Path, **settings: object) -> Stack:
    """A cluster that is up: one control plane and one worker unless the settings say otherwise."""
    defaults = {"controlPlanes": "1", "workers": "1", "talosVersion": TALOS_VERSION}
    if not has_wireguard():
        settings = {"cilium.encryption": "none", **settings}
    stack = make_stack(
        lab, project, "real", cilium__chart="./.lab/real/chart", **defaults | settings
    )
    (stack.project / ".lab").symlink_to(paths.LAB)
    stack.up()
    assert cgroups(lab.state_dir)
    return stack


def is_service_reachable(stack: Stack) -> bool:
    """Whether the client eventually reaches the Service by its DNS name."""
    # After a boot, Cilium compiles its programs for a minute, or several on a busy machine.
    stack.kubectl("rollout", "status", "deploy/client", "--timeout=9m")
    # Retry: after a restore, the status comes from the snapshot and does not reflect the pods.
    return eventually("an answer", lambda: get(stack, "http://hello/"), 9 * 60) == "here"


def get(stack: Stack, url: str) -> str:
    """Fetch a URL from the client pod on a control plane."""
    return stack.kubectl("exec", "deploy/client", "--", "/bin/get", url).strip()


def mock(lab: Lab) -> AbstractContextManager[None]:
    """Run a mock HTTP server on the router of every network."""
    serve = ["bash", "-c", 'exec -a serve "$0" "$@"', str(paths.REAL_NODES / "lab-box")]
    return at_routers(lab, *serve, str(MOCK_PORT), "mock")


@contextmanager
def at_routers(lab: Lab, *command: str) -> Iterator[None]:
    """Runs a server at the routers of all networks."""
    servers = [subprocess.Popen(["nsenter", f"--net={fd}", *command]) for fd in _networks(lab)]
    try:
        yield
    finally:
        for server in servers:
            server.kill()
            server.wait()


def in_network(lab: Lab, address: str, *command: str) -> None:
    """Run a command in the network namespace of the node or router with this IP address."""

    def run(namespace: Path, *words: str) -> str:
        return subprocess.check_output(["nsenter", f"--net={namespace}", *words], text=True)

    (matching,) = (
        namespace
        for namespace in _networks(lab)
        if f" {address}/32 " in run(namespace, "ip", "address")
    )
    run(matching, *command)


def _networks(lab: Lab) -> list[Path]:
    daemon = lab.daemons[0].running()
    assert daemon is not None
    descriptors = Path(f"/proc/{daemon.pid}/fd").iterdir()
    return list({os.readlink(fd): fd for fd in descriptors if _is_network(fd)}.values())


def _is_network(fd: Path) -> bool:
    try:
        return os.readlink(fd).startswith("net:")
    except OSError:
        return False


def responds(stack: Stack, url: str) -> bool:
    """Whether the client pod gets a response from the URL."""
    try:
        return bool(get(stack, url))
    except AssertionError:
        return False
