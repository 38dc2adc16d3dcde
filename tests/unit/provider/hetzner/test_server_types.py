"""The choice between a pool's server types, against the emulated Hetzner."""

import threading
from collections.abc import Iterator
from typing import Any

import pytest

from lab.hetzner.settings import Settings
from lab.hetzner.testing import TOKEN, running
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.hetzner import stock
from oxide_components.cluster.hetzner.image_builder import remove_snapshots
from oxide_components.common.facts import naming
from oxide_components.common.process import progress
from oxide_components.engine.properties import load
from oxide_components.errors import OxideError
from oxide_components.provider.hetzner import server_types
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle, this_run
from tests.support.fakes.pulumi.engine_command import set_engine_command
from tests.support.hetzner_project import Hetzner

LIFE_CYCLE = DictLifeCycle(server_types.ServerTypesLifeCycle())
WANTED: dict[str, Any] = {
    "cluster_name": "demo",
    "uid": "0123",
    "pool": "worker",
    "server_type": "cx33",
    "fallback_types": ["cpx22", "cpx31", "cpx32", "ccx13"],
    "nodes": [
        {"name": f"demo-worker-{n}", "role": "worker", "pool": "worker", "index": n}
        | {"location": "nbg1"}
        for n in (1, 2, 3)
    ],
}
"""cpx22 has too little memory, and nbg1 no longer sells cpx31."""


@pytest.fixture
def hetzner(monkeypatch: pytest.MonkeyPatch) -> Iterator[Hetzner]:
    monkeypatch.setattr(progress, "_interrupted", threading.Event())
    with running(Settings(token=TOKEN, action_seconds=0, requests_per_hour=0)) as url:
        this_run().account = Account(token=TOKEN, endpoint=f"{url}/v1")
        yield Hetzner(url)


def _chosen(wanted: dict[str, Any] = WANTED) -> list[str]:
    return list(LIFE_CYCLE.create(wanted).outs["chosen"].values())


CX33 = {"server_type": "cx33", "count": 0}
UNSUPPORTED = {"code": "invalid_input", "message": "unsupported location for server type"}
CPX32 = {"server_type": "cpx32", "count": 0}


@pytest.mark.parametrize(
    ("faults", "chosen"),
    [
        ([{"kind": "sold_out", **CX33, "stock": 2}], ["cx33", "cx33", "cpx32"]),
        ([{"kind": "no_stock", **CX33}], ["cpx32"] * 3),
        ([{"kind": "order_vanishes", **CX33, "count": 1}], ["cpx32", "cx33", "cx33"]),
        ([{"kind": "listed_unavailable", **CX33}], ["cx33"] * 3),
        ([{"kind": "unsupported_location", **CX33}], ["cpx32"] * 3),
        ([{"kind": "order_vanishes", **CX33, **UNSUPPORTED}], ["cpx32"] * 3),
        ([{"kind": "no_stock", **CX33}, {"kind": "listed_unavailable", **CPX32}], ["cpx32"] * 3),
        ([{"kind": "sold_out", **CX33}, {"kind": "no_stock", **CPX32}], ["ccx13"] * 3),
        # Each flag is wrong.
        (
            [
                {"kind": "listed_unavailable", **CX33},
                {"kind": "no_stock", "server_type": "cpx32,ccx13", "count": 0},
            ],
            ["cx33"] * 3,
        ),
        # A creation that fails for a different reason says nothing about the stock.
        ([{"kind": "action_fails", "path": "^/servers$", "count": 0}], ["cx33"] * 3),
        # A limit is no reason for a more expensive type.
        ([{"kind": "limit", "servers": 1, "primary_ips": 0}], ["cx33"] * 3),
    ],
)
def test_each_node_gets_the_first_type_that_hetzner_delivers(
    hetzner: Hetzner, faults: list[dict[str, Any]], chosen: list[str]
) -> None:
    for fault in faults:
        hetzner.plan_fault(fault)

    assert _chosen() == chosen
    assert hetzner.names() == []


def test_other_invalid_input_is_no_reason_for_a_fallback_type(hetzner: Hetzner) -> None:
    answer = {"status": 422, "code": "invalid_input", "message": "unsupported image"}
    hetzner.plan_fault({"kind": "error", "method": "POST", "path": "^/servers$", **answer})

    with pytest.raises(OxideError, match="unsupported image"):
        _chosen()
    assert (hetzner.orders(), hetzner.names()) == (1, [])


def test_only_a_node_without_a_server_causes_an_update_and_an_order(hetzner: Hetzner) -> None:
    hetzner.add_node(1, "cpx32")
    hetzner.add_node(2, "cx23")
    recorded = LIFE_CYCLE.create(WANTED).outs

    assert recorded["chosen"] == {"1": "cpx32", "2": "cx33", "3": "cx33"}
    assert hetzner.orders() == 3
    assert LIFE_CYCLE.diff("", recorded, WANTED).changes
    hetzner.add_node(3, "cx33")
    hetzner.plan_fault({"kind": "sold_out"})
    assert not LIFE_CYCLE.diff("", recorded, WANTED).changes


