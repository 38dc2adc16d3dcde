"""
Configs that do not reach their node at once: failures, interrupts, skipped nodes, drift, taints.
"""

from typing import Any

import pytest
import yaml

from oxide_components.clients.kubernetes.nodes import CORDONED
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.errors import OxideError
from tests.support.fakes.nodes.running_cluster import (
    LABELS,
    NEEDS_REBOOT,
    NodeWithConfig,
    RunningCluster,
    config,
    config_of,
    taints,
    update,
)

# Failures


def _assert_failure_recorded(cluster: RunningCluster, error: str) -> dict[str, Any]:
    ((id_, outs, reason),) = cluster.recorded
    assert id_ == outs["node_name"]
    assert outs["pending"] is True
    assert error in reason
    assert "The remaining nodes were not changed" in reason
    assert "`pulumi up` again" in reason
    return outs


def test_an_unreachable_node_fails_with_the_fixes_and_is_recorded(cluster: RunningCluster) -> None:
    cluster.fake.kill("demo-worker-1")

    with pytest.raises(OxideError, match=r"does not answer.*oxide replace.*rollout.skipNodes"):
        update(cluster, "demo-worker-1", **config("demo-worker-1", **LABELS))

    _assert_failure_recorded(cluster, "demo-worker-1 does not answer")
    assert cluster.fake.actions == []


def test_a_failed_drain_uncordons_the_node(cluster: RunningCluster) -> None:
    cluster.fake.pdb_blocked = {"demo-worker-1"}
    changed = config("demo-worker-1", **NEEDS_REBOOT)

    with pytest.raises(OxideError, match=r"timed out waiting for the drain.*pod-on-demo-worker-1"):
        update(cluster, "demo-worker-1", **changed)

    assert cluster.fake.actions == ["cordon demo-worker-1", "uncordon demo-worker-1"]
    outs = _assert_failure_recorded(cluster, "timed out waiting for the drain")
    # The next preview announces the same change, with its reboot.
    assert cluster.preview(NodeWithConfig(), outs, cluster.props("demo-worker-1", **changed))
    assert cluster.messages[-1] == "machine.udev.rules (drained and rebooted)"


def test_a_rejected_config_fails_with_its_reason_and_is_recorded(cluster: RunningCluster) -> None:
    labels = {"nodeLabels": {"a": "refused-by-talos"}}

    with pytest.raises(OxideError, match="a label is refused"):
        update(cluster, "demo-worker-1", **config("demo-worker-1", **labels))

    _assert_failure_recorded(cluster, "a label is refused")


def test_a_config_rejected_when_it_is_staged_leaves_its_control_plane_in_service(
    cluster: RunningCluster,
) -> None:
    main, hostname = yaml.safe_load_all(
        config_of("demo-cp-1", nodeLabels={"a": "refused-by-talos"})
    )
    main["cluster"]["etcd"] = {"extraArgs": {"quota-backend-bytes": "1"}}

    with pytest.raises(OxideError, match="a label is refused"):
        update(cluster, "demo-cp-1", machine_configuration=yaml.safe_dump_all([main, hostname]))

    assert cluster.fake.actions == ["cordon demo-cp-1", "uncordon demo-cp-1"]
    _assert_failure_recorded(cluster, "a label is refused")


def test_a_config_repairs_the_only_control_plane_whose_api_is_down(cluster: RunningCluster) -> None:
    name = "demo-cp-1"
    single_node = {"control_planes": cluster.props(name)["control_planes"][:1]}
    cluster.fake.api_down = True
    cluster.fake.before_call["apply-config"] = lambda: setattr(cluster.fake, "api_down", False)

    update(cluster, name, **config(name, **LABELS), **single_node)

    assert cluster.fake.actions == [f"apply {name} no-reboot"]


def test_a_node_that_does_not_boot_fails_after_the_node_timeout(cluster: RunningCluster) -> None:
    cluster.fake.never_boots = {"demo-worker-1"}

    with pytest.raises(OxideError, match="demo-worker-1 to boot after 300 s"):
        update(cluster, "demo-worker-1", **config("demo-worker-1", **NEEDS_REBOOT))

    _assert_failure_recorded(cluster, "to boot")


def test_a_reboot_whose_response_is_lost_is_not_repeated(cluster: RunningCluster) -> None:
    def lose_response() -> None:
        cluster.fake.reboot("demo-worker-1")
        raise TalosError("talosctl reboot on 10.0.1.1: rpc error: code = Unavailable desc = EOF")

    cluster.fake.before_call["reboot"] = lose_response
    update(cluster, "demo-worker-1", **config("demo-worker-1", **NEEDS_REBOOT))

    assert cluster.fake.boots["demo-worker-1"] == 2
    assert cluster.fake.cordoned() == []


