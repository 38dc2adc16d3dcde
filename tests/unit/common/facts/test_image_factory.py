"""Schematics and URLs of the Talos Image Factory."""

import pytest

from lab.hetzner import rescue
from oxide_components.cluster.hetzner.image_builder import TalosSource
from oxide_components.common.facts.image_factory import installer_image, schematic_id, schematic_of
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.stack_values import raw

ISCSI = "siderolabs/iscsi-tools"
TOOLS = "siderolabs/util-linux-tools"


@pytest.mark.parametrize(
    ("extensions", "factory_id"),
    [
        ([], "376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba"),
        (
            ["siderolabs/qemu-guest-agent"],
            "ce4c980550dd2ab1b17bbf2b08801c7eb59418eafe8f279833297925d67c7515",
        ),
        ([ISCSI, TOOLS], "613e1592b2da41ae5e265e8789429f22e121aab91cb4deb6bc3c0b6262961245"),
        ([TOOLS, ISCSI, TOOLS], "613e1592b2da41ae5e265e8789429f22e121aab91cb4deb6bc3c0b6262961245"),
    ],
)
def test_the_computed_schematic_id_matches_the_image_factory(
    extensions: list[str], factory_id: str
) -> None:
    config = ClusterConfig.parse(raw({"talos.extensions": extensions}))

    assert config.talos.schematic_id == schematic_id(schematic_of(extensions)) == factory_id


def test_an_explicit_schematic_id_is_used() -> None:
    assert ClusterConfig.parse(raw({"talos.schematicId": "a" * 64})).talos.schematic_id == "a" * 64


def test_the_installer_image_comes_from_the_image_factory() -> None:
    assert installer_image("abc", "v1.13.9") == "factory.talos.dev/hcloud-installer/abc:v1.13.9"


def _source(*extensions: str, schematic: str) -> TalosSource:
    return TalosSource(
        cluster_name="demo",
        architecture="arm",
        talos_version="v1.13.9",
        schematic_id=schematic,
        extensions=extensions,
    )


def test_a_schematic_is_registered_before_its_image_is_downloaded() -> None:
    schematic = schematic_id(schematic_of([ISCSI]))
    disk = {}

    assert rescue.run(_source(schematic=schematic).script, disk) == (
        "curl: (22) The requested URL returned error: 404",
        22,
    )
    assert rescue.run(_source(ISCSI, schematic=schematic).script, disk) == ("", 0)
    assert disk == {"disk": {"os": "talos", "talos_version": "v1.13.9", "schematic": schematic}}
