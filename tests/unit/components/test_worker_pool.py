"""The resources that a worker pool declares."""

import pulumi
import pytest

from oxide_components import JoinArgs, WorkerPool, WorkerPoolSpec
from oxide_components.settings.schema.settings import Settings
from tests.support.recording import Recorder, record

SERVER = "hcloud:index/server:Server"
GROUP = "hcloud:index/placementGroup:PlacementGroup"
OF_EVERY_POOL = [
    ("oxide:index:ReplacedWorkers", "db-replaced-workers"),
    ("oxide:index:Roster", "db-roster"),
    ("oxide:index:RunningKubernetes", "db-running-kubernetes"),
]


def _pool(join: JoinArgs, count: int) -> Recorder:
    return record(
        lambda: WorkerPool(
            "db",
            WorkerPoolSpec(
                join=join,
                count=count,
                server_type="cx33",
                labels={"tier": "db"},
                taints=[{"key": "dedicated", "value": "db", "effect": "NoSchedule"}],
            ),
        )
    )


def test_a_pool_has_one_server_per_worker_and_one_group_per_ten(join: JoinArgs) -> None:
    recorder = _pool(join, 11)

    assert recorder.children_of("db") == sorted(
        [
            *OF_EVERY_POOL,
            (GROUP, "db-group-1"),
            (GROUP, "db-group-2"),
            ("oxide:index:ConfigCheck", "db-config-check"),
        ]
        + [
            (kind, f"db-{index}")
            for kind in (SERVER, "oxide:index:Node", "oxide:index:NodeConfig")
            for index in range(1, 12)
        ]
        + [
            ("oxide:index:Deletion", f"db-{name}-deletion")
            for name in (*range(1, 12), "group-1", "group-2")
        ]
    )
    groups = {group.inputs["name"]: group for group in recorder.of_type(GROUP)}
    assert set(groups) == {"demo-db-1", "demo-db-2"}
    first = recorder.named("db-1", SERVER)
    eleventh = recorder.named("db-11", SERVER)
    assert first.dependencies == ["db-config-check", "db-group-1", "db-roster"]
    assert eleventh.dependencies == ["db-config-check", "db-group-2", "db-roster"]


def test_a_pool_without_one_worker_keeps_the_names_of_the_others(join: JoinArgs) -> None:
    args = WorkerPoolSpec(join=join, count=3, without=[2])
    recorder = record(lambda: WorkerPool("db", args))

    servers = {server.name: server.inputs["name"] for server in recorder.of_type(SERVER)}
    assert servers == {"db-1": "demo-db-1", "db-3": "demo-db-3"}


def test_an_empty_pool_declares_only_what_removes_its_former_workers(join: JoinArgs) -> None:
    assert _pool(join, 0).children_of("db") == OF_EVERY_POOL


def test_growing_a_pool_changes_no_worker_that_exists(join: JoinArgs) -> None:
    def servers(count: int) -> dict[str, dict[str, object]]:
        # Ids of groups are the mocks' own counters.
        return {
            server.name: {k: v for k, v in server.inputs.items() if k != "placementGroupId"}
            for server in _pool(join, count).of_type(SERVER)
        }

    small = servers(2)
    large = servers(5)
    assert {name: large[name] for name in small} == small


def test_no_setting_of_a_live_worker_can_replace_or_power_off_its_server(
    join: JoinArgs,
) -> None:
    server = _pool(join, 1).named("db-1", SERVER)

    assert {*("image", "location", "publicNets", "serverType", "sshKeys", "userData")} <= set(
        server.ignore_changes
    )
    assert server.delete_before_replace
    assert not server.protect


def test_manual_changes_to_a_server_at_hetzner_are_ignored(join: JoinArgs) -> None:
    server = _pool(join, 1).named("db-1", SERVER)

    assert {
        *("backups", "deleteProtection", "rebuildProtection", "placementGroupId"),
        *("networks", "firewallIds", "labels"),
    } <= set(server.ignore_changes)


def test_a_worker_is_created_with_its_firewall_and_labels(join: JoinArgs) -> None:
    server = _pool(join, 1).named("db-1", SERVER)

    assert server.inputs["name"] == "demo-db-1"
    assert server.inputs["firewallIds"] == [79]
    assert server.inputs["labels"] == {
        "cluster": "demo",
        "managed-by": "oxide",
        "role": "worker",
        "pool": "db",
        "index": "1",
        "stack": "oxide.test",
    }
    assert server.inputs["networks"] == [{"subnetId": "12-10.0.1.0/24"}]


def test_a_pool_without_a_server_type_gets_the_default_worker_type(join: JoinArgs) -> None:
    recorder = record(lambda: WorkerPool("db", {"join": join, "count": 1}))

    assert recorder.named("db-1", SERVER).inputs["serverType"] == Settings.worker_server_type


def test_user_data_of_a_worker_is_secret(join: JoinArgs) -> None:
    assert "userData" in _pool(join, 1).named("db-1", SERVER).secret_inputs


def test_a_pool_with_fallback_types_chooses_between_them(join: JoinArgs) -> None:
    args = WorkerPoolSpec(join=join, count=3, without=[2], fallback_server_types=["cpx32"])
    pools: list[WorkerPool] = []
    choice = record(lambda: pools.append(WorkerPool("db", args))).named("db-types").inputs

    assert (choice["server_type"], choice["fallback_types"]) == ("cx33", ["cpx32"])
    assert [node["name"] for node in choice["nodes"]] == ["demo-db-1", "demo-db-3"]
    assert [node["fallback_types"] for node in pools[0].nodes] == [("cpx32",)] * 2


def test_a_fallback_type_of_another_architecture_is_rejected(join: JoinArgs) -> None:
    args = WorkerPoolSpec(join=join, count=1, fallback_server_types=["cax21"])

    with pytest.raises(pulumi.RunError, match="cax21 is an arm type and cannot replace cx33"):
        record(lambda: WorkerPool("db", args))