@pytest.mark.parametrize("is_reverted", [True, False])
def test_the_next_run_finishes_a_change_that_was_killed_before_its_reboot(
    cluster: RunningCluster, is_reverted: bool
) -> None:
    class Killed(BaseException):
        pass

    def kill() -> None:
        cluster.fake.before_call.clear()
        raise Killed

    name = "demo-worker-1"
    before = cluster.props(name)
    changed = cluster.props(name, **config(name, **NEEDS_REBOOT))
    cluster.fake.before_call["apply-config"] = lambda: cluster.fake.before_call.update(reboot=kill)
    with pytest.raises(Killed):
        NodeWithConfig().update(name, before, changed)
    news = before if is_reverted else changed
    NodeWithConfig().update(name, {**changed, "pending": True}, news)

    wanted = str(news["machine_configuration"])
    assert cluster.fake.cordoned() == []
    assert cluster.fake.configs[name] == wanted
    # No other config is staged for the next boot.
    assert cluster.fake.staged.get(name, wanted) == wanted


def test_a_node_that_a_person_has_cordoned_stays_cordoned(cluster: RunningCluster) -> None:
    cluster.fake.nodes["demo-worker-1"]["spec"]["unschedulable"] = True

    update(cluster, "demo-worker-1", **config("demo-worker-1", **NEEDS_REBOOT))

    assert cluster.fake.cordoned() == ["demo-worker-1"]
    assert "uncordon demo-worker-1" not in cluster.fake.actions
    assert "reboot demo-worker-1" in cluster.fake.actions


def test_a_node_cordoned_by_an_interrupted_run_is_uncordoned(cluster: RunningCluster) -> None:
    node = cluster.fake.nodes["demo-worker-1"]
    node["spec"]["unschedulable"] = True
    node["metadata"]["annotations"][CORDONED] = "true"

    update(cluster, "demo-worker-1", **config("demo-worker-1", **LABELS))

    assert cluster.fake.cordoned() == []


# Skipped nodes


def test_a_skipped_node_is_not_changed_and_stays_pending(cluster: RunningCluster) -> None:
    provider = NodeWithConfig()
    name = "demo-worker-1"
    skipped = cluster.props(name, skip_nodes=[name], **config(name, **LABELS))

    assert not cluster.preview(provider, cluster.props(name), skipped)
    assert cluster.messages == ["skipped (rollout.skipNodes); machine.nodeLabels.tier"]
    outs = provider.create(skipped).outs or {}
    assert outs["pending"] is True
    # The running config shows which of the node's taints are Oxide's.
    before = cluster.props(name)
    kept = {"machine_configuration": before["machine_configuration"], "is_own_schematic": False}
    assert provider.update(name, before, skipped).outs == {**outs, **kept}
    assert cluster.fake.calls == []
    assert cluster.fake.actions == []


def test_a_node_is_updated_once_it_is_removed_from_skip_nodes(cluster: RunningCluster) -> None:
    provider = NodeWithConfig()
    name = "demo-worker-1"
    skipped = cluster.props(name, skip_nodes=[name], **config(name, **LABELS))
    outs = provider.create(skipped).outs or {}
    news = {**skipped, "skip_nodes": []}

    assert cluster.preview(provider, outs, news)
    assert (provider.update(name, outs, news).outs or {})["pending"] is False
    assert cluster.fake.actions == [f"apply {name} no-reboot"]


# Drift


def test_a_config_that_another_user_has_changed_is_found_and_repaired(
    cluster: RunningCluster,
) -> None:
    provider = NodeWithConfig()
    name = "demo-worker-1"
    props = cluster.props(name)
    cluster.fake.configs[name] = config_of(name, **LABELS)

    outs = provider.read(name, props).outs or {}

    assert cluster.preview(provider, outs, props)
    assert cluster.messages == ["machine.nodeLabels.tier (no reboot)"]
    provider.update(name, outs, props)
    assert cluster.fake.configs[name] == props["machine_configuration"]
    assert provider.read(name, props).outs == props


def test_a_refresh_marks_a_node_that_oxide_left_cordoned_as_pending(
    cluster: RunningCluster,
) -> None:
    name = "demo-worker-1"
    cluster.fake.set_unschedulable(name, True)

    outs = NodeWithConfig().read(name, cluster.props(name)).outs or {}
    assert outs["pending"] is True


