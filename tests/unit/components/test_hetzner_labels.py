"""Custom Hetzner labels: which resources get them, and how they change on existing ones."""

import json
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pulumi
import pulumi_hcloud as hcloud
import pytest
from pulumi.output import Unknown

import oxide_components as oxide
from lab.hetzner.testing import TOKEN
from oxide_components.clients.hetzner.api import KINDS, PLACEMENT_GROUP, SERVER
from oxide_components.cluster.hetzner.ownership import labelled
from oxide_components.cluster.nodes import journal
from oxide_components.cluster.run_data.activity import Activity
from oxide_components.errors import OxideError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support import recording
from tests.support.fakes.nodes.hetzner_server import refused
from tests.support.fakes.nodes.running_cluster import NodeWithConfig, RunningCluster
from tests.support.fakes.pulumi.dict_life_cycle import this_run
from tests.support.recording import JOIN, Recorder

NODE = "oxide:index:Node"
WORKER = "demo-worker-1"
SHOP = {"cost-center": "shop", "team": "web"}
DATA = {"cost-center": "shop", "team": "data"}
SMALL: Any = {"control_planes": 1, "workers": 1}


@pytest.fixture
def warnings(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str]]:
    logged: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", lambda text, *_, **__: logged.append(text))
    yield logged
    # Forget the test's stack transformations.
    pulumi.runtime.settings.set_root_resource(None)


def _custom_labels(recorder: Recorder) -> dict[str, dict[str, str]]:
    """The labels with the keys of `SHOP`, by type and name of each resource that can have some."""
    oxide_types = (
        NODE,
        "oxide:index:SshKey",
        "oxide:index:TalosImage",
        "oxide:index:AutoscaledPool",
    )
    labels_by_resource = {
        f"{resource.type} {resource.name}": resource.inputs.get(
            "hetzner_labels" if resource.type in oxide_types else "labels"
        )
        for resource in recorder.registrations
        if resource.type in (*KINDS, *oxide_types)
    }
    return {
        name: {k: v for k, v in (labels or {}).items() if k in SHOP}
        for name, labels in labels_by_resource.items()
    }


def _cluster() -> None:
    pool = {"name": "db", "count": 1, "hetzner_labels": {"team": "data"}}
    args = {"api": {"load_balancer": "private"}, "worker_pools": [pool], "hetzner_labels": SHOP}
    oxide.Cluster("demo", SMALL | args)


def _with_outputs() -> None:
    pool = {"name": "db", "count": 1}
    args = {"api": {"load_balancer": "private"}, "worker_pools": [pool]}
    config = ClusterConfig.of("demo", SMALL | args)
    labelled_pool = config.worker_pools[0].with_values(
        hetzner_labels=pulumi.Output.from_input({"team": "data"})
    )
    oxide.Cluster(
        "demo",
        config.with_values(
            hetzner_labels=pulumi.Output.from_input(SHOP), worker_pools=(labelled_pool,)
        ),
    )


def _composed() -> None:
    parts: Any = {
        "network": oxide.Network("network", {}),
        "firewall": oxide.Firewall("firewall", {}),
        "image": oxide.Image("image", {}),
        "secrets": oxide.TalosSecrets("secrets", {}),
    }
    args = {"count": 1, "load_balancer": "private", "hetzner_labels": SHOP}
    plane = oxide.ControlPlane("cp", parts | args)
    oxide.WorkerPool("db", {"control_plane": plane, "count": 1, "hetzner_labels": {"team": "data"}})
    oxide.CiliumRelease("cilium", {"control_plane": plane})


def _joined() -> None:
    args = {"api": {"load_balancer": "private"}, "hetzner_labels": SHOP}
    join = pulumi.Output.from_input(oxide.Cluster("demo", SMALL | args).join)
    oxide.WorkerPool("db", {"join": join, "count": 1, "hetzner_labels": {"team": "data"}})


@pytest.mark.slow
@pytest.mark.parametrize("program", [_cluster, _with_outputs, _composed, _joined])
def test_all_resources_get_the_labels_and_those_of_a_pool_win(program: Callable[[], None]) -> None:
    labels_by_resource = _custom_labels(recording.record(program))

    assert {name.split()[0] for name in labels_by_resource} > {*KINDS, NODE}
    assert sum("db-" in name for name in labels_by_resource) == 3
    assert labels_by_resource == {
        name: DATA if "db-" in name else SHOP for name in labels_by_resource
    }


