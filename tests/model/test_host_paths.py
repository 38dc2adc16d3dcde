"""No drain moves a pod away from the data in its `hostPath`."""

from dataclasses import replace

import pytest

from oxide_components.provider.nodes import node as node_resource

from .advice import advice_in
from .desired_settings import ClusterSpec, Pool
from .life import Life
from .program import declared_goals
from .replace_command import oxide_replace
from .small_clusters import assert_reverts, started

NODE = "demo-a-2"
SPEC = ClusterSpec(control_planes=1, pools={"worker": Pool(count=0), "a": Pool(count=2)})
REBOOT = replace(SPEC, udev=1)
DRAINS = {
    "config": REBOOT,
    "Talos": replace(SPEC, talos=1),
    "type": replace(SPEC, pools={**SPEC.pools, "a": Pool(count=2, type=1)}),
}


def _with_writer() -> Life:
    life = started(SPEC)
    life.world.pod_specs[NODE] = {
        "containers": [{"volumeMounts": [{"name": "data"}]}],
        "volumes": [{"name": "data", "hostPath": {"path": "/var/mnt/data"}}],
    }
    return life


def _refused(life: Life, spec: ClusterSpec) -> list[str]:
    failures = list(life.engine.up(declared_goals(spec.settings())).failures.values())
    _assert_refused(life, str(failures))
    return failures


def _assert_refused(life: Life, text: str) -> None:
    assert f"{NODE} cannot be drained" in text
    assert "hostPath /var/mnt/data" in text
    assert [action for name, action in life.world.touched if name == NODE] == []


def _skip_preview(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_resource, "preview_restart", lambda *_: None)


@pytest.mark.parametrize("is_previewed", [True, False])
@pytest.mark.parametrize("change", DRAINS)
def test_an_update_stops_until_the_pod_is_pinned(change, is_previewed, monkeypatch) -> None:
    life = _with_writer()
    if not is_previewed:
        _skip_preview(monkeypatch)

    (pin,) = [each for each in advice_in(_refused(life, DRAINS[change])) if "patch" in each.command]
    assert life.engine.last.refused == is_previewed
    pin.follow(life)

    assert life.engine.up(declared_goals(DRAINS[change].settings())).ok
    assert (NODE, "drained") in life.world.touched


def test_the_stop_does_not_block_the_revert(monkeypatch) -> None:
    life = _with_writer()
    with monkeypatch.context() as patch:
        _skip_preview(patch)
        _refused(life, REBOOT)

    assert life.engine.up(declared_goals(SPEC.settings())).ok
    assert (NODE, "drained") not in life.world.touched
    assert_reverts(life, SPEC)


def test_a_new_address_stops_before_the_drain() -> None:
    life = _with_writer()
    goals = declared_goals(SPEC.settings())

    result = oxide_replace(life.engine, goals, NODE, "--new-address", typed="yes\n")

    assert result.code
    _assert_refused(life, " ".join(result.text.split()))


def test_a_node_that_is_down_is_repaired() -> None:
    life = _with_writer()
    life.world.server_named(NODE).on = False
    life.world.sleep(100)

    assert life.up(replace(SPEC, pools=DRAINS["type"].pools)).ok