def test_other_component_versions_are_no_drift(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    props = cluster.props(name)
    cluster.fake.configs[name] = config_of(name, kubernetes="v1.36.0")

    assert NodeWithConfig().read(name, props).outs == props


@pytest.mark.parametrize("obstacle", ["dead", "no api", "no talosconfig", "skipped", "garbage"])
def test_a_refresh_that_cannot_read_the_config_keeps_the_state(
    cluster: RunningCluster, obstacle: str
) -> None:
    name = "demo-worker-1"
    props = cluster.props(name, **config(name, **LABELS))
    if obstacle == "dead":
        cluster.fake.alive.clear()
    elif obstacle == "no api":
        cluster.fake.api_down = True
    elif obstacle == "garbage":
        cluster.fake.configs[name] = "{[planted-value"
    elif obstacle == "skipped":
        props["skip_nodes"] = [name]
    else:
        del props["talosconfig"]

    assert NodeWithConfig().read(name, props).outs == props


def test_a_refresh_does_not_wait_for_an_unreachable_cluster(cluster: RunningCluster) -> None:
    cluster.fake.alive.clear()
    NodeWithConfig().read("demo-worker-1", cluster.props("demo-worker-1"))

    # Oxide does not wait for the node to return. Only single calls have timeouts.
    assert cluster.fake.clock.now == 0


# Taints


def test_taints_of_a_running_worker_are_replaced_and_foreign_ones_stay(
    cluster: RunningCluster,
) -> None:
    name = "demo-worker-1"
    foreign = {"key": "node.example.com/foreign", "effect": "NoExecute"}
    old = {"key": "old", "value": "", "effect": "NoSchedule"}
    cluster.fake.nodes[name]["spec"]["taints"] = [foreign, old]
    cluster.fake.configs[name] = config_of(name, **taints("old"))

    update(cluster, name, **config(name, **taints("new")))

    assert cluster.fake.nodes[name]["spec"]["taints"] == [
        foreign,
        {"key": "new", "value": "", "effect": "NoSchedule"},
    ]


def test_a_replaced_worker_gets_its_own_taints_even_after_a_first_run_that_failed(
    cluster: RunningCluster,
) -> None:
    name = "demo-worker-1"
    old = {"key": "old", "value": "", "effect": "NoSchedule"}
    # This taint is from the old server. The new server reuses the Node and has the current config.
    cluster.fake.nodes[name]["spec"]["taints"] = [old]
    cluster.fake.configs[name] = config_of(name, **taints("new"))
    before = cluster.props(name, server_id="10", **config(name, **taints("old")))
    after = cluster.props(name, server_id="11", **config(name, **taints("new")))
    cluster.fake.kill(name)
    with pytest.raises(OxideError):
        NodeWithConfig().update(name, before, after)
    cluster.fake.alive[cluster.fake.addresses[name]] = name
    cluster.fake.nodes[name]["status"]["conditions"] = [{"type": "Ready", "status": "True"}]

    NodeWithConfig().update(name, _assert_failure_recorded(cluster, "to boot"), after)

    assert cluster.fake.nodes[name]["spec"]["taints"] == [
        {"key": "new", "value": "", "effect": "NoSchedule"},
    ]


def test_a_config_change_does_not_patch_the_taints_of_a_control_plane(
    cluster: RunningCluster,
) -> None:
    name = "demo-cp-1"
    update(cluster, name, **config(name, **taints("new")))

    assert f"taints {name}" not in cluster.fake.actions


@pytest.mark.parametrize("is_reverted", [True, False])
def test_taints_that_could_not_be_set_are_set_by_the_next_run(
    cluster: RunningCluster, is_reverted: bool
) -> None:
    name = "demo-worker-1"
    old = {"key": "old", "value": "", "effect": "NoSchedule"}
    cluster.fake.nodes[name]["spec"]["taints"] = [old]
    cluster.fake.configs[name] = config_of(name, **taints("old"))
    before = cluster.props(name)
    cluster.fake.conflicts = 100
    with pytest.raises(OxideError, match="the taints of demo-worker-1 after"):
        update(cluster, name, **config(name, **taints("new")))
    ((_, outs, _),) = cluster.recorded
    cluster.fake.conflicts = 0
    news = before if is_reverted else cluster.props(name, **config(name, **taints("new")))

    NodeWithConfig().update(name, outs, news)

    (taint,) = cluster.fake.nodes[name]["spec"]["taints"]
    assert taint["key"] == ("old" if is_reverted else "new")


def test_reverting_a_rejected_config_removes_its_taints(cluster: RunningCluster) -> None:
    name = "demo-worker-1"
    before = cluster.props(name)
    refused = {**taints("new"), "nodeLabels": {"a": "refused-by-talos"}}
    with pytest.raises(OxideError, match="a label is refused"):
        update(cluster, name, **config(name, **refused))
    ((_, outs, _),) = cluster.recorded

    NodeWithConfig().update(name, outs, before)

    assert not cluster.fake.nodes[name]["spec"]["taints"]


@pytest.mark.parametrize("count", [1, 3])
def test_a_full_etcd_gets_a_larger_quota_without_a_cordon(
    cluster: RunningCluster, count: int
) -> None:
    name = "demo-cp-1"
    fake = cluster.fake
    fake.unhealthy_members = set(fake.members)
    fake.etcd_error = "memberID:1 alarm:NOSPACE"
    fake.before_call["reboot"] = lambda: fake.clock.after(60, fake.unhealthy_members.clear)
    main, hostname = yaml.safe_load_all(config_of(name))
    main["cluster"]["etcd"] = {"extraArgs": {"quota-backend-bytes": "4294967296"}}
    control_planes = cluster.props(name)["control_planes"][:count]

    larger_quota = yaml.safe_dump_all([main, hostname])
    update(cluster, name, machine_configuration=larger_quota, control_planes=control_planes)

    assert fake.actions == [f"apply {name} staged", f"reboot {name}"]
