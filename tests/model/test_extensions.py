"""No installation of Talos removes extensions that the user has not removed."""

from dataclasses import replace

import pytest

from oxide_components.cluster.nodes.preview import changes
from oxide_components.common.facts.image_factory import EMPTY_SCHEMATIC

from .advice import advice_in
from .desired_settings import ClusterSpec, Pool
from .flaws import BAD, Flaw, schematic, talos_version
from .life import Life, kill_at
from .program import OXIDE_PREFIX, declared_goals
from .replace_command import oxide_replace
from .small_clusters import SINGLE, started
from .state import Run

OWN = schematic(2)
NO_FACTORY = ""
UPGRADE = replace(SINGLE, talos=1)
WITHOUT_IMAGE = replace(UPGRADE, extensions=0)

with_and_without_image = pytest.mark.parametrize(
    "spec", [UPGRADE, WITHOUT_IMAGE], ids=["talos.image kept", "talos.image removed"]
)


def _up(life: Life, spec: ClusterSpec, *excluded_types: str) -> Run:
    """Run `up` without the invariants, which expect an image without extensions."""
    life.spec = spec
    types = [f"{OXIDE_PREFIX}{name}" for name in excluded_types]
    resources = life.engine.state.resources.values()
    excluded = [resource.urn for resource in resources if resource.type in types]
    run = life.engine.up(declared_goals(spec.settings()), exclude=excluded)
    assert life.engine.unannounced == []
    return run


def _assert_reaches(life: Life, spec: ClusterSpec, schematic_id: str) -> Run:
    """The update installs this schematic, and leaves nothing for a second one."""
    run = _up(life, spec)
    assert run.ok, run.failures
    assert _systems(life) == {(spec.talos_version, schematic_id)}
    second = _up(life, spec)
    assert (second.ops, _node_lines(second)) == ([], [])
    return run


def _node_lines(run: Run) -> list[str]:
    return [line for line in run.announced if line.startswith("demo-")]


def _systems(life: Life) -> set[tuple[str, str]]:
    return {(server.talos, server.schematic) for server in life.world.servers.values()}


def _boots(life: Life) -> list[str]:
    return [server.boot_id for server in life.world.servers.values()]


def _from_image(schematic_id: str, spec: ClusterSpec = SINGLE) -> Life:
    life = Life(1)
    life.world.images["4711"] = (talos_version(0), schematic_id)
    assert _up(life, spec).ok
    life.world.sleep(100)
    life.world.touched.clear()
    return life


@pytest.fixture
def life() -> Life:
    """A cluster from an image with extensions, which the settings do not name."""
    return _from_image(OWN)


@with_and_without_image
def test_an_upgrade_keeps_the_extensions_of_talos_image(life, spec):
    run = _assert_reaches(life, spec, OWN)

    assert "without system extensions" not in " ".join(run.announced)


@with_and_without_image
def test_an_upgrade_that_targets_only_the_nodes_keeps_them(life, spec):
    assert _up(life, spec, "NodeConfig", "Roster").ok

    assert _systems(life) == {(talos_version(1), OWN)}
    _assert_reaches(life, spec, OWN)


@with_and_without_image
@pytest.mark.parametrize("has_booted", [False, True])
def test_the_run_after_a_kill_keeps_them(life, monkeypatch, spec, has_booted):
    kill_at(life, monkeypatch, "demo-worker-1", "upgrade")
    assert _up(life, spec).killed
    if has_booted:
        life.world.boot(life.world.server_named("demo-worker-1"))
    life.world.sleep(100)

    _assert_reaches(life, spec, OWN)


@with_and_without_image
def test_the_repair_of_a_node_keeps_them(life, spec):
    del life.world.nodes["demo-cp-1"]

    _assert_reaches(life, spec, OWN)


def test_a_new_server_keeps_the_extensions_of_an_image_with_an_older_talos():
    assert _systems(_from_image(OWN, UPGRADE)) == {(talos_version(1), OWN)}


def test_a_replaced_node_keeps_the_extensions_of_an_image_with_an_older_talos(life):
    assert _up(life, UPGRADE).ok

    goals = declared_goals(UPGRADE.settings())
    assert oxide_replace(life.engine, goals, "demo-worker-1", typed="yes\n").code == 0
    assert _systems(life) == {(talos_version(1), OWN)}


