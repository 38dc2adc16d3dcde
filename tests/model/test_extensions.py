"""No installation of Talos removes extensions that the user has not removed."""

from dataclasses import replace

import pytest

from oxide_components.common.facts.image_factory import EMPTY_SCHEMATIC
from oxide_components.provider.nodes import extensions

from .advice import advice_in
from .desired_settings import ClusterSpec, Pool
from .flaws import BAD, Flaw, schematic, talos_version
from .life import Life
from .program import declared_goals
from .replace_command import oxide_replace
from .small_clusters import SINGLE, started
from .state import Run

OWN = schematic(2)
UPGRADE = replace(SINGLE, talos=1)


def _up(life: Life, spec: ClusterSpec) -> Run:
    """Run `up` without the invariants, which expect an image without extensions."""
    life.spec = spec
    return life.engine.up(declared_goals(spec.settings()))


def _systems(life: Life) -> set[tuple[str, str]]:
    return {(server.talos, server.schematic) for server in life.world.servers.values()}


def _assert_advice_keeps_extensions(life: Life) -> None:
    advice = advice_in(life.messages)[0]
    assert advice.command == f"pulumi config set --path talos.schematicId {OWN}"
    advice.follow(life)
    assert _up(life, life.spec).ok
    assert _systems(life) == {(talos_version(1), OWN)}


@pytest.fixture
def life() -> Life:
    """A cluster from an image with extensions, which the settings do not name."""
    life = Life(1)
    life.world.images["4711"] = (talos_version(0), OWN)
    assert _up(life, SINGLE).ok
    life.world.sleep(100)
    life.world.touched.clear()
    return life


@pytest.mark.parametrize("spec", [UPGRADE, replace(UPGRADE, extensions=0)], ids=["kept", "removed"])
def test_the_preview_refuses_an_upgrade_that_removes_the_extensions_of_talos_image(life, spec):
    assert _up(life, spec).refused
    assert life.world.touched == []
    _assert_advice_keeps_extensions(life)


@pytest.mark.parametrize("spec", [UPGRADE, replace(UPGRADE, extensions=0)], ids=["kept", "removed"])
def test_the_update_stops_before_the_drain_if_the_preview_saw_no_node(life, monkeypatch, spec):
    monkeypatch.setattr(extensions, "preview_upgrade", lambda *_: None)

    for _ in range(2):
        assert not _up(life, spec).ok
    assert life.world.touched == []
    _assert_advice_keeps_extensions(life)


def test_a_new_server_keeps_the_extensions_of_an_image_with_an_older_talos():
    life = Life(1)
    life.world.images["4711"] = (talos_version(0), OWN)

    assert not _up(life, UPGRADE).ok
    assert _systems(life) == {(talos_version(0), OWN)}
    _assert_advice_keeps_extensions(life)


def test_reverting_an_upgrade_together_with_its_schematic_is_refused(life):
    assert _up(life, replace(UPGRADE, schematic_id=OWN)).ok

    assert _up(life, SINGLE).refused


def test_reverting_an_upgrade_that_has_rolled_back_keeps_the_extensions(life):
    life.world.flaws += (Flaw(setting="talos", part="upgrade"),)
    assert not _up(life, replace(SINGLE, talos=BAD, schematic_id=OWN)).ok

    assert not _up(life, SINGLE).ok
    advice_in(life.messages)[0].follow(life)
    assert _up(life, life.spec).ok
    assert _systems(life) == {(talos_version(0), OWN)}


def test_reverting_a_schematic_that_breaks_a_node_names_the_one_of_talos_image(life):
    life.world.flaws += (Flaw(setting="extensions", part="kubelet"),)
    assert not _up(life, replace(SINGLE, schematic_id=schematic(BAD))).ok

    run = _up(life, SINGLE)

    assert f"starts with {OWN[:8]}" in str(run.failures)
    assert _up(life, replace(SINGLE, schematic_id=OWN)).ok
    assert _systems(life) == {(talos_version(0), OWN)}


def test_a_replaced_node_keeps_the_extensions_of_an_image_with_an_older_talos():
    life = started(SINGLE)
    assert _up(life, UPGRADE).ok
    life.world.images["4711"] = (talos_version(0), OWN)

    goals = declared_goals(UPGRADE.settings())
    result = oxide_replace(life.engine, goals, "demo-worker-1", typed="yes\n")

    assert "Run `pulumi up --refresh` next" in result.text
    assert f"talos.schematicId {OWN}`" in result.text + str(life.world.warnings)
    assert life.world.server_named("demo-worker-1").schematic == OWN
    assert life.engine.refresh().ok
    assert _up(life, replace(UPGRADE, schematic_id=OWN)).ok
    assert _systems(life) == {(talos_version(1), OWN)}


def test_an_upgrade_warns_of_each_node_whose_image_has_another_schematic_than_the_set_one(life):
    life.world.images["4711"] = (talos_version(0), schematic(3))
    grown = replace(SINGLE, pools={"worker": Pool(count=2)})
    assert _up(life, grown).ok

    assert _up(life, replace(grown, talos=1, schematic_id=OWN)).ok

    (warning,) = {text for text in life.world.warnings if "extensions" in text}
    assert f"demo-worker-2 runs the schematic {schematic(3)}" in warning


@pytest.mark.parametrize("before", [OWN, ""], ids=["changed", "added"])
def test_an_upgrade_to_another_schematic_does_not_warn_if_nothing_unnamed_is_lost(before):
    life = started(SINGLE)
    assert _up(life, replace(SINGLE, schematic_id=before)).ok

    assert _up(life, replace(UPGRADE, schematic_id=schematic(3))).ok
    assert "extensions" not in str(life.world.warnings)


def test_other_changes_need_no_schematic(life):
    assert _up(life, replace(SINGLE, udev=1, pools={"worker": Pool(count=2)})).ok
    assert _systems(life) == {(talos_version(0), OWN)}


def test_setting_the_running_schematic_restarts_no_node(life):
    boots = [server.boot_id for server in life.world.servers.values()]

    assert _up(life, replace(SINGLE, schematic_id=OWN)).ok
    assert [server.boot_id for server in life.world.servers.values()] == boots


def test_the_empty_schematic_removes_the_extensions_if_it_is_set(life):
    assert _up(life, replace(UPGRADE, schematic_id=EMPTY_SCHEMATIC)).ok
    assert _systems(life) == {(talos_version(1), EMPTY_SCHEMATIC)}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (replace(SINGLE, extensions=1), replace(UPGRADE, extensions=0)),
        (replace(SINGLE, extensions=1), SINGLE),
        (replace(SINGLE, schematic_id=OWN), SINGLE),
    ],
    ids=["entry removed with an upgrade", "entry replaced by talos.image", "schematic removed"],
)
def test_extensions_that_the_user_removes_are_announced_and_removed(before, after):
    life = started(replace(before, schematic_id=""))
    assert _up(life, before).ok

    run = _up(life, after)

    assert run.ok, run.failures
    assert "without system extensions" in " ".join(run.announced)
    assert _systems(life) == {(after.talos_version, EMPTY_SCHEMATIC)}


@pytest.mark.parametrize("spec", [SINGLE, UPGRADE], ids=["alone", "with an upgrade"])
def test_a_schematic_that_breaks_a_node_can_be_reverted(spec):
    life = started(SINGLE, Flaw(setting="extensions", part="kubelet"))
    assert not _up(life, replace(spec, schematic_id=schematic(BAD))).ok

    assert _up(life, SINGLE).ok
    assert _systems(life) == {(talos_version(0), EMPTY_SCHEMATIC)}
