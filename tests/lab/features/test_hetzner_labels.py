"""`hetznerLabels` on a running cluster. The tests build on each other."""

from collections.abc import Callable

import pytest

from tests.lab.helpers.hetzner_labels import DISRUPTIONS, KINDS, custom_labels
from tests.lab.helpers.node_events import last_order, of_stack
from tests.lab.helpers.request_counts import requests_without_changes
from tests.lab.helpers.stacks import Stack
from tests.support.soak import only_in_soak

pytestmark = only_in_soak

WORKER = "labels-db-1"


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Stack:
    settings = {
        "hetznerLabels.cost-center": "shop",
        "hetznerLabels.team": "web",
        "workerPools[0].name": "db",
        "workerPools[0].count": "1",
        "workerPools[0].hetznerLabels.team": "data",
    }
    stack = new_stack(
        "labels", controlPlanes="1", workers="0", api__loadBalancer="private", **settings
    )
    stack.unset("talos.image")
    stack.up()
    return stack


def test_new_resources_have_the_labels(stack: Stack) -> None:
    labels = custom_labels(stack)

    assert {name.split()[0] for name in labels} == set(KINDS)
    assert labels == {
        name: {"cost-center": "shop", "team": "data" if "-db-" in name else "web"}
        for name in labels
    }


def test_labels_change_in_place_and_those_added_by_hand_stay(stack: Stack) -> None:
    names = custom_labels(stack).keys()
    start = last_order(stack.lab)
    server = stack.cloud.servers.get_by_name(WORKER)
    server.update(labels={**server.labels, "by": "hand"})
    stack.set_all({"hetznerLabels.cost-center": "4711", "hetznerLabels.costOwner": "ann"})
    stack.unset("hetznerLabels.team")
    stack.unset("workerPools[0].hetznerLabels")

    run = stack.ok("up", "--yes")

    expected = {name: {"cost-center": "4711", "costOwner": "ann"} for name in names}
    expected[f"servers {WORKER}"]["by"] = "hand"
    assert custom_labels(stack) == expected
    assert run.changes.keys() == {"updated"}
    assert "changes the Hetzner labels of its server (no reboot)" in run.text
    assert "drained" not in run.text
    assert of_stack(stack, *DISRUPTIONS, after=start) == []


def test_only_a_server_that_lost_a_label_is_updated(stack: Stack) -> None:
    server = stack.cloud.servers.get_by_name(WORKER)
    server.update(labels={**server.labels, "cost-center": "other"})

    assert stack.up().changes == {"updated": 1}
    assert custom_labels(stack, "servers")[f"servers {WORKER}"]["cost-center"] == "4711"


def test_labels_add_no_request_to_an_update_without_changes(stack: Stack) -> None:
    with_labels = requests_without_changes(stack)
    stack.unset("hetznerLabels")
    stack.up()

    assert [labels for labels in custom_labels(stack).values() if labels] == [{"by": "hand"}]
    assert requests_without_changes(stack) == with_labels
