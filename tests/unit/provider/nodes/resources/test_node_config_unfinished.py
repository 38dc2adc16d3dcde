"""
Configs that do not reach their node at once: failures, interrupts, skipped nodes, drift, taints.
"""

from typing import Any

import pytest
import yaml

from oxide_components.clients.kubernetes.objects import CORDONED
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.errors import OxideError
from tests.support.running_cluster import (
    LABELS,
    NEEDS_REBOOT,
    Living,
    Owner,
    config,
    config_of,
    taints,
    update,
)

# Failures


def _assert_failure_recorded(living: Living, error: str) -> dict[str, Any]:
    ((id_, outs, reason),) = living.recorded
    assert id_ == outs["node_name"]
    assert outs["pending"] is True
    assert error in reason
    assert "The remaining nodes were not changed" in reason
    assert "`pulumi up` again" in reason
    return outs


def test_an_unreachable_node_fails_with_the_fixes_and_is_recorded(living: Living) -> None:
    living.cluster.kill("demo-worker-1")

    with pytest.raises(OxideError, match=r"does not answer.*oxide replace.*rollout.skipNodes"):
        update(living, "demo-worker-1", **config("demo-worker-1", **LABELS))

    _assert_failure_recorded(living, "demo-worker-1 does not answer")
    assert living.cluster.done == []


def test_a_failed_drain_uncordons_the_node(living: Living) -> None:
    living.cluster.pdb_blocked = {"demo-worker-1"}
    changed = config("demo-worker-1", **NEEDS_REBOOT)

    with pytest.raises(OxideError, match=r"timed out waiting for the drain.*pod-on-demo-worker-1"):
        update(living, "demo-worker-1", **changed)

    assert living.cluster.done == ["cordon demo-worker-1", "uncordon demo-worker-1"]
    outs = _assert_failure_recorded(living, "timed out waiting for the drain")
    # The next preview announces the same change, with its reboot.
    assert living.preview(Owner(), outs, living.props("demo-worker-1", **changed))
    assert living.said[-1] == "machine.udev.rules (drained and rebooted)"


def test_a_rejected_config_fails_with_its_reason_and_is_recorded(living: Living) -> None:
    labels = {"nodeLabels": {"a": "refused-by-talos"}}

    with pytest.raises(OxideError, match="a label is refused"):
        update(living, "demo-worker-1", **config("demo-worker-1", **labels))

    _assert_failure_recorded(living, "a label is refused")


def test_a_config_rejected_when_it_is_staged_leaves_its_control_plane_in_service(
    living: Living,
) -> None:
    main, hostname = yaml.safe_load_all(
        config_of("demo-cp-1", nodeLabels={"a": "refused-by-talos"})
    )
    main["cluster"]["etcd"] = {"extraArgs": {"quota-backend-bytes": "1"}}

    with pytest.raises(OxideError, match="a label is refused"):
        update(living, "demo-cp-1", machine_configuration=yaml.safe_dump_all([main, hostname]))

    assert living.cluster.done == ["cordon demo-cp-1", "uncordon demo-cp-1"]
    _assert_failure_recorded(living, "a label is refused")


def test_a_config_repairs_the_only_control_plane_whose_api_is_down(living: Living) -> None:
    name = "demo-cp-1"
    single_node = {"control_planes": living.props(name)["control_planes"][:1]}
    living.cluster.api_down = True
    living.cluster.before_call["apply-config"] = lambda: setattr(living.cluster, "api_down", False)

    update(living, name, **config(name, **LABELS), **single_node)

    assert living.cluster.done == [f"apply {name} no-reboot"]


def test_a_node_that_does_not_boot_fails_after_the_node_timeout(living: Living) -> None:
    living.cluster.never_boots = {"demo-worker-1"}

    with pytest.raises(OxideError, match="demo-worker-1 to boot after 300 s"):
        update(living, "demo-worker-1", **config("demo-worker-1", **NEEDS_REBOOT))

    _assert_failure_recorded(living, "to boot")


def test_a_reboot_whose_response_is_lost_is_not_repeated(living: Living) -> None:
    def lose_response() -> None:
        living.cluster.reboot("demo-worker-1")
        raise TalosError("talosctl reboot on 10.0.1.1: rpc error: code = Unavailable desc = EOF")

    living.cluster.before_call["reboot"] = lose_response
    update(living, "demo-worker-1", **config("demo-worker-1", **NEEDS_REBOOT))

    assert living.cluster.boots["demo-worker-1"] == 2
    assert living.cluster.cordoned() == []


