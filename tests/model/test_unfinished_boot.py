"""A node whose extension waits for its config is Ready, but Talos never finishes booting."""

from dataclasses import replace

import pytest

from .desired_settings import ClusterSpec, Pool
from .flaws import BAD, Flaw
from .life import Life, kill_at
from .small_clusters import assert_reverts, started

WAITING_SERVICE = Flaw("extensions", "service")
PLAIN = ClusterSpec(extensions=0)
UNCONFIGURED = replace(PLAIN, extensions=BAD)
ONLY_CONTROL_PLANES = replace(UNCONFIGURED, extension_config="controlPlanes")
CONFIGURED = replace(UNCONFIGURED, extension_config="all")
REASON = "Talos has not finished booting: ext-zfs (Waiting: Waiting for extension service config)"

each_fix = pytest.mark.parametrize("fix", [CONFIGURED, PLAIN], ids=["config", "no extension"])


def _booting(life: Life) -> list[str]:
    return sorted(server.name for server in life.world.servers.values() if not server.has_booted)


def _left_booting_by_an_older_release(spec: ClusterSpec) -> Life:
    life = started(spec)
    life.world.flaws.append(WAITING_SERVICE)
    for server in life.world.servers.values():
        life.world.boot(server)
    life.world.sleep(200)
    return life


@each_fix
@pytest.mark.parametrize(
    ("mistake", "node"), [(UNCONFIGURED, "cp-1"), (ONLY_CONTROL_PLANES, "worker-1")]
)
def test_an_update_and_its_retry_stop_at_the_first_node_that_keeps_booting(mistake, node, fix):
    life = started(PLAIN, WAITING_SERVICE)

    for _ in range(2):
        error = life.up(mistake).failures[f"cluster-{node}"]
        assert REASON in error
        assert "ExtensionServiceConfig named zfs" in error
        assert _booting(life) == [f"demo-{node}"]

    assert_reverts(life, fix)
    assert _booting(life) == []


@each_fix
def test_a_new_cluster_fails_until_its_nodes_finish_booting(fix):
    life = Life(1)
    life.world.flaws.append(WAITING_SERVICE)

    for _ in range(2):
        assert REASON in str(life.up(UNCONFIGURED).failures)

    assert_reverts(life, fix)
    assert _booting(life) == []


@each_fix
@pytest.mark.parametrize(("mistake", "count"), [(UNCONFIGURED, 5), (ONLY_CONTROL_PLANES, 2)])
def test_the_fix_is_applied_even_if_all_nodes_of_a_role_are_stuck_booting(mistake, count, fix):
    life = _left_booting_by_an_older_release(mistake)
    assert len(_booting(life)) == count

    run = life.up(fix)

    assert run.ok, run.failures
    assert REASON not in str(life.messages)
    assert _booting(life) == []
    assert (("demo-worker-1", "cordoned") in life.world.touched) == (fix == PLAIN)


def test_a_change_without_a_reboot_only_warns_of_a_node_that_was_already_booting():
    life = _left_booting_by_an_older_release(ONLY_CONTROL_PLANES)

    assert life.up(replace(ONLY_CONTROL_PLANES, sysctl=1)).ok

    warned = [text.partition(":")[0] for text in life.world.warnings if REASON in text]
    assert warned == ["demo-worker-1", "demo-worker-2"]


def test_a_node_that_keeps_booting_can_be_skipped_and_removed():
    life = started(PLAIN, replace(WAITING_SERVICE, node="demo-worker-2"))
    assert not life.up(UNCONFIGURED).ok

    assert life.up(replace(UNCONFIGURED, sysctl=1, skip=frozenset({"demo-worker-2"}))).ok
    assert_reverts(life, replace(UNCONFIGURED, pools={"worker": Pool(count=1)}))


def test_the_run_after_a_kill_still_waits_for_the_boot(monkeypatch):
    life = started(PLAIN, WAITING_SERVICE)
    life.skips_recovery = True
    kill_at(life, monkeypatch, "demo-worker-1", "upgrade")
    assert life.up(ONLY_CONTROL_PLANES).killed
    life.world.sleep(200)

    assert REASON in life.up(ONLY_CONTROL_PLANES).failures["cluster-worker-1"]


def test_a_retry_fails_after_talos_has_rolled_back_to_its_previous_image():
    life = started(PLAIN, WAITING_SERVICE)
    worker = life.world.server_named("demo-worker-1")
    previous_schematic = worker.schematic
    assert not life.up(ONLY_CONTROL_PLANES).ok
    worker.installed_schematic = previous_schematic
    life.world.boot(worker)
    life.world.sleep(200)

    assert REASON in life.up(ONLY_CONTROL_PLANES).failures["cluster-worker-1"]


@pytest.mark.parametrize("options", [(), ("--new-server",)])
def test_oxide_replace_fails_if_the_node_keeps_booting(options):
    life = _left_booting_by_an_older_release(ONLY_CONTROL_PLANES)

    result = life.replace_node("demo-worker-1", *options)

    assert result.code
    assert REASON in f"{' '.join(result.text.split())} {life.messages}"
    assert_reverts(life, CONFIGURED)


def test_the_update_that_follows_a_new_address_waits_for_the_boot():
    life = _left_booting_by_an_older_release(ONLY_CONTROL_PLANES)
    assert "`pulumi up --refresh` next" in life.replace_node("demo-worker-1", "--new-address").text
    life.refresh()

    assert REASON in life.up(ONLY_CONTROL_PLANES).failures["cluster-worker-1"]
