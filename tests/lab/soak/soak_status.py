"""
`oxide status` and `oxide plan --refresh` on five nodes, through failures and an expiry.

The tests build on each other. Each screen is saved in pytest's temporary directory.
"""

import base64
import json
import re
import shlex
import socket
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from lab.api import clear_faults, plan_fault
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import HEALTHY, Stack, findings_in

DRIFT = "plan", "--refresh", "--detailed-exitcode"
UP = "up", "--yes", "--skip-preview"


@pytest.fixture(scope="module", autouse=True)
def _environment() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch, socket.socket() as refusing:
        # The look-up of the own IP address ends at this proxy.
        refusing.bind(("127.0.0.1", 0))
        for name in ("HTTPS_PROXY", "https_proxy"):
            patch.setenv(name, f"http://127.0.0.1:{refusing.getsockname()[1]}")
        patch.setenv("COLUMNS", "120")
        yield


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("shop", controlPlanes=3, workers=2, talosVersion="v1.15.1")
    stack.up()
    return stack


def _screen(stack: Stack, name: str, code: int) -> str:
    start = time.monotonic()
    process = stack.oxide("status")
    took = time.monotonic() - start
    fixes = stack.diagnose().stdout
    text = f"$ oxide status  # {took:.1f} s\n{process.stdout}{process.stderr}\n$ oxide diagnose\n{fixes}"
    (stack.project.parent / f"status-{name}.txt").write_text(text)
    assert process.returncode == code, text
    assert max(map(len, process.stdout.splitlines())) <= 120
    return process.stdout


def _plan(stack: Stack, code: int) -> str:
    process = stack.oxide(*DRIFT)
    assert process.returncode == code, process.stdout + process.stderr
    return process.stdout


def test_an_untouched_cluster_is_healthy_and_has_no_drift(stack: Stack) -> None:
    assert "Cluster shop: healthy" in _screen(stack, "healthy", 0)
    _plan(stack, 0)


def test_manual_changes_are_reported_as_drift_and_repaired(stack: Stack) -> None:
    stack.kubectl("-n", "kube-system", "delete", "daemonset", "cilium")
    assert re.search(r"cilium +DaemonSet +- +missing", _screen(stack, "without-cilium", 1))
    patch = json.dumps({"machine": {"sysctls": {"vm.swappiness": "1"}}})
    stack.talosctl("-n", "10.0.0.12", "patch", "machineconfig", "--patch", patch)
    firewall = stack.cloud.firewalls.get_by_name("shop-worker")
    firewall.set_rules(firewall.rules[1:])
    plan = _plan(stack, 2)

    for name in ("shop-cp-2", "update firewall shop-worker", "DaemonSet cilium"):
        assert name in plan, plan
    assert "shop-cp-2: has a different machine config (machine.sysctls" in stack.diagnose().stdout
    stack.ok(*UP, "--refresh")
    assert HEALTHY in stack.assert_healthy()


def test_a_closed_firewall_makes_health_and_drift_unknown(stack: Stack) -> None:
    firewall = stack.cloud.firewalls.get_by_name("shop-control-plane")
    for action in firewall.set_rules([]):
        action.wait_until_finished()
    assert "health unknown" in _screen(stack, "closed-firewall", 1)
    assert "drift unknown" in _plan(stack, 1)

    (finding,) = findings_in(stack.diagnose("--json").stdout)
    stack.ok(*shlex.split(finding["next_step"].split("`")[1])[1:], "--yes")
    assert HEALTHY in stack.assert_healthy()


def _expire(stack: Stack) -> None:
    """Reissue both client certificates in the state with an expiry in the past."""
    outputs = stack.outputs()
    state = stack.state(plain=True)
    for config, field, ca in (
        ("kubeconfig", "client-certificate-data", "k8s"),
        ("talosconfig", "crt", "os"),
    ):
        (text,) = re.findall(rf"{field}: (\S+)", outputs[config])
        old = x509.load_pem_x509_certificate(base64.b64decode(text))
        pem = base64.b64decode(outputs["join"]["machine_secrets"]["certs"][ca]["key"])
        key = serialization.load_pem_private_key(pem.replace(b"ED25519 ", b""), None)
        end = datetime.now(UTC).replace(tzinfo=None) - timedelta(days=1)
        builder = x509.CertificateBuilder(
            old.issuer,
            old.subject,
            old.public_key(),
            1,
            end - timedelta(days=365),
            end,
            list(old.extensions),
        )
        new = builder.sign(key, None if isinstance(key, Ed25519PrivateKey) else hashes.SHA256())
        state = state.replace(
            text, base64.b64encode(new.public_bytes(serialization.Encoding.PEM)).decode()
        )
    file = stack.project / "expired.json"
    file.write_text(state)
    stack.ok("stack", "import", "--file", str(file))


def test_expired_credentials_are_renewed_as_advised(stack: Stack) -> None:
    _expire(stack)
    notice = "kubeconfig and talosconfig expired on"
    assert notice in _screen(stack, "expired", 1)
    assert notice in stack.oxide("access").stderr

    assert notice in stack.ok("up", "--yes").text
    assert stack.oxide("access").returncode == 0
    assert HEALTHY in stack.assert_healthy()
    stack.kubectl("-n", "kube-system", "delete", "configmap", "cilium-config")
    assert "ConfigMap cilium-config" in stack.ok(*UP, "--refresh").text


def test_status_reports_a_failed_upgrade_and_an_unfinished_removal(stack: Stack) -> None:
    plan_fault(stack.lab, {"kind": "image_not_found", "server": "shop-cp-2"})
    stack.set_all({"talosVersion": "v1.15.2", "workers": 1})
    assert stack.run(*UP).code != 0
    text = _screen(stack, "failed-upgrade", 1)

    assert "has Talos v1.15.1 instead of v1.15.2" in text
    assert "shop-worker-2: was removed from the settings" in text
    assert stack.outputs()["versions"]["talos"] == "v1.15.1"
    clear_faults(stack.lab)
    stack.set("rollout.pause", True)
    stack.up()
    assert stack.outputs()["versions"]["talos"] == "v1.15.1"
    _screen(stack, "paused", 0)

    stack.unset("rollout.pause")
    stack.up()
    assert stack.outputs()["versions"]["talos"] == "v1.15.2"
    assert stack.up().changes == {}
    eventually("the cluster is healthy", lambda: stack.diagnose().returncode == 0)


def test_status_of_a_hundred_nodes_takes_under_15_seconds(new_stack: Callable[..., Stack]) -> None:
    large = new_stack("large", controlPlanes=3, workers=97, podCidr="10.0.128.0/17")
    large.ok(*UP, "--parallel=16")
    start = time.monotonic()
    process = large.oxide("status")

    assert process.returncode == 0, process.stdout
    assert time.monotonic() - start < 15
    _screen(large, "hundred", 0)