def test_ctrl_c_leaves_no_trial_server(hetzner: Hetzner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stock, "log_progress", lambda *_: progress.interrupt())

    with pytest.raises(OxideError, match="interrupted before ordering a trial server"):
        _chosen()
    assert (hetzner.orders(), hetzner.names()) == (1, [])


@pytest.mark.parametrize("next_command", ["up", "removal of the pool", "destroy"])
def test_trial_servers_of_a_killed_run_are_deleted_and_no_others(
    hetzner: Hetzner, next_command: str
) -> None:
    labels = stock.ServerTypesProps(**WANTED).trial_labels
    hetzner.add("trial-demo-worker-1", "cx33", labels)
    hetzner.add("foreign", "cx33", {**labels, naming.LABEL_UID: "4567"})

    if next_command == "up":
        _chosen({**WANTED, "nodes": WANTED["nodes"][:1]})
    elif next_command == "destroy":
        remove_snapshots(this_run().account, "demo", uid="0123", urn=None)
    else:
        LIFE_CYCLE.delete("", WANTED)

    assert hetzner.names() == ["foreign"]


PREFIX = "urn:pulumi:prod::demo::oxide:index:WorkerPool$hcloud:index/server:Server::worker-"


def _replacing(monkeypatch: pytest.MonkeyPatch, *options: str, **props: str) -> dict[str, Any]:
    set_engine_command(monkeypatch, ["pulumi", "up", *options])
    values = {**WANTED, **props, "server_urn_prefix": PREFIX, "run": this_run()}
    return server_types.ServerTypesLifeCycle().call(load(stock.ServerTypesProps, values))


@pytest.mark.parametrize(
    ("options", "chosen"),
    [
        (["--replace", f"{PREFIX}1"], {"1": "cx33"}),
        (["--target-replace=**Server::worker-*"], {"1": "cx33"}),
        (["--replace", f"{PREFIX}10"], {}),
        (["--replace", "*Server::worker-1"], {}),
        (["--target", f"{PREFIX}1"], {}),
    ],
)
def test_a_replacement_gets_the_preferred_type_even_if_listed_as_unavailable(
    hetzner: Hetzner, monkeypatch: pytest.MonkeyPatch, options: list[str], chosen: dict[str, str]
) -> None:
    hetzner.add_node(1, "cpx32")
    hetzner.plan_fault({"kind": "listed_unavailable"})

    assert _replacing(monkeypatch, *options).get("chosen", {}) == chosen
    assert (hetzner.orders(), hetzner.names()) == (1 + len(chosen), ["demo-worker-1"])


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        (
            {"kind": "unsupported_location", "server_type": "cx33,cpx32,ccx13"},
            "refused an order of cx33 and cpx32 and ccx13 in nbg1",
        ),
        ({"kind": "limit", "servers": 1}, "the project's limits"),
        ({"kind": "action_fails", "path": "^/servers$"}, "A trial server failed"),
    ],
)
def test_a_replacement_needs_a_trial_server_of_a_type_that_the_node_may_get(
    hetzner: Hetzner, monkeypatch: pytest.MonkeyPatch, fault: dict[str, Any], reason: str
) -> None:
    hetzner.add_node(1, "cx33")
    hetzner.plan_fault({"kind": "listed_unavailable"})
    hetzner.plan_fault({**fault, "count": 0})

    error = _replacing(monkeypatch, "--replace=**")["error"]

    assert reason in error
    assert "`oxide replace demo-worker-1`" in error
    assert hetzner.names() == ["demo-worker-1"]
    monkeypatch.setenv("OXIDE_IGNORE_STOCK", "true")
    assert "error" not in _replacing(monkeypatch, "--replace=**")


def test_a_project_at_its_limit_can_replace_a_server_of_a_type_that_is_listed_as_available(
    hetzner: Hetzner, monkeypatch: pytest.MonkeyPatch
) -> None:
    hetzner.add_node(1, "cx33")
    hetzner.plan_fault({"kind": "limit", "servers": 1})

    assert _replacing(monkeypatch, "--replace=**") == {"chosen": {"1": "cx33"}}


@pytest.mark.parametrize("image_id", ["", "999"])
def test_no_server_is_replaced_without_an_image(
    hetzner: Hetzner, monkeypatch: pytest.MonkeyPatch, image_id: str
) -> None:
    hetzner.add_node(1, "cx33")

    assert "does not exist" in _replacing(monkeypatch, "--replace=**", image_id=image_id)["error"]
    assert _replacing(monkeypatch, image_id=image_id) == {}


@pytest.mark.parametrize(
    ("present", "unavailable", "chosen"),
    [("cx33", "cx33", "cpx32"), ("ccx13", "cx23", "ccx13"), ("cpx32", "cpx32", "cx33")],
)
def test_at_the_limit_a_replacement_gets_a_listed_type_and_prefers_its_present_one(
    hetzner: Hetzner, monkeypatch: pytest.MonkeyPatch, present: str, unavailable: str, chosen: str
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(server_types, "log_warning", lambda _, text: warnings.append(text))
    hetzner.add_node(1, present)
    hetzner.plan_fault({"kind": "limit", "servers": 1})
    hetzner.plan_fault({"kind": "listed_unavailable", "server_type": unavailable})

    assert _replacing(monkeypatch, "--replace=**") == {"chosen": {"1": chosen}}
    assert "sold out" not in str(warnings)