def test_unset_hetzner_labels_are_absent_from_inputs_and_join(warnings: list[str]) -> None:
    joins = []
    recorder = recording.record(lambda: joins.append(oxide.Cluster("demo", SMALL).join))

    assert not [
        resource.name for resource in recorder.registrations if "hetzner_labels" in resource.inputs
    ]
    assert "hetzner_labels" not in joins[0]
    assert not [text for text in warnings if "transform" in text]


def test_labels_can_be_an_output_and_never_replace_oxides() -> None:
    labels = pulumi.Output.from_input

    def program() -> None:
        join = {**JOIN, "hetzner_labels": labels({**SHOP, "role": "x", journal.LABEL: "remove"})}
        oxide.WorkerPool("db", {"join": join, "count": 1})
        options = labelled(lambda: "own", lambda: labels(SHOP))
        parent = pulumi.ComponentResource("test:index:Part", "part", None, options)
        hcloud.Firewall("wall", labels={}, opts=pulumi.ResourceOptions(parent=parent))

    recorder = recording.record(program)

    assert [*_custom_labels(recorder).values()] == [SHOP] * 4
    (server,) = recorder.of_type(SERVER)
    assert server.inputs["labels"]["role"] == "worker"
    assert journal.LABEL not in server.inputs["labels"]


@pytest.mark.usefixtures("no_hetzner")
def test_the_autoscaler_gets_the_labels_and_its_nodes_stay_up_to_date(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("HCLOUD_TOKEN", TOKEN)

    def declared(**labels: str) -> tuple[dict[str, Any], dict[str, str]]:
        pool = {"name": "burst", "autoscale": {"max": 2}, "hetzner_labels": labels}
        args = {"worker_pools": [pool], "addons": {"cloud_controller": True}}
        recorder = recording.record(lambda: oxide.Cluster("demo", SMALL | args))
        file = recorder.named("demo-autoscaler-config").inputs["stringData"]["cluster.json"]
        (group,) = json.loads(file)["nodeConfigs"].values()
        return recorder.named("demo-burst-nodes").inputs, group["serverLabels"]

    (before, oxide_labels) = declared()
    (after, labels) = declared(**SHOP)

    assert after == {**before, "hetzner_labels": SHOP}
    assert labels == {**oxide_labels, **SHOP}


# Transformations


def _transformed(
    change: Callable[[dict[str, Any]], dict[str, Any]], kind: str = SERVER
) -> Recorder:
    def transformation(args: Any) -> pulumi.ResourceTransformationResult | None:
        if args.type_ != kind:
            return None
        return pulumi.ResourceTransformationResult({**args.props, **change(args.props)}, args.opts)

    def program() -> None:
        pulumi.runtime.register_stack_transformation(transformation)
        oxide.Cluster("demo", SMALL | {"workers": 2})

    return recording.record(program)


def _override_outputs(monkeypatch: pytest.MonkeyPatch, kind: str, **outputs: Any) -> None:
    """Give all resources of a type these outputs, whatever their inputs are."""
    mocked = recording._ProviderMocks.new_resource

    def new_resource(self: Any, args: Any) -> tuple[str, dict[str, Any]]:
        id_, state = mocked(self, args)
        return id_, state | outputs if args.typ == kind else state

    monkeypatch.setattr(recording._ProviderMocks, "new_resource", new_resource)


@pytest.mark.parametrize(
    "labels",
    [
        lambda old: {**old, **SHOP},
        lambda old: pulumi.Output.from_input(old).apply(lambda known: {**known, **SHOP}),
        lambda _: SHOP,
    ],
)
def test_labels_of_a_transformation_reach_the_node(labels: Any, warnings: list[str]) -> None:
    recorder = _transformed(lambda props: {"labels": labels(props["labels"])})

    assert [node.inputs["hetzner_labels"] for node in recorder.of_type(NODE)] == [SHOP] * 3
    assert {server.inputs["labels"]["cluster"] for server in recorder.of_type(SERVER)} == {"demo"}
    assert not [text for text in warnings if "transform" in text]


def test_a_transformation_cannot_set_reserved_labels(warnings: list[str]) -> None:
    reserved = {"managed-by": "pulumi", journal.LABEL: "remove"}
    recorder = _transformed(lambda props: {"labels": {**props["labels"], **reserved}})

    for server in recorder.of_type(SERVER):
        assert server.inputs["labels"]["managed-by"] == "oxide"
        assert journal.LABEL not in server.inputs["labels"]
    assert sum("reserves: managed-by, oxide/change" in text for text in warnings) == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "state", "input_name"),
    [
        (lambda _: {"backups": True}, {"backups": False}, "backups"),
        (lambda _: {"backups": True}, {}, None),
        (lambda _: {"deleteProtection": True}, {"deleteProtection": False}, "delete_protection"),
        (lambda _: {"firewall_ids": [5]}, {"firewallIds": [4]}, "firewall_ids"),
        (lambda _: {"firewall_ids": [5]}, {"firewallIds": [4, 5]}, None),
        (
            lambda _: {"public_nets": [hcloud.ServerPublicNetArgs(ipv6_enabled=False)]},
            {"publicNets": [{"ipv4Enabled": True, "ipv6Enabled": True}]},
            "public_nets",
        ),
        (lambda props: {"networks": [*props["networks"], {"network_id": 9}]}, {}, None),
        (lambda _: {"server_type": "cx53"}, {}, "server_type"),
        (lambda _: {"shutdown_before_deletion": True}, {"shutdownBeforeDeletion": False}, None),
    ],
)
def test_an_ineffective_server_transformation_warns_once_per_pool(
    monkeypatch: pytest.MonkeyPatch,
    warnings: list[str],
    change: Any,
    state: Any,
    input_name: str | None,
) -> None:
    _override_outputs(monkeypatch, SERVER, **state)
    _transformed(change)

    warned_inputs = [text.split("`")[1] for text in warnings if "transform" in text]
    assert warned_inputs == ([input_name] * 2 if input_name else [])


