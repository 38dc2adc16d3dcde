"""The image builder on the Hetzner emulator."""

import pytest
from hcloud import Client

from oxide_components.provider.hetzner import image_builder
from tests.support.hetzner_fixtures import cloud, root
from tests.support.hetzner_steps import finish, new_server

__all__ = ["cloud", "root"]


def test_a_snapshot_that_an_earlier_run_has_made_is_used(
    cloud: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = image_builder.TalosSource(
        cluster_name="demo",
        architecture="x86",
        talos_version="v1.14.8",
        schematic_id="0" * 64,
        extensions=(),
    )
    made = new_server(cloud, "helper").create_image("made", "snapshot", source.labels)
    finish(made.action)
    for name in ("client", "cleanup_client"):
        monkeypatch.setattr(image_builder, name, lambda *_: cloud)

    assert image_builder.talos_snapshot(source, "fsn1", None) == str(made.image.id)
    assert [server.name for server in cloud.servers.get_all()] == ["helper"]
