"""The schematic that an upgrade installs, given the extensions that a node reports."""

import json
from unittest.mock import Mock

import pytest

from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.cluster.nodes.extensions import schematic_to_install, with_extensions
from oxide_components.cluster.nodes.view import NodeView
from oxide_components.common.facts.image_factory import EMPTY_SCHEMATIC, schematic_id, schematic_of
from oxide_components.common.facts.nodes import Endpoint, WantedNode
from oxide_components.errors import OxideError

VIA = Endpoint(name="demo-cp-1", private_address="10.0.0.11", public_address="192.0.2.1")
WITH_KERNEL_ARGUMENTS = "a" * 64


def _installed(versions: dict[str, str], *listed: str) -> str:
    resources = (
        json.dumps({"spec": {"metadata": {"name": name, "version": version}}})
        for name, version in versions.items()
    )
    talosctl = Mock(run=Mock(return_value="\n---\n".join(resources)))
    running = TalosNode(talosctl, VIA.name, VIA.private_address, [VIA]).extensions()
    wanted = WantedNode(
        name=VIA.name,
        role="control-plane",
        pool="cp",
        server_type="cx23",
        talos_version="v1.14.9",
        schematic_id=schematic_id(schematic_of(listed)),
        schematic_source=listed,
    )
    node = NodeView(name=VIA.name, is_control_plane=True, wanted=wanted)
    return schematic_to_install(with_extensions(node, running), wanted)


@pytest.mark.parametrize("versions", [{}, {"schematic": EMPTY_SCHEMATIC}, {"embedded-config": "1"}])
def test_an_image_without_extensions_gets_the_empty_schematic(versions: dict[str, str]) -> None:
    assert _installed(versions) == EMPTY_SCHEMATIC


def test_a_schematic_with_only_kernel_arguments_is_kept() -> None:
    assert _installed({"schematic": WITH_KERNEL_ARGUMENTS}) == WITH_KERNEL_ARGUMENTS


def test_a_list_with_the_same_extensions_does_not_drop_kernel_arguments() -> None:
    with pytest.raises(OxideError, match=f"kernel arguments of its schematic {'a' * 64}"):
        _installed({"schematic": WITH_KERNEL_ARGUMENTS, "zfs": "2.3"}, "siderolabs/zfs")


def test_extensions_without_a_schematic_stop_the_installation() -> None:
    with pytest.raises(OxideError, match="create a schematic with them"):
        _installed({"zfs": "2.3", "modules.dep": "6.18"})