def test_other_changes_keep_them(life):
    _assert_reaches(life, replace(SINGLE, udev=1, pools={"worker": Pool(count=2)}), OWN)


def test_reverting_an_upgrade_that_has_rolled_back_keeps_them(life):
    life.world.flaws += (Flaw(setting="talos", part="upgrade"),)
    assert not _up(life, replace(SINGLE, talos=BAD, schematic_id=OWN)).ok

    _assert_reaches(life, SINGLE, OWN)


@pytest.mark.parametrize("is_killed", [False, True])
def test_reverting_a_schematic_that_breaks_a_node_names_the_one_of_talos_image(
    life, monkeypatch, is_killed
):
    life.world.flaws += (Flaw(setting="extensions", part="kubelet"),)
    if is_killed:
        kill_at(life, monkeypatch, "demo-cp-1", "config staged")
    run = _up(life, replace(SINGLE, schematic_id=schematic(BAD)))
    assert (run.ok, run.killed) == (False, is_killed)
    life.world.boot(life.world.server_named("demo-cp-1"))
    life.world.sleep(100)

    assert f"starts with {OWN[:8]}" in str(_up(life, SINGLE).failures)
    assert _up(life, replace(SINGLE, schematic_id=OWN)).ok
    assert _systems(life) == {(talos_version(0), OWN)}


@pytest.mark.parametrize(
    "spec", [replace(SINGLE, schematic_id=OWN), replace(SINGLE, extensions=2)], ids=["ID", "list"]
)
def test_setting_the_running_schematic_announces_and_causes_no_reboot(life, spec):
    boots = _boots(life)

    assert _node_lines(_assert_reaches(life, spec, OWN)) == []
    assert _boots(life) == boots


@pytest.mark.parametrize("is_set_from_the_start", [False, True])
@pytest.mark.parametrize("spec", [SINGLE, UPGRADE], ids=["alone", "with an upgrade"])
def test_removing_an_id_that_only_named_the_images_schematic_keeps_it(is_set_from_the_start, spec):
    named = replace(SINGLE, schematic_id=OWN)
    life = _from_image(OWN, named if is_set_from_the_start else SINGLE)
    assert _up(life, named).ok

    _assert_reaches(life, spec, OWN)


def test_a_list_that_has_taken_over_the_images_extensions_can_lose_them(life):
    assert _up(life, replace(SINGLE, extensions=2)).ok

    _assert_reaches(life, replace(SINGLE, extensions=1), schematic(1))


def test_a_list_with_further_extensions_is_installed(life):
    _assert_reaches(life, replace(SINGLE, extensions=3), schematic(3))


def test_another_id_is_announced_and_installed(life):
    run = _assert_reaches(life, replace(UPGRADE, schematic_id=schematic(1)), schematic(1))

    assert f"{talos_version(1)}, schematic {schematic(1)[:8]}" in _node_lines(run)[0]


@pytest.mark.parametrize("has_preview", [True, False])
@pytest.mark.parametrize(
    ("image", "spec"),
    [(OWN, replace(SINGLE, extensions=1)), (NO_FACTORY, UPGRADE), (NO_FACTORY, WITHOUT_IMAGE)],
    ids=["shorter list", "no schematic", "no schematic and no image"],
)
def test_a_loss_stops_before_the_drain_until_the_user_names_an_id(
    monkeypatch, image, spec, has_preview
):
    life = _from_image(image)
    if not has_preview:
        monkeypatch.setattr(changes, "_MOST_SILENT", 0)

    for _ in range(2):
        run = _up(life, spec)
        assert (run.ok, run.refused) == (False, has_preview)
    assert life.world.touched == []

    advice_in(life.messages)[0].follow(life)
    _assert_reaches(life, life.spec, schematic(spec.extensions or 0))


def test_an_image_without_a_schematic_allows_other_changes():
    _assert_reaches(_from_image(NO_FACTORY), replace(SINGLE, udev=1, extensions=0), NO_FACTORY)


def test_a_silent_node_does_not_end_the_previews_check_of_the_others():
    two_workers = replace(SINGLE, pools={"worker": Pool(count=2)})
    life = started(two_workers)
    life.world.server_named("demo-worker-1").dead = True
    life.world.server_named("demo-worker-2").schematic = NO_FACTORY

    assert _up(life, replace(two_workers, talos=1)).refused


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
