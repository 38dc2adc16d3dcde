"""Patches and Helm values may repeat what Oxide sets, as those in Talos' guides do."""

from typing import Any

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.patch_settings import document, patches
from tests.support.stack_values import raw

SUBNET = "HCLOUD_LOAD_BALANCERS_PRIVATE_SUBNET_IP_RANGE"


def _nested(path: str, value: Any) -> Any:
    key, _, rest = path.partition(".")
    return {key: _nested(rest, value) if rest else value}


@pytest.mark.parametrize(
    ("setting", "path", "own", "other"),
    [
        ("all", "cluster.proxy.disabled", True, False),
        ("all", "cluster.proxy", {"disabled": True, "mode": "ipvs"}, {"$patch": "delete"}),
        *(
            ("all", "machine.network.interfaces", [harmless], [harmless, harmful])
            for harmless, harmful in (
                ({"interface": "wg0", "mtu": 1300}, {"interface": "eth1", "mtu": 1300}),
                ({"interface": "eth0", "dhcp": True}, {"interface": "eth0", "dhcp": False}),
                ({"interface": "a", "dummy": True}, {"deviceSelector": {"physical": True}}),
                (
                    {"interface": "br0", "bridge": {"interfaces": ["a"]}},
                    {"interface": "br1", "bridge": {"interfaces": ["eth0"]}},
                ),
            )
        ),
        ("all", "cluster.controlPlane.localAPIServerPort", 6443, 443),
        ("all", "cluster.network.cni.name", "none", "flannel"),
        ("all", "cluster.network.podSubnets", ["10.0.16.0/20"], ["10.244.0.0/16"]),
        ("all", "cluster.network.serviceSubnets", ["10.0.8.0/21"], ["10.96.0.0/12"]),
        ("all", "cluster.clusterName", "demo", "other"),
        (
            "all",
            "cluster.controlPlane.endpoint",
            "https://api.demo.internal:6443",
            "https://a:6443",
        ),
        ("all", "cluster.controllerManager.extraArgs.node-cidr-mask-size-ipv4", "25", "24"),
        ("all", "machine.features.kubePrism", {"enabled": True, "port": 7445}, {"port": 7446}),
        ("all", "machine.kubelet.nodeIP.validSubnets", ["10.0.1.0/24"], ["0.0.0.0/0"]),
        ("all", "machine.kubelet.nodeIP.validSubnets", ["10.0.0.0/8"], ["10.0.0.0/7"]),
        ("all", "machine.kubelet.nodeIP.validSubnets", ["10.0.0.0/16"], ["!10.0.0.0/16"]),
        ("all", "cluster.etcd.advertisedSubnets", ["10.0.0.0/16"], ["10.1.0.0/16"]),
        ("all", "cluster.etcd.advertisedSubnets", ["10.0.0.0/24"], ["10.0.1.0/24"]),
        ("all", "cluster.etcd.advertisedSubnets", ["10.0.0.0/21"], ["0.0.0.0/0"]),
        ("workers", "machine.type", "worker", "controlplane"),
        ("controlPlanes", "machine.type", "controlplane", "worker"),
        ("cilium.values", "k8sServiceHost", "127.0.0.1", "10.0.0.11"),
        ("addons.csi.values", "controller.volumeExtraLabels.cluster", "demo", "other"),
        ("addons.cloudController.values", f"env.{SUBNET}.value", "10.0.1.0/24", "10.0.0.0/24"),
    ],
)
def test_oxides_own_value_is_accepted_and_no_other(
    setting: str, path: str, own: Any, other: Any
) -> None:
    def parsed(value: Any) -> ClusterConfig:
        part = _nested(path, value)
        settings = {setting: part} if "." in setting else patches(part, place=setting)
        return ClusterConfig.parse(raw({"clusterName": "demo", **settings}))

    assert parsed(own).warnings == ()
    with pytest.raises(ConfigError, match=".".join(path.split(".")[:2])):
        parsed(other)


def test_a_patch_may_disable_automatic_hostnames() -> None:
    assert ClusterConfig.parse(raw(patches(document("HostnameConfig", auto="off")))).warnings == ()
    with pytest.raises(ConfigError, match="would rename nodes"):
        ClusterConfig.parse(raw(patches(document("HostnameConfig", auto="off", hostname="a"))))


def test_a_patch_may_delete_a_document_of_eth0_that_is_not_oxides() -> None:
    deletion = {"name": "eth0", "$patch": "delete"}

    assert ClusterConfig.parse(raw(patches(document("DHCPv6Config", **deletion)))).warnings == ()
    with pytest.raises(ConfigError, match="would remove a link"):
        ClusterConfig.parse(raw(patches(document("DHCPv4Config", **deletion))))


def test_a_patch_for_all_nodes_cannot_set_the_type() -> None:
    with pytest.raises(ConfigError, match=r"machine\.type"):
        ClusterConfig.parse(raw(patches({"machine": {"type": "worker"}})))
