"""The extensions that a node reports, and those that the default schematic would remove."""

import json
from unittest.mock import Mock

import pytest

from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.common.facts.image_factory import EMPTY_SCHEMATIC
from oxide_components.common.facts.nodes import Endpoint
from oxide_components.provider.nodes.extensions import loss_reason

VIA = Endpoint(name="demo-cp-1", private_address="10.0.0.11", public_address="192.0.2.1")


def _reason(versions: dict[str, str]) -> str | None:
    resources = (
        json.dumps({"spec": {"metadata": {"name": name, "version": version}}})
        for name, version in versions.items()
    )
    talosctl = Mock(run=Mock(return_value="\n---\n".join(resources)))
    return loss_reason(
        VIA.name, TalosNode(talosctl, VIA.name, VIA.private_address, [VIA]).extensions()
    )


@pytest.mark.parametrize("versions", [{}, {"schematic": EMPTY_SCHEMATIC}])
def test_an_image_without_extensions_loses_nothing(versions: dict[str, str]) -> None:
    assert _reason(versions) is None


def test_a_schematic_with_only_kernel_arguments_is_kept() -> None:
    assert f"--path talos.schematicId {'a' * 64}`" in _reason({"schematic": "a" * 64})


def test_the_extensions_of_an_image_without_a_schematic_are_named() -> None:
    reason = _reason({"zfs": "2.3", "drbd": "9.2", "modules.dep": "6.18"})

    assert "extensions (drbd, zfs). To keep them, create a schematic" in reason