def test_a_transformation_of_placement_group_labels_causes_no_warning(
    warnings: list[str],
) -> None:
    _transformed(lambda props: {"labels": {**props["labels"], **SHOP}}, PLACEMENT_GROUP)

    assert not [text for text in warnings if "transform" in text]


# Existing servers


def _change(cluster: RunningCluster, **changes: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    """The old and new properties of a node whose labels change from `SHOP`."""
    cluster.server.labels = {**SHOP, "by": "hand"}
    olds = cluster.props(WORKER, hetzner_labels=SHOP)
    return olds, {**olds, "hetzner_labels": {"team": "data"}, **changes}


def test_a_hetzner_label_change_contacts_no_node(cluster: RunningCluster) -> None:
    olds, news = _change(cluster)

    assert cluster.preview(NodeWithConfig(), olds, news)
    recorded = NodeWithConfig().update(WORKER, olds, news).outs

    assert cluster.messages == ["changes the Hetzner labels of its server (no reboot)"]
    assert cluster.server.labels == {"team": "data", "by": "hand"}
    assert cluster.fake.calls == []
    assert not cluster.preview(NodeWithConfig(), recorded, news)


def test_unknown_labels_are_a_change(cluster: RunningCluster) -> None:
    assert cluster.preview(NodeWithConfig(), *_change(cluster, hetzner_labels=Unknown()))
    assert "are not known until the update" in cluster.messages[0]


def test_a_failed_label_change_does_not_mark_the_node_as_pending(
    cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(**_labels: Any) -> None:
        raise refused()

    monkeypatch.setattr(cluster.server, "update", fail)
    with pytest.raises(OxideError, match=f"labels of {WORKER}: Hetzner"):
        NodeWithConfig().update(WORKER, *_change(cluster))

    assert cluster.recorded == []


def test_a_skipped_node_keeps_its_old_labels_in_the_state(cluster: RunningCluster) -> None:
    olds, news = _change(cluster, skip_nodes=[WORKER])

    assert not cluster.preview(NodeWithConfig(), olds, news)
    assert NodeWithConfig().update(WORKER, olds, news).outs["hetzner_labels"] == SHOP


def test_labels_wait_for_a_repair_and_keep_its_journal(cluster: RunningCluster) -> None:
    update = threading.Thread(target=NodeWithConfig().update, args=(WORKER, *_change(cluster)))

    with this_run().shared(Activity, "demo").attempts(WORKER).lock:
        update.start()
        update.join(0.5)
        assert cluster.server.labels["team"] == "web"
        journal.write(cluster.server, journal.Entry(action=journal.Do.REBOOT))
    update.join()

    assert cluster.server.labels == {"team": "data", "by": "hand", journal.LABEL: "reboot"}
