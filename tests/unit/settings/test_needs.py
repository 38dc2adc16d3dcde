"""An offering that Hetzner withdraws blocks only the updates that newly need it."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pulumi
import pytest
from hcloud.locations import Location
from hcloud.server_types import ServerType

from lab.hetzner import catalog
from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running, send_request
from oxide_components import Cluster, testing
from oxide_components.cluster.machine_config.config_validation import ValidatedProps, need_refusals
from oxide_components.common.facts import naming
from oxide_components.components.assembly.warnings import first_history, unmet_needs
from oxide_components.errors import ConfigError
from oxide_components.settings.catalogue import Hetzner
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.pool_layout import groups
from tests.support.etcd_files import SNAPSHOT
from tests.support.hetzner_steps import client, new_network, talos, wait_for_actions
from tests.support.stack_values import pool, raw

BURST = {"name": "burst", "serverType": "cx43", "autoscale": {"max": 2}}
AUTOSCALED = {"workerPools": [BURST], "addons.cloudController": True}
FIREWALL = {"adminCidrs": ["192.0.3.7/32"]}
FALLBACK = {"fallbackServerTypes": ["cpx32"]}

for_each_withdrawal = pytest.mark.parametrize("withdrawal", ["retired", "removed_type"])


class Stack:
    """Validates settings as the program and then the cluster's first resource do."""

    def __init__(self, root: str) -> None:
        self.cloud = client(root)
        self.state: ValidatedProps | None = None
        self._root = root
        self._applied: dict[str, Any] = {"controlPlanes": 1}

    def withdraw(self, kind: str, server_types: str) -> None:
        fault = {"kind": kind, "server_type": server_types}
        assert send_request("POST", f"{self._root}/_lab/faults", fault)[0] == 201

    def preview(self, changes: dict[str, Any]) -> ClusterConfig:
        hetzner = Hetzner(token=TOKEN, endpoint=f"{self._root}/v1")
        config = ClusterConfig.parse(raw(self._applied | changes), stack="demo", hetzner=hetzner)
        news = ValidatedProps(unmet_needs=unmet_needs(config))
        if refusals := need_refusals(self.state, news):
            raise ConfigError(refusals)
        return config

    def refusal(self, changes: dict[str, Any]) -> str:
        with pytest.raises(ConfigError) as raised:
            self.preview(changes)
        return str(raised.value)

    def create(self, settings: dict[str, Any]) -> None:
        config = self.preview(settings)
        self._applied |= settings
        self.state = ValidatedProps(history=first_history(config))
        for group in groups(config):
            for index, name in enumerate(sorted(group.names), start=1):
                self.cloud.servers.create(
                    name,
                    ServerType(group.pool.server_type),
                    talos(self.cloud),
                    location=Location(group.pool.location),
                    labels=naming.labels("demo", pool=group.pool.name, index=index),
                )

    def lose(self, name: str) -> None:
        wait_for_actions(self.cloud.servers.get_by_name(name).delete())


@pytest.fixture
def stack() -> Iterator[Stack]:
    with running(Settings(token=TOKEN, action_seconds=0)) as root:
        yield Stack(root)


@pytest.fixture
def restore(tmp_path: Path) -> dict[str, str]:
    (tmp_path / "etcd.db").write_bytes(SNAPSHOT)
    return {"backup.restoreFrom": str(tmp_path / "etcd.db")}


@for_each_withdrawal
@pytest.mark.parametrize("has_history", [True, False])
def test_withdrawn_server_types_block_a_scale_up_but_no_urgent_change(
    stack: Stack, withdrawal: str, restore: dict[str, str], *, has_history: bool
) -> None:
    stack.create(AUTOSCALED | FALLBACK)
    if not has_history:
        stack.state = ValidatedProps()
    stack.withdraw(withdrawal, "cx33,cx43,cpx32")

    for change in (FIREWALL, {"workers": 1}, {"deletionProtection": False}, restore):
        warned = [line.split()[1] for line in stack.preview(change).warnings]
        assert sorted(warned) == ["cpx32", "cx33", "cx43"]
    assert "cx33" in stack.refusal({"workers": 3})


@for_each_withdrawal
def test_a_new_server_of_a_withdrawn_type_is_refused_with_a_working_fix(
    stack: Stack, withdrawal: str
) -> None:
    stack.create({})
    stack.withdraw(withdrawal, "cx*")

    fallback = re.findall(r"'fallbackServerTypes\[0\]' (\w+)`", stack.refusal({"workers": 3}))

    assert fallback == ["cpx32"]
    assert "1 cpx32" in stack.preview({"workers": 3, "fallbackServerTypes": fallback}).cost


