"""A resource that a switch of `api.access` has not updated still uses the new addresses."""

from oxide_components.provider.nodes.replaced_workers import (
    ReplacedWorkers,
    ReplacedWorkersLifeCycle,
)
from tests.support.fakes.pulumi.engine import Engine


def _inputs(*, is_private):
    endpoint = {"name": "demo-cp-1", "private_address": "10.0.0.11", "public_address": "192.0.2.1"}
    endpoint["has_private_access"] = is_private
    return {"cluster_name": "demo", "control_planes": [endpoint]}


def test_a_diff_and_a_refresh_use_the_access_of_the_inputs(monkeypatch):
    addresses = []

    def note(_self, recorded, _news=None):
        addresses.append(recorded.control_planes[0].address)
        return None if _news else recorded

    monkeypatch.setattr(ReplacedWorkersLifeCycle, "diff", note)
    monkeypatch.setattr(ReplacedWorkersLifeCycle, "read", note)
    engine = Engine(ReplacedWorkers)
    engine.up(_inputs(is_private=False))

    for is_private in (True, False):
        assert not engine.up(_inputs(is_private=is_private))
        engine.refresh()

    assert addresses == ["10.0.0.11", "10.0.0.11", "192.0.2.1", "192.0.2.1"]
