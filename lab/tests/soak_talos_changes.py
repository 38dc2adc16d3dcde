"""The effects and validation of machine configs on emulated and real nodes."""

import json
import re
import subprocess
import time
from typing import Any

import pytest
import yaml

from tests.lab.helpers.node_lab import (
    ENDPOINT,
    Cluster,
    NodeLab,
    eventually,
    refusal,
)
from tests.lab.helpers.small_cluster import (
    CP,
    IDS,
    NAMES,
    WORKER,
    lab,
    make_cluster,
    ready,
    wait_for_logged_reason,
)

__all__ = ["lab"]

CONTROL_PLANE_TAINT = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}


@pytest.fixture(scope="module")
def cluster(lab: NodeLab, tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    return make_cluster(lab, tmp_path_factory)


def config_of(cluster: Cluster, node: str, *patches: dict[str, Any]) -> str:
    """The config of a node with changes."""
    return cluster.config("controlplane" if node == CP else "worker", NAMES[node], *patches)


def labels(cluster: Cluster, node: str) -> dict[str, str]:
    """Labels of a Node."""
    return dict(cluster.nodes()[NAMES[node]]["metadata"]["labels"])


def reboot(cluster: Cluster, node: str, *options: str) -> None:
    """Run `talosctl reboot` and wait until it finishes."""
    cluster.talosctl(node, "reboot", "--wait", "--timeout", "180s", *options)


def pod(cluster: Cluster, component: str) -> dict[str, Any]:
    """The mirror pod of a control plane component."""
    name = f"{component}-{NAMES[CP]}"
    return dict(json.loads(cluster.kubectl("-n", "kube-system", "get", "pod", name, "-o", "json")))


def is_ready(pod: dict[str, Any]) -> bool:
    """Whether a pod's Ready condition is true."""
    return any(
        c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", [])
    )


def taints(cluster: Cluster, node: str) -> list[dict[str, str]]:
    return list(cluster.nodes()[NAMES[node]]["spec"].get("taints", []))


@pytest.mark.parametrize("node", [CP, WORKER])
def test_the_live_config_is_readable_through_a_control_plane(cluster: Cluster, node: str) -> None:
    applied = list(yaml.safe_load_all(config_of(cluster, node)))
    assert cluster.live_config(node) == applied
    assert cluster.live_config(node, "persistent") == applied


def test_a_dry_run_shows_the_change_and_makes_none(cluster: Cluster) -> None:
    text = config_of(cluster, WORKER, {"machine": {"nodeLabels": {"example.org/zone": "a"}}})
    output = cluster.apply(WORKER, text, "--mode=no-reboot", "--dry-run")
    assert "Applied configuration without a reboot (skipped in dry-run)." in output
    assert "+        example.org/zone: a" in output
    assert cluster.live_config(WORKER) == list(yaml.safe_load_all(config_of(cluster, WORKER)))
    same = cluster.apply(WORKER, config_of(cluster, WORKER), "--mode=no-reboot", "--dry-run")
    assert "No changes." in same


def test_labels_and_annotations_are_added_and_removed_with_the_config(cluster: Cluster) -> None:
    patch = {
        "machine": {
            "nodeLabels": {"example.org/zone": "a", "node.kubernetes.io/instance-role": "web"},
            "nodeAnnotations": {"example.org/note": "b"},
        }
    }
    for node in (CP, WORKER):
        output = cluster.apply(node, config_of(cluster, node, patch), "--mode=no-reboot")
        assert "Applied configuration without a reboot" in output
        eventually("label", lambda n=node: labels(cluster, n).get("example.org/zone") == "a")
    metadata = cluster.nodes()[NAMES[WORKER]]["metadata"]
    assert metadata["labels"]["node.kubernetes.io/instance-role"] == "web"
    assert metadata["annotations"]["example.org/note"] == "b"
    for node in (CP, WORKER):
        cluster.apply(node, config_of(cluster, node), "--mode=no-reboot")
        eventually("no label", lambda n=node: "example.org/zone" not in labels(cluster, n))
    metadata = cluster.nodes()[NAMES[WORKER]]["metadata"]
    assert "example.org/note" not in metadata["annotations"]


def test_one_forbidden_label_blocks_all_new_labels_of_a_worker(
    lab: NodeLab, cluster: Cluster
) -> None:
    forbidden = "node-role.kubernetes.io/worker"
    patch = {"machine": {"nodeLabels": {forbidden: "", "example.org/zone": "a"}}}
    cluster.apply(WORKER, config_of(cluster, WORKER, patch), "--mode=no-reboot")
    reason = "is not allowed to modify labels: node-role.kubernetes.io/worker"
    wait_for_logged_reason(lab, cluster, IDS[WORKER], WORKER, reason)
    assert not {forbidden, "example.org/zone"} & set(labels(cluster, WORKER))
    assert re.search(r"HEALTH +OK", cluster.talosctl(WORKER, "service", "kubelet"))
    cluster.apply(CP, config_of(cluster, CP, patch), "--mode=no-reboot")
    eventually("control planes may", lambda: forbidden in labels(cluster, CP))
    for node in (CP, WORKER):
        cluster.apply(node, config_of(cluster, node), "--mode=no-reboot")
    eventually("no reason", lambda: "labels" not in lab.status(1002).get("message", ""))


def test_control_plane_taints_are_added_and_removed_with_the_config(cluster: Cluster) -> None:
    assert taints(cluster, CP) == [CONTROL_PLANE_TAINT]
    taint = {"key": "example.org/only", "value": "tests", "effect": "NoSchedule"}
    patch = {"machine": {"nodeTaints": {"example.org/only": "tests:NoSchedule"}}}
    cluster.apply(CP, config_of(cluster, CP, patch), "--mode=no-reboot")
    eventually("taint", lambda: taint in taints(cluster, CP))
    cluster.apply(CP, config_of(cluster, CP), "--mode=no-reboot")
    eventually("no taint", lambda: taints(cluster, CP) == [CONTROL_PLANE_TAINT])


def test_schedulable_control_planes_lose_their_taint_and_get_it_back(cluster: Cluster) -> None:
    patch = {"cluster": {"allowSchedulingOnControlPlanes": True}}
    cluster.apply(CP, config_of(cluster, CP, patch), "--mode=no-reboot")
    eventually("no taint", lambda: taints(cluster, CP) == [])
    cluster.apply(CP, config_of(cluster, CP), "--mode=no-reboot")
    eventually("taint", lambda: taints(cluster, CP) == [CONTROL_PLANE_TAINT])
    ready(cluster)


@pytest.mark.parametrize(
    "change",
    [
        {"extraConfig": {"maxPods": 200}},
        {"extraArgs": {"rotate-server-certificates": "true"}},
    ],
)
def test_a_kubelet_change_restarts_the_kubelet_without_a_reboot(
    lab: NodeLab, cluster: Cluster, change: dict[str, Any]
) -> None:
    before = len(lab.events())
    boot = cluster.boot_id(WORKER)
    text = config_of(cluster, WORKER, {"machine": {"kubelet": change}})
    cluster.apply(WORKER, text, "--mode=no-reboot")
    restart = f"{NAMES[WORKER]} kubelet: restarts"
    if not lab.is_real:
        eventually("restart", lambda: any(str(e).endswith(restart) for e in lab.events()[before:]))
    ready(cluster)
    assert cluster.boot_id(WORKER) == boot
    cluster.apply(WORKER, config_of(cluster, WORKER), "--mode=no-reboot")
    ready(cluster)


def test_a_node_gets_another_address_without_a_reboot(lab: NodeLab, cluster: Cluster) -> None:
    def addresses() -> list[str]:
        node_addresses = cluster.nodes()[NAMES[WORKER]]["status"]["addresses"]
        return [address["address"] for address in node_addresses]

    def is_public() -> bool:
        # A real node sees a different public IP address on its own interface.
        public = lab.is_real or lab.public(IDS[WORKER]) in addresses()
        return public and WORKER not in addresses()

    boot = cluster.boot_id(WORKER)
    other = {"nodeIP": {"validSubnets": ["0.0.0.0/0", "!10.0.0.0/8"]}}
    text = config_of(cluster, WORKER, {"machine": {"kubelet": other}})
    cluster.apply(WORKER, text, "--mode=no-reboot")
    eventually("the public address", is_public)
    cluster.apply(WORKER, config_of(cluster, WORKER), "--mode=no-reboot")
    eventually("the private address", lambda: WORKER in addresses())
    ready(cluster)
    assert cluster.boot_id(WORKER) == boot


def test_settings_of_a_component_restart_its_pod_with_a_new_version(
    lab: NodeLab, cluster: Cluster
) -> None:
    component = "kube-controller-manager"
    version = "talos.dev/config-version"
    before = pod(cluster, component)
    assert is_ready(before)
    events = len(lab.events())
    text = config_of(cluster, CP, {"cluster": {"controllerManager": {"extraArgs": {"v": "1"}}}})
    watch = subprocess.Popen(
        [
            *("kubectl", f"--kubeconfig={cluster.kubeconfig}", "-n", "kube-system", "get", "pods"),
            *("-l", f"k8s-app={component}", "--watch", "-o", "json"),
        ],
        executable=str(cluster.binary("kubectl")),
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
    )
    assert watch.stdout
    assert watch.stdout.readline() == "{\n"
    cluster.apply(CP, text, "--mode=no-reboot")
    eventually(
        "a ready pod with the new version",
        lambda: (
            (p := pod(cluster, component))["metadata"]["annotations"][version]
            != before["metadata"]["annotations"][version]
            and is_ready(p)
        ),
    )
    watch.terminate()
    watch_output, _ = watch.communicate(timeout=20)
    assert '"ready": false' in watch_output
    if not lab.is_real:
        steps = [e.detail for e in lab.events()[events:] if e.kind == "static-pod"]
        restarted = {step.partition(" restarts")[0] for step in steps if " restarts" in step}
        assert restarted == {component}
    assert "--v=1" in " ".join(pod(cluster, component)["spec"]["containers"][0]["command"])


def test_an_image_that_cannot_be_pulled_leaves_the_pod_not_ready(
    lab: NodeLab, cluster: Cluster
) -> None:
    image = "registry.k8s.io/kube-scheduler:v1.35.99"
    text = config_of(cluster, CP, {"cluster": {"scheduler": {"image": image}}})
    cluster.apply(CP, text, "--mode=no-reboot")
    eventually("not ready", lambda: not is_ready(pod(cluster, "kube-scheduler")))
    if not lab.is_real:
        eventually("reason", lambda: "failed to pull image" in lab.status(1001)["message"])
    cluster.apply(CP, config_of(cluster, CP), "--mode=no-reboot")
    eventually("ready", lambda: is_ready(pod(cluster, "kube-scheduler")))


def test_settings_of_etcd_wait_for_the_next_boot(lab: NodeLab, cluster: Cluster) -> None:
    def settings() -> str:
        if lab.is_real:
            return cluster.talosctl(CP, "processes")
        return " ".join(
            command for command in lab.commands() if "/etcd " in command or "etcd\0" in command
        )

    text = config_of(cluster, CP, {"cluster": {"etcd": {"extraArgs": {"max-txn-ops": "256"}}}})
    cluster.apply(CP, text, "--mode=no-reboot")
    time.sleep(3)
    assert "max-txn-ops" not in settings()
    reboot(cluster, CP)
    eventually("the new argument", lambda: "--max-txn-ops=256" in settings())
    ready(cluster)


def test_static_hosts_change_live(cluster: Cluster) -> None:
    host = {"apiVersion": "v1alpha1", "kind": "StaticHostConfig", "name": "10.0.0.14"}
    text = config_of(cluster, WORKER, {**host, "hostnames": [ENDPOINT]})
    cluster.apply(WORKER, text, "--mode=no-reboot")

    def hosts() -> list[list[str]]:
        lines = cluster.talosctl(WORKER, "read", "/etc/hosts").splitlines()
        return [line.split() for line in lines]

    eventually("host", lambda: ["10.0.0.14", ENDPOINT] in hosts())
    cluster.apply(WORKER, config_of(cluster, WORKER), "--mode=no-reboot")
    eventually("no host", lambda: ["10.0.0.14", ENDPOINT] not in hosts())


CHANGES = [
    {"machine": {"install": {"disk": "/dev/sdb"}}},
    {"machine": {"udev": {"rules": ['KERNEL=="sda"']}}},
    {"machine": {"env": {"GRPC_GO_LOG_SEVERITY_LEVEL": "info"}}},
    {"machine": {"sysctls": {"net.core.somaxconn": "65535"}}},
    {"machine": {"kernel": {"modules": [{"name": "br_netfilter"}]}}},
    {"machine": {"certSANs": ["node.example.org"]}},
    {"machine": {"features": {"kubePrism": {"enabled": True, "port": 7446}}}},
    {"cluster": {"discovery": {"enabled": False}}},
]


@pytest.mark.parametrize("patch", CHANGES)
def test_a_config_change_is_applied_without_a_reboot(
    cluster: Cluster, patch: dict[str, Any]
) -> None:
    boot = cluster.boot_id(WORKER)
    text = config_of(cluster, WORKER, patch)
    cluster.apply(WORKER, text, "--mode=no-reboot")
    assert cluster.live_config(WORKER) == list(yaml.safe_load_all(text))
    cluster.apply(WORKER, config_of(cluster, WORKER), "--mode=no-reboot")
    assert cluster.boot_id(WORKER) == boot


@pytest.mark.parametrize(
    ("patch", "reason"),
    [
        ({"machine": {"kubelet": {"image": "ghcr.io/siderolabs/kubelet:latest"}}}, "image"),
        ({"machine": {"nodeTaints": {"example.org/only": "x:Sometimes"}}}, "taint"),
        ({"machine": {"nodeLabels": {"not a label": "x"}}}, "label"),
    ],
)
def test_a_config_that_talos_rejects_changes_nothing(
    cluster: Cluster, patch: dict[str, Any], reason: str
) -> None:
    error = refusal(
        lambda: cluster.apply(WORKER, config_of(cluster, WORKER, patch), "--mode=no-reboot")
    )
    assert "code = InvalidArgument" in error
    assert reason in error
    assert cluster.live_config(WORKER) == list(yaml.safe_load_all(config_of(cluster, WORKER)))


def test_a_staged_config_waits_for_the_next_boot(cluster: Cluster) -> None:
    text = config_of(cluster, WORKER, {"machine": {"nodeLabels": {"stage": "two"}}})
    output = cluster.apply(WORKER, text, "--mode=staged")
    assert "Staged configuration to be applied after the next reboot" in output
    old = list(yaml.safe_load_all(config_of(cluster, WORKER)))
    new = list(yaml.safe_load_all(text))
    assert cluster.live_config(WORKER) == old
    assert cluster.live_config(WORKER, "persistent") == new
    assert "stage" not in labels(cluster, WORKER)
    reboot(cluster, WORKER)
    assert cluster.live_config(WORKER) == new
    eventually("label", lambda: labels(cluster, WORKER).get("stage") == "two")