@for_each_withdrawal
def test_a_lost_server_of_a_withdrawn_type_blocks_only_its_restore(
    stack: Stack, withdrawal: str, restore: dict[str, str]
) -> None:
    stack.create({})
    stack.withdraw(withdrawal, "cx33")
    stack.lose("demo-cp-1")

    assert stack.preview(FIREWALL).warnings
    assert "fallbackServerTypes" in stack.refusal(restore)
    assert stack.preview(restore | FALLBACK).backup.restore_from


@for_each_withdrawal
def test_a_restore_into_a_new_stack_needs_only_the_servers_that_it_orders(
    stack: Stack, withdrawal: str, restore: dict[str, str]
) -> None:
    stack.withdraw(withdrawal, "cx33,cx43")

    assert "cx33" in stack.refusal(restore)
    assert "cx43" in stack.refusal(AUTOSCALED | FALLBACK)
    assert stack.preview(AUTOSCALED | FALLBACK | restore).warnings


def test_a_new_value_that_cannot_work_is_still_refused(stack: Stack) -> None:
    stack.create(AUTOSCALED | FALLBACK)
    stack.withdraw("retired", "cx43")

    for value, change in {
        "cx34": {"workerPools": [BURST | {"serverType": "cx34"}]},
        "cx43": {"workerPools": [BURST | {"generation": 2}]},
        "cx32": {"workerPools": [BURST, pool(serverType="cx32")]},
        "cpx99": {"fallbackServerTypes": ["cpx99"]},
        "cx23": {"fallbackServerTypes": ["cx23"]},
        "lb99": {"api.loadBalancer": "private", "api.loadBalancerType": "lb99"},
        "999": {"talos.image": "999"},
        "demo-worker-7": {"rollout.skipNodes": ["demo-worker-7"]},
    }.items():
        assert f": {value} " in stack.refusal(change)


def test_a_scale_down_may_remove_a_skipped_node(stack: Stack) -> None:
    stack.create({"rollout.skipNodes": ["demo-worker-2"]})

    (warning,) = stack.preview({"workers": 1}).warnings

    assert "demo-worker-2 is not a node" in warning


def test_a_location_or_load_balancer_type_that_is_no_longer_listed_blocks_nothing(
    stack: Stack, monkeypatch: pytest.MonkeyPatch
) -> None:
    stack.create({"api.loadBalancer": "private", "workerPools": [pool(count=0, location="hel1")]})
    monkeypatch.delitem(catalog.LOAD_BALANCER_TYPES, "lb11")
    monkeypatch.delitem(catalog.LOCATIONS, "hel1")

    (warning,) = stack.preview(FIREWALL).warnings

    assert "lb11 does not exist" in warning


def test_the_owner_of_a_network_may_extend_it(stack: Stack) -> None:
    network = new_network(stack.cloud)
    stack.create({"network.id": network.id})
    wait_for_actions(network.change_ip_range("10.0.0.0/16"))

    assert stack.preview(FIREWALL).warnings == ()


def _hold_reason(config: ClusterConfig, mocks: testing.Mocks | None = None) -> str:
    program = testing.run(lambda: Cluster("cluster", config), mocks=mocks)
    return program.of_type("oxide:index:AutoscaledPool")[0].inputs["held"]


def test_autoscaled_nodes_are_kept_while_nothing_can_replace_them(stack: Stack) -> None:
    stack.create(AUTOSCALED)
    stack.withdraw("retired", "cx43")

    fallback = {"fallbackServerTypes": ["cpx42"]}
    own_fallback = {"workerPools": [BURST | fallback]}

    assert _hold_reason(stack.preview(fallback)) == "cx43 cannot be ordered"
    assert _hold_reason(stack.preview(own_fallback)) == ""
    stack.withdraw("removed_type", "cx43")
    assert _hold_reason(stack.preview(own_fallback)) == "cx43 cannot be ordered"


def test_a_deleted_image_blocks_only_new_servers(stack: Stack) -> None:
    image = talos(stack.cloud)
    stack.create(AUTOSCALED | {"talos.image": str(image.id)})
    image.delete()

    assert _hold_reason(stack.preview(FIREWALL)) == "talos.image is missing"
    assert "is not an image" in stack.refusal({"workers": 3})


@pytest.mark.slow
def test_a_selector_without_an_image_blocks_only_new_servers(stack: Stack) -> None:
    stack.create(AUTOSCALED | {"talos.image": "os=talos"})
    no_images = testing.Mocks({"hcloud:index/getImages:getImages": {"images": []}})

    assert _hold_reason(stack.preview(FIREWALL), no_images) == "talos.image is missing"
    with pytest.raises(pulumi.RunError, match="no Talos image for cx"):
        _hold_reason(stack.preview({"workers": 3}), no_images)
