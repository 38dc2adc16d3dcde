"""The kubeconfig that a repair issues if it cannot fetch one."""

from collections.abc import Callable
from urllib.parse import urlsplit

import pytest

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.provider.nodes.inputs import ChangeInputs
from oxide_components.provider.nodes.reaching import issued_kubeconfig

from .stacks import Stack

NODE = "silent-cp-1"


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("silent", controlPlanes="1", workers="0")
    stack.up()
    return stack


@pytest.fixture
def cluster(stack: Stack, monkeypatch: pytest.MonkeyPatch) -> ChangeInputs:
    monkeypatch.setenv("PATH", stack.env["PATH"])
    outputs = stack.outputs()
    address = urlsplit(outputs["endpoint"]).hostname
    way = Endpoint(name=NODE, private_address="10.0.0.11", public_address=address)
    return ChangeInputs(
        cluster_name="silent", control_planes=[way], talosconfig=outputs["talosconfig"]
    )


def test_the_api_accepts_a_kubeconfig_from_the_machine_config(cluster: ChangeInputs) -> None:
    with Talosctl(cluster.talosconfig) as talosctl:
        config = TalosNode(talosctl, NODE, "10.0.0.11", cluster.control_planes).config()

    kubeconfig = issued_kubeconfig(config, cluster.control_planes, "silent")

    assert [node.name for node in KubernetesApi(kubeconfig).list_nodes()] == [NODE]
