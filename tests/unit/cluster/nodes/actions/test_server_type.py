"""
Changing a running node's server type: drain, shut down, resize with the same disk, start, uncordon.
"""

from datetime import UTC, datetime
from typing import Any
from unittest.mock import Mock

import pytest
import requests
from hcloud.actions import Action, ActionTimeoutException

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.cluster.nodes.actions import server_type
from oxide_components.errors import OxideError
from tests.support.fakes.nodes.hetzner_server import FakeServer, failed, refused
from tests.support.fakes.nodes.running_cluster import LABELS, NodeWithConfig, RunningCluster, config

NAME = "demo-worker-1"


@pytest.fixture
def server(cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> FakeServer:
    server = FakeServer(cluster.fake, NAME)
    monkeypatch.setattr(hetzner_api, "client", lambda *_options: server)
    return server


def _change(cluster: RunningCluster, wanted: str = "cpx31", **recorded: Any) -> dict[str, Any]:
    olds = cluster.props(NAME, **recorded)
    return NodeWithConfig().update(NAME, olds, cluster.props(NAME, server_type=wanted)).outs or {}


def _failed_change(cluster: RunningCluster, match: str) -> dict[str, Any]:
    with pytest.raises(OxideError, match=match):
        _change(cluster)
    ((_, outs, _),) = cluster.recorded
    assert outs["pending"] is True
    return outs


@pytest.mark.parametrize("starts_after_change", [True, False])
def test_a_node_is_drained_and_shut_down_before_its_type_changes(
    cluster: RunningCluster, server: FakeServer, starts_after_change: bool
) -> None:
    server.starts_after_change = starts_after_change
    outs = _change(cluster)

    started = [] if starts_after_change else [f"power on {NAME}"]
    assert cluster.fake.actions == [
        *(f"cordon {NAME}", f"shut down {NAME}", "cpx21 -> cpx31"),
        *started,
        f"uncordon {NAME}",
    ]
    assert outs["server_type"] == "cpx31"
    assert outs["pending"] is False


def test_a_type_change_waits_for_the_kubelet_to_report_the_new_boot(
    cluster: RunningCluster, server: FakeServer
) -> None:
    _change(cluster)

    assert cluster.fake.boots[NAME] == 2
    assert cluster.fake.nodes[NAME]["status"]["nodeInfo"]["bootID"] == "boot-2"


def test_a_node_that_does_not_shut_down_is_powered_off_with_a_warning(
    cluster: RunningCluster, server: FakeServer
) -> None:
    server.shuts_down = False
    _change(cluster)

    assert f"power off {NAME}" in cluster.fake.actions
    assert server.server_type.name == "cpx31"
    assert [text for text in cluster.messages if "; powering it off" in text]


@pytest.mark.parametrize("error", [refused(), failed()])
def test_a_node_keeps_running_on_its_old_type_if_the_new_one_is_sold_out(
    cluster: RunningCluster, server: FakeServer, error: Exception
) -> None:
    server.refusal = error
    outs = _failed_change(cluster, "demo-worker-1: Hetzner: .*server type not available in fsn1")

    assert server.status == "running"
    assert server.server_type.name == "cpx21"
    assert cluster.fake.cordoned() == []
    # The change stays pending whether it is reverted or not. The preview starts from the node's
    # actual type.
    assert outs["server_type"] == "cpx21"
    reverted = cluster.props(NAME)
    assert cluster.preview(NodeWithConfig(), outs, reverted)
    cluster.fake.actions.clear()
    assert NodeWithConfig().update(NAME, outs, reverted).outs["pending"] is False
    assert cluster.fake.actions == []
    assert server.labels == {}


def test_a_server_that_is_off_starts_although_its_new_type_is_sold_out(
    cluster: RunningCluster, server: FakeServer
) -> None:
    cluster.fake.set_unschedulable(NAME, True)
    server.power_off()
    server.refusal = refused()
    _failed_change(cluster, "not available")

    assert server.status == "running"
    assert cluster.fake.cordoned() == []


def test_a_lost_response_leaves_the_change_pending_and_a_retry_starts_the_server(
    cluster: RunningCluster, server: FakeServer
) -> None:
    server.refusal = requests.ConnectionError("connection reset by peer")
    outs = _failed_change(cluster, "Hetzner")
    server.refusal = None
    news = cluster.props(NAME)
    assert cluster.preview(NodeWithConfig(), outs, news)

    NodeWithConfig().update(NAME, outs, news)

    assert server.status == "running"
    assert server.server_type.name == "cpx21"
    assert cluster.fake.cordoned() == []


def test_ctrl_c_ends_a_change_that_takes_long_and_the_next_run_starts_the_server(
    cluster: RunningCluster, server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    waits: list[int | None] = []

    def time_out(max_retries: int | None = None) -> None:
        waits.append(max_retries)
        raise ActionTimeoutException(Action(id=1))

    with monkeypatch.context() as patch:
        patch.setattr(server, "wait_until_finished", time_out)
        patch.setattr(server_type, "is_interrupted", lambda: len(waits) == 3)
        outs = _failed_change(
            cluster,
            f"{NAME}: interrupted while Hetzner was changing the server type; the server stays off",
        )
    assert waits == [60, 60, 60]
    assert server.status == "off"
    assert cluster.fake.cordoned() == [NAME]

    news = cluster.props(NAME, server_type="cpx31")
    assert cluster.preview(NodeWithConfig(), outs, news)
    NodeWithConfig().update(NAME, outs, news)
    assert f"power on {NAME}" in cluster.fake.actions
    assert cluster.fake.cordoned() == []


def test_a_type_that_is_listed_as_unavailable_gets_a_warning_and_is_tried(
    cluster: RunningCluster, server: FakeServer
) -> None:
    server.offers.available = False
    assert cluster.preview(
        NodeWithConfig(), cluster.props(NAME), cluster.props(NAME, server_type="cpx31")
    )
    assert "cpx31 is listed as unavailable in fsn1" in cluster.messages[0]

    _change(cluster)

    assert server.server_type.name == "cpx31"


def test_a_preview_queries_an_unreachable_hetzner_api_only_once(
    cluster: RunningCluster, server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    requested_ids: list[int] = []

    def get_by_id(server_id: int) -> None:
        requested_ids.append(server_id)
        raise requests.ConnectionError("timed out")

    monkeypatch.setattr(server, "get_by_id", get_by_id)
    for name in ("demo-worker-1", "demo-worker-2", "demo-worker-3"):
        olds = cluster.props(name)
        news = cluster.props(name, server_type="cpx31")
        assert cluster.preview(NodeWithConfig(), olds, news)

    assert len(requested_ids) == 1


def test_a_type_with_a_smaller_disk_shuts_nothing_down(
    cluster: RunningCluster, server: FakeServer
) -> None:
    server.offers.disk = server.primary_disk_size - 1

    _failed_change(cluster, "stays cpx21")

    assert cluster.fake.actions == []


def test_a_server_of_the_right_type_is_left_alone(
    cluster: RunningCluster, server: FakeServer
) -> None:
    server.server_type.name = "cpx31"
    _change(cluster)

    assert cluster.fake.actions == []


@pytest.mark.parametrize("is_reverted", [False, True])
def test_a_server_left_off_by_a_killed_run_is_started(
    cluster: RunningCluster, server: FakeServer, monkeypatch: pytest.MonkeyPatch, is_reverted: bool
) -> None:
    """The killed run has also staged a config, with which the server boots."""

    class Killed(BaseException):
        pass

    olds = cluster.props(NAME)
    reverted = {**olds, "server_type": "cpx31"}
    news = {**reverted, **config(NAME, **LABELS)}
    with monkeypatch.context() as patch:
        patch.setattr(server, "power_on", Mock(side_effect=Killed))
        with pytest.raises(Killed):
            NodeWithConfig().update(NAME, olds, news)
    cluster.fake.actions.clear()
    wanted = reverted if is_reverted else news
    NodeWithConfig().update(NAME, olds, wanted)

    applied = [f"apply {NAME} no-reboot"] if is_reverted else []
    assert cluster.fake.actions == [f"power on {NAME}", *applied, f"uncordon {NAME}"]
    assert cluster.fake.configs[NAME] == wanted["machine_configuration"]


def test_a_server_that_is_off_changes_its_type_without_a_drain(
    cluster: RunningCluster, server: FakeServer
) -> None:
    server.power_off()
    cluster.fake.actions.clear()
    olds = cluster.props(NAME)
    NodeWithConfig().update(NAME, olds, {**olds, "server_type": "cpx31"})

    assert cluster.fake.actions == ["cpx21 -> cpx31", f"power on {NAME}"]


def test_a_node_that_cannot_be_drained_keeps_running(
    cluster: RunningCluster, server: FakeServer
) -> None:
    cluster.fake.pdb_blocked = {NAME}
    _failed_change(cluster, "timed out waiting for the drain")

    assert cluster.fake.actions == [f"cordon {NAME}", f"uncordon {NAME}"]
    assert server.status == "running"


def test_the_other_workers_are_checked_again_after_a_long_drain(
    cluster: RunningCluster, server: FakeServer
) -> None:
    cluster.fake.pdb_blocked = {NAME}

    def unblock_and_kill_peer() -> None:
        cluster.fake.pdb_blocked.clear()
        cluster.fake.kill("demo-worker-2")

    cluster.fake.clock.after(30, unblock_and_kill_peer)
    _failed_change(cluster, "demo-worker-2 of pool worker not in service")

    assert cluster.fake.actions == [f"cordon {NAME}", f"uncordon {NAME}"]


def test_an_unreachable_node_that_is_ready_is_not_powered_off(
    cluster: RunningCluster, server: FakeServer
) -> None:
    olds = cluster.props(NAME)
    del cluster.fake.alive[cluster.fake.addresses[NAME]]

    with pytest.raises(OxideError, match="does not answer and cannot be changed"):
        NodeWithConfig().update(NAME, olds, {**olds, "server_type": "cpx31"})

    assert cluster.fake.actions == []


def test_a_new_server_of_the_desired_type_is_not_changed(
    cluster: RunningCluster, server: FakeServer
) -> None:
    NodeWithConfig().create(cluster.props(NAME))

    assert cluster.fake.actions == []


def test_a_new_node_on_a_server_of_another_type_is_changed(
    cluster: RunningCluster, server: FakeServer
) -> None:
    NodeWithConfig().create(cluster.props(NAME, server_type="cpx31"))

    assert server.server_type.name == "cpx31"


def test_a_server_that_does_not_boot_fails_after_the_node_timeout(
    cluster: RunningCluster, server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "_on", lambda: setattr(server, "status", "running"))
    _failed_change(cluster, "demo-worker-1 to boot after 300 s")


def test_the_disk_size_error_advises_a_new_generation_only_for_workers(
    cluster: RunningCluster, server: FakeServer
) -> None:
    server.offers.disk = 20
    for name, has_generations in (("demo-cp-1", False), (NAME, True)):
        olds = cluster.props(name)
        with pytest.raises(OxideError, match="and cannot shrink") as refused:
            cluster.preview(NodeWithConfig(), olds, {**olds, "server_type": "cpx11"})
        assert ("generation" in str(refused.value).lower()) is has_generations


def test_a_preview_checks_the_next_node_after_a_hetzner_api_error(
    cluster: RunningCluster, server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only a timeout skips the queries for the remaining nodes."""
    server.offers.available = False
    get_by_id = server.get_by_id
    errors = [refused()]

    def reject_once(server_id: int) -> FakeServer:
        if errors:
            raise errors.pop()
        return get_by_id(server_id)

    monkeypatch.setattr(server, "get_by_id", reject_once)
    for name in ("demo-worker-2", NAME):
        olds = cluster.props(name)
        cluster.preview(NodeWithConfig(), olds, {**olds, "server_type": "cpx31"})

    assert [text.partition(":")[0] for text in cluster.messages if "listed as" in text] == [NAME]


@pytest.mark.parametrize(
    ("name", "wanted", "pending", "advice"),
    [
        (NAME, "ccx13", False, "also raise rollout.workersGeneration by one"),
        ("demo-cp-1", "cpx22", False, "set the type back to cpx21 and run `pulumi up`"),
        (NAME, "cpx31", False, None),
        (NAME, "ccx13", True, None),
    ],
)
def test_a_change_of_the_family_warns_of_the_firmware_unless_it_reverts_a_failure(
    cluster: RunningCluster,
    server: FakeServer,
    name: str,
    wanted: str,
    pending: bool,
    advice: str | None,
) -> None:
    olds = cluster.props(name, pending=pending)
    cluster.preview(NodeWithConfig(), olds, cluster.props(name, server_type=wanted))

    warnings = [text for text in cluster.messages if "firmware" in text]
    assert [text.endswith(advice or "") for text in warnings] == [True] * bool(advice)


def test_a_type_of_another_location_shuts_nothing_down(cluster, server):
    server.offers.location = "ash"

    _failed_change(cluster, "cpx31 is not available in")

    assert cluster.fake.actions == []


def test_a_withdrawn_type_shuts_nothing_down(cluster, server):
    server.offers.deprecation = Mock(unavailable_after=datetime(2020, 1, 1, tzinfo=UTC))

    _failed_change(cluster, "since 2020-01-01")

    assert cluster.fake.actions == []
