"""The reasons that Talos reports when a node or its API server has not started."""

import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from oxide_components.clients.talos import etcd
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.startup import startup_obstacle, stopped_component
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.bootstrap.api_gate_props import ApiGateProps
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.errors import OxideError
from oxide_components.provider.bootstrap import api_gate
from tests.support.fakes.nodes.cluster import service_text
from tests.support.fakes.nodes.controller_log import KUBELET, attempt
from tests.support.recording import KUBECONFIG

NODE = Endpoint(name="demo-cp-1", private_address="10.0.0.11", public_address="192.0.2.1")
POD = "kube-system/kube-apiserver-demo-cp-1"
CONTAINER = f"{POD}:kube-apiserver:51c7aad7a089"
NO_TIME = service_text(waits="Waiting for time sync")
NO_CERTIFICATE = "error: open /system/secrets/etcd/admin.crt: no such file or directory"

Answers = Callable[[dict[str, str]], Talosctl]


def containers(state: str) -> str:
    return (
        "NODE        NAMESPACE   ID   IMAGE   PID   STATUS\n"
        f"10.0.0.11   k8s.io   {POD}   registry.k8s.io/pause:3.10   2382   SANDBOX_READY\n"
        f"10.0.0.11   k8s.io   └─ {CONTAINER}   registry.k8s.io/kube-apiserver:v1.36.8   0   {state}\n"
    )


CRASHING = {
    "service etcd": service_text(),
    "service kubelet": service_text(),
    "containers": containers("CONTAINER_EXITED"),
    f"logs {CONTAINER}": (
        "10.0.0.11: 2026-12-26T10:00:00.1Z stderr F I1226 10:00:00.1    1 server.go:150] Version\n"
        '10.0.0.11: 2026-12-26T10:00:00.2Z stderr F E1226 10:00:00.2    1 run.go:72] "command failed" '
        'err="invalid value hunter-2 for --oidc-client-id"\n'
        "10.0.0.11: 2026-12-26T10:00:00.3Z stderr F I1226 10:00:00.3    1 server.go:9] stopped\n"
    ),
    "get machineconfig v1alpha1 -o yaml": (
        "spec: 'cluster: {apiServer: {extraArgs: {oidc-client-id: hunter-2}}}'"
    ),
}


@pytest.fixture
def talos(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Answers]:
    """A talosctl that prints these answers. It fails with one that begins with `error`."""
    script = tmp_path / "talosctl"
    script.touch(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))
    with Talosctl("context: demo") as talosctl:

        def answering(answers: dict[str, str]) -> Talosctl:
            script.write_text(
                f"#!{sys.executable} -IS\nimport sys\n"
                'words = " ".join(word for word in sys.argv[1:] if not word.startswith("--"))\n'
                f'text = {answers!a}.get(words, "error: no route to host")\n'
                'sys.exit(text) if text.startswith("error") else sys.stdout.buffer.write(text.encode())\n'
            )
            return talosctl

        yield answering


def _obstacle(talosctl: Talosctl, *, is_control_plane: bool = True) -> str:
    node = TalosNode(talosctl, NODE.name, NODE.private_address, [NODE])
    return startup_obstacle(node, is_control_plane=is_control_plane)


def test_a_waiting_etcd_is_reported_with_its_event_and_not_a_missing_file(talos: Answers) -> None:
    talosctl = talos({"etcd status": NO_CERTIFICATE, "service etcd": NO_TIME})

    assert etcd.unhealthy_reasons(talosctl, [NODE]) == [
        "demo-cp-1: etcd is not running on demo-cp-1 (Waiting: Waiting for time sync)"
    ]


def test_the_error_of_a_running_etcd_is_kept(talos: Answers) -> None:
    talosctl = talos({"etcd status": "error: no leader", "service etcd": service_text()})

    (reason,) = etcd.unhealthy_reasons(talosctl, [NODE])
    assert reason.endswith("no leader")


def test_a_waiting_kubelet_is_reported_with_its_event(talos: Answers) -> None:
    obstacle = _obstacle(talos({"service kubelet": NO_TIME}), is_control_plane=False)

    assert obstacle == "kubelet is not running on demo-cp-1 (Waiting: Waiting for time sync)"


IMAGE = "ghcr.io/siderolabs/kubelet:v1.36.8"
QUOTING = {
    "service kubelet": service_text(
        f'Failed to run pre stage: failed to pull "{IMAGE}": Head "https://mirror.test/hunter-2/v2"'
    ),
    "get machineconfig v1alpha1 -o yaml": (
        f'spec: \'{{image: "{IMAGE}", mirror: "https://mirror.test/hunter-2", label: stage}}\''
    ),
}


def test_an_event_is_shown_without_the_values_of_the_config(talos: Answers) -> None:
    talosctl = talos(QUOTING)
    obstacle = _obstacle(talosctl, is_control_plane=False)

    assert f'failed to pull "{IMAGE}"' in obstacle
    assert "hunter" not in obstacle
    assert TalosNode(talosctl, NODE.name, "10.0.0.11", [NODE]).service("kubelet").is_given_up