@pytest.mark.parametrize("is_reverted", [True, False])
def test_the_next_run_finishes_a_change_that_was_killed_before_its_reboot(
    living: Living, is_reverted: bool
) -> None:
    class Killed(BaseException):
        pass

    def kill() -> None:
        living.cluster.before_call.clear()
        raise Killed

    name = "demo-worker-1"
    before = living.props(name)
    changed = living.props(name, **config(name, **NEEDS_REBOOT))
    living.cluster.before_call["apply-config"] = lambda: living.cluster.before_call.update(
        reboot=kill
    )
    with pytest.raises(Killed):
        Owner().update(name, before, changed)
    news = before if is_reverted else changed
    Owner().update(name, {**changed, "pending": True}, news)

    wanted = str(news["machine_configuration"])
    assert living.cluster.cordoned() == []
    assert living.cluster.configs[name] == wanted
    # No other config is staged for the next boot.
    assert living.cluster.staged.get(name, wanted) == wanted


def test_a_node_that_a_person_has_cordoned_stays_cordoned(living: Living) -> None:
    living.cluster.nodes["demo-worker-1"]["spec"]["unschedulable"] = True

    update(living, "demo-worker-1", **config("demo-worker-1", **NEEDS_REBOOT))

    assert living.cluster.cordoned() == ["demo-worker-1"]
    assert "uncordon demo-worker-1" not in living.cluster.done
    assert "reboot demo-worker-1" in living.cluster.done


def test_a_node_cordoned_by_an_interrupted_run_is_uncordoned(living: Living) -> None:
    node = living.cluster.nodes["demo-worker-1"]
    node["spec"]["unschedulable"] = True
    node["metadata"]["annotations"][CORDONED] = "true"

    update(living, "demo-worker-1", **config("demo-worker-1", **LABELS))

    assert living.cluster.cordoned() == []


# Skipped nodes


def test_a_skipped_node_is_not_changed_and_stays_pending(living: Living) -> None:
    provider = Owner()
    name = "demo-worker-1"
    skipped = living.props(name, skip_nodes=[name], **config(name, **LABELS))

    assert not living.preview(provider, living.props(name), skipped)
    assert living.said == ["skipped (rollout.skipNodes); machine.nodeLabels.tier"]
    outs = provider.create(skipped).outs or {}
    assert outs["pending"] is True
    # The running config shows which of the node's taints are Oxide's.
    before = living.props(name)
    kept = {"machine_configuration": before["machine_configuration"]}
    assert provider.update(name, before, skipped).outs == {**outs, **kept}
    assert living.cluster.calls == []
    assert living.cluster.done == []


def test_a_node_is_updated_once_it_is_removed_from_skip_nodes(living: Living) -> None:
    provider = Owner()
    name = "demo-worker-1"
    skipped = living.props(name, skip_nodes=[name], **config(name, **LABELS))
    outs = provider.create(skipped).outs or {}
    news = {**skipped, "skip_nodes": []}

    assert living.preview(provider, outs, news)
    assert (provider.update(name, outs, news).outs or {})["pending"] is False
    assert living.cluster.done == [f"apply {name} no-reboot"]


# Drift


def test_a_config_that_another_user_has_changed_is_found_and_repaired(living: Living) -> None:
    provider = Owner()
    name = "demo-worker-1"
    props = living.props(name)
    living.cluster.configs[name] = config_of(name, **LABELS)

    outs = provider.read(name, props).outs or {}

    assert living.preview(provider, outs, props)
    assert living.said == ["machine.nodeLabels.tier (no reboot)"]
    provider.update(name, outs, props)
    assert living.cluster.configs[name] == props["machine_configuration"]
    assert provider.read(name, props).outs == props


def test_a_refresh_marks_a_node_that_oxide_left_cordoned_as_pending(living: Living) -> None:
    name = "demo-worker-1"
    living.cluster.set_unschedulable(name, True)

    outs = Owner().read(name, living.props(name)).outs or {}
    assert outs["pending"] is True


def test_other_component_versions_are_no_drift(living: Living) -> None:
    name = "demo-worker-1"
    props = living.props(name)
    living.cluster.configs[name] = config_of(name, kubernetes="v1.36.0")

    assert Owner().read(name, props).outs == props


@pytest.mark.parametrize("obstacle", ["dead", "no api", "no talosconfig", "skipped", "garbage"])
def test_a_refresh_that_cannot_read_the_config_keeps_the_state(
    living: Living, obstacle: str
) -> None:
    name = "demo-worker-1"
    props = living.props(name, **config(name, **LABELS))
    if obstacle == "dead":
        living.cluster.alive.clear()
    elif obstacle == "no api":
        living.cluster.api_down = True
    elif obstacle == "garbage":
        living.cluster.configs[name] = "{[planted-value"
    elif obstacle == "skipped":
        props["skip_nodes"] = [name]
    else:
        del props["talosconfig"]

    assert Owner().read(name, props).outs == props


