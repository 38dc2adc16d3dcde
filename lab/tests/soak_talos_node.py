"""
Features of emulated nodes only, tested with the real talosctl and kubectl, without Hetzner.

One daemon serves the whole module. The tests share a cluster and build on each other.
"""

import re
import signal
import socket
import time
from collections.abc import Iterator

import pytest
import yaml

from tests.lab.helpers.node_lab import (
    Cluster,
    NodeLab,
    eventually,
    refusal,
)
from tests.lab.helpers.small_cluster import make_cluster, ready, running


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeLab]:
    yield from running(tmp_path_factory, "emulated")


@pytest.fixture(scope="module")
def cluster(lab: NodeLab, tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    return make_cluster(lab, tmp_path_factory)


def test_a_server_without_user_data_waits_in_maintenance_mode(
    lab: NodeLab, cluster: Cluster
) -> None:
    lab.put(1099, "blank", "10.0.3.99", "")
    eventually("maintenance", lambda: lab.status(1099)["stage"] == "maintenance")
    address = lab.public(1099)
    assert "v1.14.8" in cluster._talosctl("version", "--insecure", "-n", address, "-e", address)
    assert "sda" in cluster._talosctl("get", "disks", "--insecure", "-n", address, "-e", address)
    lab.call("DELETE", "/servers/1099")


def test_a_server_powered_off_during_boot_refuses_connections(lab: NodeLab) -> None:
    lab.put(1097, "cut", "10.0.3.97", "")
    for milliseconds in range(30):
        lab.call("POST", "/servers/1097/actions/reset")
        # It boots in 300 ms, and then begins to listen.
        time.sleep(0.295 + milliseconds / 1000)
        lab.call("POST", "/servers/1097/actions/poweroff")
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((lab.public(1097), 50000), timeout=2)
    lab.call("DELETE", "/servers/1097")


def test_a_server_that_went_off_during_a_reboot_stays_off(lab: NodeLab) -> None:
    lab.put(1096, "plug", "10.0.3.96", "")
    eventually("maintenance", lambda: lab.status(1096)["stage"] == "maintenance")
    lab.call("POST", "/servers/1096/actions/reboot")
    lab.call("POST", "/servers/1096/actions/poweroff")
    # Longer than a reboot takes.
    time.sleep(3)
    assert lab.status(1096)["power"] == "off"
    lab.call("DELETE", "/servers/1096")


def test_a_config_that_talos_rejects_does_not_boot(lab: NodeLab) -> None:
    lab.put(1098, "broken", "10.0.3.98", "version: v1alpha1\nmachine: {type: controlplane}\n")
    status = eventually(
        "rejection", lambda: (s := lab.status(1098))["stage"] == "config rejected" and s
    )
    assert "cluster instructions are required" in status["message"]
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((lab.public(1098), 50000), timeout=2)
    lab.call("DELETE", "/servers/1098")


def _install(cluster: Cluster, version: str, schematic: str = "3") -> None:
    image = f"factory.talos.dev/installer/{schematic * 64}:{version}"
    cluster.talosctl("10.0.0.11", "upgrade", f"--image={image}", "--no-reboot")


def _reboot_into(cluster: Cluster, version: str) -> None:
    before = cluster.boot_id("10.0.0.11")
    cluster.talosctl("10.0.0.11", "reboot", "--wait=false")
    eventually("another boot", lambda: cluster.boot_id("10.0.0.11") != before)
    assert version in cluster.talosctl("10.0.0.11", "version")


def test_an_etcd_minor_downgrade_must_be_enabled_first(cluster: Cluster) -> None:
    def etcd_is_running() -> bool:
        output = cluster.talosctl("10.0.0.11", "service", "etcd")
        return re.search(r"^STATE +Running$", output, re.MULTILINE) is not None

    def has_storage_version(version: str) -> bool:
        # Talos never responds to this command if etcd is not running.
        return etcd_is_running() and f" {version}.0" in cluster.talosctl(
            "10.0.0.11", "etcd", "status"
        )

    def downgrade(*words: str) -> str:
        return cluster.talosctl("10.0.0.11", "etcd", "downgrade", *words)

    eventually("version of the cluster", lambda: has_storage_version("3.7"))
    _install(cluster, "v1.13.13")
    _reboot_into(cluster, "v1.13.13")
    log = "is not supported"
    eventually("refusal", lambda: log in cluster.talosctl("10.0.0.11", "logs", "etcd"))
    assert not etcd_is_running()

    _install(cluster, "v1.14.8")
    _reboot_into(cluster, "v1.14.8")
    eventually("etcd is back", lambda: has_storage_version("3.7"))
    assert "invalid downgrade target" in refusal(lambda: downgrade("validate", "3.5"))
    assert "cancel success" in downgrade("cancel")
    downgrade("validate", "3.6")
    downgrade("enable", "3.6")
    eventually("older data", lambda: has_storage_version("3.6"))
    assert "in progress" in refusal(lambda: downgrade("validate", "3.5"))
    downgrade("cancel")
    eventually("newer data", lambda: has_storage_version("3.7"))


def test_a_second_installation_leaves_no_old_system_to_fall_back_to(
    lab: NodeLab, cluster: Cluster
) -> None:
    _install(cluster, "v1.14.8", "4")
    _install(cluster, "v1.14.8", "4")
    lab.call("POST", "/faults", {"kind": "upgrade_falls_back", "server": "demo-cp-1", "count": 1})
    cluster.talosctl("10.0.0.11", "reboot", "--wait=false")
    eventually("silence", lambda: "other slot has the same" in lab.status(1001)["message"])
    lab.call("POST", "/servers/1001/actions/reset")
    eventually("another try", lambda: cluster.boot_id("10.0.0.11"))
    ready(cluster)


@pytest.mark.parametrize(
    ("server", "name", "change", "reason"),
    [
        (1011, "bad-hosts", "hosts", "no route to host"),
        (1012, "bad-subnet", "subnet", "no suitable node IP found"),
        (1013, "bad-token", "token", "Unauthorized"),
        (1014, "bad-ca", "ca", "unknown authority"),
    ],
)
def test_a_misconfigured_node_does_not_join_and_reports_the_reason(
    lab: NodeLab, cluster: Cluster, server: int, name: str, change: str, reason: str
) -> None:
    text = cluster.config("worker", name)
    if change == "hosts":
        text = text.replace("10.0.0.1", "10.0.0.20")
    if change == "subnet":
        text = text.replace("10.0.0.0/22", "192.168.0.0/24")
    if change == "token":
        token = yaml.safe_load(text.split("\n---")[0])["cluster"]["token"]
        text = text.replace(token, "aaaaaa.bbbbbbbbbbbbbbbb")
    if change == "ca":
        other = cluster.directory / "other.yaml"
        cluster._talosctl("gen", "secrets", "-o", str(other), "--force", "--talos-version", "v1.13")
        text = cluster.config("worker", name, base=cluster.generate(other))
    lab.put(server, name, f"10.0.1.{server - 1000}", text)
    eventually(f"reason of {name}", lambda: reason in lab.status(server)["message"])
    assert name not in cluster.nodes()
    lab.call("DELETE", f"/servers/{server}")


def test_a_control_plane_without_a_matching_address_does_not_start_etcd(
    lab: NodeLab, cluster: Cluster
) -> None:
    config = cluster.config("controlplane", "bad-etcd")
    lab.put(1015, "bad-etcd", "10.0.2.15", config)
    eventually("reason", lambda: "advertisedSubnets" in lab.status(1015)["message"])
    lab.call("DELETE", "/servers/1015")
    cluster.kubectl("delete", "node", "bad-etcd", "--ignore-not-found")


def test_the_firewall_drops_connections_that_no_rule_allows(lab: NodeLab, cluster: Cluster) -> None:
    config = cluster.config("controlplane", "demo-cp-1")
    rule = {"direction": "in", "protocol": "tcp", "port": "50000", "source_ips": ["10.9.0.0/16"]}
    lab.put(1001, "demo-cp-1", "10.0.0.11", config, firewall=[rule])
    with socket.create_connection((lab.public(1001), 50000), timeout=2) as connection:
        assert connection.recv(1) == b""
    rule["source_ips"] = ["127.0.0.0/8"]
    lab.put(1001, "demo-cp-1", "10.0.0.11", config, firewall=[rule])
    assert "v1.14.8" in cluster.talosctl("10.0.0.11", "version")
    lab.put(1001, "demo-cp-1", "10.0.0.11", config)


def test_an_upgrade_over_too_many_versions_is_rejected_by_the_installer(cluster: Cluster) -> None:
    boot = cluster.boot_id("10.0.1.1")
    image = f"factory.talos.dev/installer/{'3' * 64}:v1.17.0"
    upgrade = ("10.0.1.1", "upgrade", "--image", image, "--drain=false", "--timeout", "180s")
    assert "exit code 1" in refusal(lambda: cluster.talosctl(*upgrade))
    assert cluster.boot_id("10.0.1.1") == boot


def test_a_fault_needs_a_known_kind_and_a_server(lab: NodeLab) -> None:
    for kind, server in (("nonsense", "*"), ("dead", "")):
        with pytest.raises(OSError, match="422"):
            lab.call("POST", "/faults", {"kind": kind, "server": server})


def test_a_restarted_daemon_brings_the_cluster_back_from_disk(
    lab: NodeLab, cluster: Cluster
) -> None:
    cluster.kubectl("create", "configmap", "kept", "--from-literal=a=b")
    lab.stop()
    assert lab.children() == []
    lab.start()
    eventually("kept object", lambda: cluster.kubectl("get", "configmap", "kept"))


def test_child_processes_exit_when_the_daemon_is_killed(lab: NodeLab) -> None:
    assert lab.children()
    lab.stop(signal.SIGKILL)
    eventually("no children", lambda: lab.children() == [])
