"""Each fact of `cluster/run_data/handovers`, in a run that skips its writer as `--target` does."""

from dataclasses import replace

import pytest

from oxide_components.cluster.run_data.handovers import Handovers
from tests.support.fakes.pulumi.dict_life_cycle import this_run

from .desired_settings import CLUSTER, Pool, node_of
from .life import Faults
from .program import OXIDE_PREFIX, declared_goals
from .small_clusters import SINGLE, assert_reverts, started

FIRST = "demo-worker-1"
SECOND = "demo-worker-2"
TWO = replace(SINGLE, pools={"worker": Pool(count=2)})
TWO_POOLS = replace(SINGLE, pools={"worker": Pool(count=1), "a": Pool(count=1)})


def _urns(life, *types, node=None):
    tokens = [f"{OXIDE_PREFIX}{name}" for name in types]
    resources = life.engine.state.resources.values()
    return {
        resource.urn
        for resource in resources
        if resource.type in tokens and node in (None, node_of(resource.name))
    }


def _up(life, spec, excluded):
    assert excluded
    # Let the invariants of later runs allow for this change.
    life._affected_nodes(spec)
    run = life.engine.up(declared_goals(spec.settings()), exclude=excluded)
    assert life.world.violations == []
    assert life.engine.unannounced == []
    return run


def _up_without(life, spec, *types):
    return _up(life, spec, _urns(life, *types))


def _up_with_only(life, spec, *types, node=None):
    return _up(life, spec, life.engine.state.resources.keys() - _urns(life, *types, node=node))


def _handovers():
    return this_run().shared(Handovers, CLUSTER)


def _actions_on(life, node):
    return [action for name, action in life.world.touched if name == node]


def _servers(life):
    return {server.name for server in life.world.servers.values()}


def test_without_the_uid_a_node_is_found_by_the_name_of_its_cluster():
    life = started(TWO)

    assert _up_without(life, SINGLE, "ClusterIdentity").ok

    assert _handovers().uid() is None
    assert _actions_on(life, SECOND).index("drained") < _actions_on(life, SECOND).index("reset")
    assert _servers(life) == {"demo-cp-1", FIRST}


def test_without_its_wanted_state_a_node_keeps_its_config_until_the_next_run():
    life = started(SINGLE)
    changed = replace(SINGLE, udev=1)

    assert _up_without(life, changed, "NodeConfig").ok

    assert _handovers().wanted(FIRST) is None
    assert life.world.touched == []
    assert_reverts(life, changed)


def test_without_its_older_record_a_node_is_left_alone_until_the_next_run():
    life = started(SINGLE)
    resources = life.engine.state.resources
    [node] = _urns(life, "Node", node=FIRST)
    [config] = _urns(life, "NodeConfig", node=FIRST)
    applied = resources[node].outputs.pop("machine_configuration")
    resources[config].outputs["machine_configuration"] = applied

    assert _up_without(life, SINGLE, "NodeConfig").ok

    assert _handovers().older_record(FIRST) is None
    assert life.engine.up(declared_goals(SINGLE.settings())).ok
    assert resources[node].outputs["machine_configuration"] == applied
    assert life.world.touched == []


def test_without_the_staying_nodes_a_worker_of_a_healthy_cluster_is_drained_and_rebooted():
    life = started(TWO)

    assert _up_with_only(life, replace(TWO, udev=1), "NodeConfig", "Node", node=FIRST).ok

    assert _handovers().staying() is None
    assert _actions_on(life, FIRST).index("drained") < _actions_on(life, FIRST).index("reboot")
    assert _actions_on(life, SECOND) == []


def test_without_the_removed_nodes_no_server_is_deleted():
    life = started(TWO)

    run = _up_without(life, SINGLE, "Roster")

    assert _handovers().removed() is None
    assert "without --target or --exclude" in str(run.failures)
    assert _actions_on(life, SECOND) == []
    assert_reverts(life, SINGLE)


@pytest.mark.parametrize("skipped", ["Roster", "KubernetesVersion"])
def test_a_new_node_announces_a_restart_unless_it_is_known_to_have_had_no_server(skipped):
    life = started(SINGLE)

    assert _up_without(life, TWO, skipped).ok

    is_announced = f"finishes the creation of {SECOND}" in str(life.world.messages)
    assert is_announced == (_handovers().without_server() is None) == (skipped == "Roster")


def test_without_the_server_listing_no_server_is_reported_as_gone():
    life = started(SINGLE)

    assert _up_without(life, TWO, "Bootstrap").ok

    assert _handovers().server_listing() is None
    assert "server" not in str(life.world.warnings)


def test_without_the_previewed_health_the_preview_allows_for_any_restart():
    """Each `Node` that changes writes this fact, so only an outage can leave it unknown."""
    life = started(SINGLE)

    run = life.up(replace(SINGLE, sysctl=1), Faults(locked_out=("Kubernetes",)))

    assert _handovers().previewed_health(FIRST) is None
    assert "may restart any node" in str(run.announced)
    assert _actions_on(life, FIRST) == []