def test_a_refresh_does_not_wait_for_an_unreachable_cluster(living: Living) -> None:
    living.cluster.alive.clear()
    Owner().read("demo-worker-1", living.props("demo-worker-1"))

    # Oxide does not wait for the node to return. Only single calls have timeouts.
    assert living.cluster.clock.now == 0


# Taints


def test_taints_of_a_running_worker_are_replaced_and_foreign_ones_stay(living: Living) -> None:
    name = "demo-worker-1"
    foreign = {"key": "node.example.com/foreign", "effect": "NoExecute"}
    old = {"key": "old", "value": "", "effect": "NoSchedule"}
    living.cluster.nodes[name]["spec"]["taints"] = [foreign, old]
    living.cluster.configs[name] = config_of(name, **taints("old"))

    update(living, name, **config(name, **taints("new")))

    assert living.cluster.nodes[name]["spec"]["taints"] == [
        foreign,
        {"key": "new", "value": "", "effect": "NoSchedule"},
    ]


def test_a_replaced_worker_gets_its_own_taints_even_after_a_first_run_that_failed(
    living: Living,
) -> None:
    name = "demo-worker-1"
    old = {"key": "old", "value": "", "effect": "NoSchedule"}
    # This taint is from the old server. The new server reuses the Node and has the current config.
    living.cluster.nodes[name]["spec"]["taints"] = [old]
    living.cluster.configs[name] = config_of(name, **taints("new"))
    before = living.props(name, server_id="10", **config(name, **taints("old")))
    after = living.props(name, server_id="11", **config(name, **taints("new")))
    living.cluster.kill(name)
    with pytest.raises(OxideError):
        Owner().update(name, before, after)
    living.cluster.alive[living.cluster.addresses[name]] = name
    living.cluster.nodes[name]["status"]["conditions"] = [{"type": "Ready", "status": "True"}]

    Owner().update(name, _assert_failure_recorded(living, "to boot"), after)

    assert living.cluster.nodes[name]["spec"]["taints"] == [
        {"key": "new", "value": "", "effect": "NoSchedule"},
    ]


def test_a_config_change_does_not_patch_the_taints_of_a_control_plane(living: Living) -> None:
    name = "demo-cp-1"
    update(living, name, **config(name, **taints("new")))

    assert f"taints {name}" not in living.cluster.done


@pytest.mark.parametrize("is_reverted", [True, False])
def test_taints_that_could_not_be_set_are_set_by_the_next_run(
    living: Living, is_reverted: bool
) -> None:
    name = "demo-worker-1"
    old = {"key": "old", "value": "", "effect": "NoSchedule"}
    living.cluster.nodes[name]["spec"]["taints"] = [old]
    living.cluster.configs[name] = config_of(name, **taints("old"))
    before = living.props(name)
    living.cluster.conflicts = 100
    with pytest.raises(OxideError, match="the taints of demo-worker-1 after"):
        update(living, name, **config(name, **taints("new")))
    ((_, outs, _),) = living.recorded
    living.cluster.conflicts = 0
    news = before if is_reverted else living.props(name, **config(name, **taints("new")))

    Owner().update(name, outs, news)

    (taint,) = living.cluster.nodes[name]["spec"]["taints"]
    assert taint["key"] == ("old" if is_reverted else "new")


def test_reverting_a_rejected_config_removes_its_taints(living: Living) -> None:
    name = "demo-worker-1"
    before = living.props(name)
    refused = {**taints("new"), "nodeLabels": {"a": "refused-by-talos"}}
    with pytest.raises(OxideError, match="a label is refused"):
        update(living, name, **config(name, **refused))
    ((_, outs, _),) = living.recorded

    Owner().update(name, outs, before)

    assert not living.cluster.nodes[name]["spec"]["taints"]


@pytest.mark.parametrize("count", [1, 3])
def test_a_full_etcd_gets_a_larger_quota_without_a_cordon(living: Living, count: int) -> None:
    name = "demo-cp-1"
    fake = living.cluster
    fake.unhealthy_members = set(fake.members)
    fake.etcd_error = "memberID:1 alarm:NOSPACE"
    fake.before_call["reboot"] = lambda: fake.clock.after(60, fake.unhealthy_members.clear)
    main, hostname = yaml.safe_load_all(config_of(name))
    main["cluster"]["etcd"] = {"extraArgs": {"quota-backend-bytes": "4294967296"}}
    control_planes = living.props(name)["control_planes"][:count]

    larger_quota = yaml.safe_dump_all([main, hostname])
    update(living, name, machine_configuration=larger_quota, control_planes=control_planes)

    assert fake.done == [f"apply {name} staged", f"reboot {name}"]