def test_an_event_is_shown_without_quoted_text_if_the_config_cannot_be_read(talos: Answers) -> None:
    talosctl = talos({"service kubelet": QUOTING["service kubelet"]})
    obstacle = _obstacle(talosctl, is_control_plane=False)

    assert obstacle.endswith(f'run pre stage: failed to pull "{IMAGE}": Head [secret])')


def test_a_crashing_api_server_is_reported_with_its_redacted_error(talos: Answers) -> None:
    assert _obstacle(talos(CRASHING)) == (
        'kube-apiserver exits on demo-cp-1: "command failed" '
        'err="invalid value [secret] for --oidc-client-id"'
    )


def test_a_running_or_unreachable_node_has_no_startup_obstacle(talos: Answers) -> None:
    assert _obstacle(talos({**CRASHING, "containers": containers("CONTAINER_RUNNING")})) == ""
    assert _obstacle(talos({})) == ""


@pytest.fixture
def new_gate(monkeypatch: pytest.MonkeyPatch) -> ApiGateProps:
    """The gate of a cluster whose Kubernetes API never answers."""

    class Refusing:
        servers = ("https://192.0.2.1:6443",)

        def not_ready_reason(self, _server: str) -> str:
            return "connection refused"

    monkeypatch.setattr(api_gate, "API_TIMEOUT", 0)
    monkeypatch.setattr(api_gate, "KubernetesApi", lambda _kubeconfig: Refusing())
    return ApiGateProps(cluster_name="demo", kubeconfig=KUBECONFIG, control_plane=NODE)


def test_an_api_startup_timeout_includes_the_cause(talos: Answers, new_gate: ApiGateProps) -> None:
    talos(CRASHING)

    with pytest.raises(OxideError, match="connection refused; kube-apiserver exits on demo-cp-1"):
        api_gate.ApiGateLifeCycle().create(new_gate)


NO_API_SERVER = {
    **CRASHING,
    "logs controller-runtime": "",
    "containers": "",
    "get machineconfig v1alpha1 -o yaml": (
        "spec: 'cluster: {apiServer: {image: registry.k8s.io/kube-apiserver:v1.36.99}}'"
    ),
}


@pytest.mark.parametrize(
    ("answers", "restore_from", "is_advised"),
    [
        ({}, None, True),
        ({"service kubelet": service_text("Failed to run pre stage: not found")}, None, True),
        ({}, "./etcd.db", False),
        ({"containers": containers("CONTAINER_RUNNING")}, None, False),
        ({"containers": containers("CONTAINER_EXITED")}, None, False),
        ({"containers": "error: no route to host"}, None, False),
        ({"service kubelet": NO_TIME}, None, False),
        ({"logs controller-runtime": "\n".join(attempt(KUBELET, "typo"))}, None, False),
    ],
    ids=["no container", "no kubelet", "restore", "firewall", "crash", "silent", "time", "patch"],
)
def test_a_destroy_is_advised_only_for_a_new_cluster_that_may_lack_its_images(
    talos: Answers,
    new_gate: ApiGateProps,
    answers: dict[str, str],
    restore_from: str | None,
    is_advised: bool,
) -> None:
    talos(NO_API_SERVER | answers)

    with pytest.raises(OxideError) as caught:
        api_gate.ApiGateLifeCycle().create(replace(new_gate, restore_from=restore_from))

    assert ("`pulumi destroy`" in str(caught.value)) == is_advised
    assert ("has Kubernetes v1.36.99" in str(caught.value)) == is_advised


def test_no_destroy_is_advised_once_the_api_has_answered(
    talos: Answers, new_gate: ApiGateProps
) -> None:
    talos(NO_API_SERVER)

    with pytest.raises(OxideError, match=r"whether its image can be pulled$"):
        api_gate.ApiGateLifeCycle().update(new_gate, replace(new_gate, addons=["csi"]))


def test_a_config_that_talos_cannot_apply_is_named_without_its_values(talos: Answers) -> None:
    log = "\n".join(attempt(KUBELET, 'time: invalid duration "hunter-2"'))
    talosctl = talos({**CRASHING, "logs controller-runtime": log})
    node = TalosNode(talosctl, NODE.name, NODE.private_address, [NODE])

    assert "invalid duration [secret]; correct" in startup_obstacle(node, is_control_plane=True)


def test_a_crash_is_found_by_a_talosctl_without_the_kubernetes_flag(
    talos: Answers, tmp_path: Path
) -> None:
    talosctl = talos(CRASHING)
    script = tmp_path / "talosctl"
    rejection = 'if "--kubernetes" in sys.argv: sys.exit("unknown flag: --kubernetes\\nUsage:")\n'
    script.write_text(script.read_text().replace("words =", f"{rejection}words ="))

    assert _obstacle(talosctl).startswith("kube-apiserver exits on demo-cp-1")


def test_another_error_is_not_repeated_with_a_flag_that_talosctl_1_13_lacks() -> None:
    node = Mock()
    node.ask.side_effect = [TalosError("no route", "no route"), TalosError("", "unknown flag")]

    with pytest.raises(TalosError, match="no route"):
        stopped_component(node)