def test_without_the_declared_servers_only_the_removed_one_is_deleted():
    life = started(TWO)

    assert _up(life, SINGLE, _urns(life, "Deletion") - _deletion_of(life, SECOND)).ok

    assert _handovers().declared() is None
    assert _servers(life) == {"demo-cp-1", FIRST}


def _deletion_of(life, node):
    resources = life.engine.state.resources
    return {urn for urn in _urns(life, "Deletion") if resources[urn].inputs["name"] == node}


def test_without_its_recorded_id_a_server_is_found_by_its_name_and_labels():
    life = started(TWO)
    # As after a run that has deleted only the `Node`.
    life.engine.state.forget(*_urns(life, "Node", node=SECOND))

    assert life.up(SINGLE).ok

    assert _handovers().recorded_id("server", SECOND) is None
    assert _servers(life) == {"demo-cp-1", FIRST}


def _unregister(life, node):
    life.world.server_named(node).dead = True
    del life.world.nodes[node]


def _keep_pods_off_the_control_plane(life):
    taint = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}
    life.world.nodes["demo-cp-1"].taints.append(taint)


def test_without_the_staying_nodes_a_drain_still_waits_for_the_only_node_that_fits():
    life = started(TWO_POOLS)
    _keep_pods_off_the_control_plane(life)
    _unregister(life, "demo-a-1")

    run = _up_with_only(life, replace(TWO_POOLS, udev=1), "NodeConfig", "Node", node=FIRST)

    assert _actions_on(life, FIRST) == []
    assert "demo-a-1 is not in the cluster" in str(run.announced)
    assert "demo-a-1 is not in the cluster" in str(run.failures)


def test_without_the_staying_nodes_pods_are_evicted_if_their_target_unregisters_late(monkeypatch):
    """Pods that fit on no node at all would stop with their node, regardless of their PDBs."""
    life = started(TWO_POOLS)
    _keep_pods_off_the_control_plane(life)
    touch = life.world.touch

    def unregister_at_the_cordon(name, action):
        touch(name, action)
        if action == "cordoned":
            _unregister(life, "demo-a-1")

    monkeypatch.setattr(life.world, "touch", unregister_at_the_cordon)

    _up_with_only(life, replace(TWO_POOLS, udev=1), "NodeConfig", "Node", node=FIRST)

    assert "drained" in _actions_on(life, FIRST)


def test_without_the_staying_nodes_an_unregistered_worker_still_counts_as_unavailable():
    life = started(TWO)
    _unregister(life, SECOND)
    changed = replace(TWO, udev=1)

    run = _up_with_only(life, changed, "NodeConfig", "Node", node=FIRST)

    assert _actions_on(life, FIRST) == []
    assert f"{SECOND} of pool worker not in service" in str(run.failures)
    skipping = replace(changed, skip=frozenset({SECOND}))
    assert _up_with_only(life, skipping, "NodeConfig", "Node", node=FIRST).ok


def test_without_the_staying_nodes_no_drain_waits_for_a_node_that_was_removed():
    life = started(TWO)
    assert _up_with_only(life, SINGLE, "Roster").ok
    assert SECOND in _servers(life) - life.world.nodes.keys()

    assert _up_with_only(life, replace(SINGLE, udev=1), "NodeConfig", "Node", node=FIRST).ok

    assert "reboot" in _actions_on(life, FIRST)


def test_without_its_wanted_state_a_node_that_misses_a_kubernetes_upgrade_gets_it_later():
    life = started(SINGLE)
    newer = replace(SINGLE, kubernetes=1)
    _unregister(life, FIRST)

    assert _up_with_only(life, newer, "ClusterIdentity", "KubernetesVersion").ok

    warnings = str(life.world.warnings)
    life.world.boot(life.world.server_named(FIRST))
    life.world.sleep(200)
    assert_reverts(life, newer)
    assert f"{FIRST} has no Node object and was not upgraded" in warnings


def test_without_the_image_resource_a_new_node_still_gets_the_new_extensions():
    life = started(replace(SINGLE, extensions=0))

    assert _up_without(life, replace(TWO, extensions=1), "TalosImage").ok

    assert life.world.server_named(SECOND).schematic == life.world.server_named(FIRST).schematic


def test_without_the_server_listing_the_repair_of_another_node_is_still_announced():
    life = started(TWO)
    life.world.server_named(SECOND).on = False
    life.world.sleep(100)
    targets = _urns(life, "NodeConfig") | _urns(life, "Node", node=FIRST)

    run = _up(life, replace(TWO, udev=1), life.engine.state.resources.keys() - targets)

    assert "reboot" in _actions_on(life, SECOND)
    assert f"{SECOND} is down. If the update changes it" in str(run.announced)
