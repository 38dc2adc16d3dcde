"""A kubelet option that only the node rejects. The tests build on each other."""

import pytest

from tests.lab.helpers import node_events
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.released_state import use_checkout, use_release
from tests.lab.helpers.rollouts import failed_up, temporary_settings
from tests.lab.helpers.stacks import PREVIOUS_IMAGE

KEY = "imageGcHighThresholdPercent"
TYPO = {f"talos.patches.all[0].machine.kubelet.extraConfig.{KEY}": 70}
REASON = f'unknown field "{KEY}"'


@pytest.fixture(scope="module")
def stack(new_stack):
    return new_stack("typo", controlPlanes=1, workers=1)


def test_a_new_cluster_names_the_field_and_starts_without_it(stack):
    with temporary_settings(stack, TYPO):
        assert REASON in failed_up(stack)
        assert REASON in stack.diagnose().stdout

    stack.up()
    stack.assert_healthy()


def test_the_update_and_its_retry_stop_at_the_first_node_and_the_revert_repairs_it(stack):
    start = node_events.last_order(stack.lab)
    with temporary_settings(stack, TYPO):
        for options in ((), ("--refresh",)):
            assert REASON in failed_up(stack, *options)
        changed = {event.node for event in node_events.of_stack(stack, "apply", after=start)}
        assert changed == {"typo-cp-1"}
        stack.cloud.servers.get_by_name("typo-cp-1").reset().wait_until_finished()
        eventually("the diagnosis", lambda: "Kubernetes API" in stack.diagnose().stdout)

    stack.up()
    stack.assert_healthy()


def test_a_failure_from_an_earlier_release_blocks_only_a_reboot(stack, new_stack):
    stack.discard()
    old = new_stack("old-typo", controlPlanes=1, workers=0, talos__image=PREVIOUS_IMAGE)
    use_release(old.project, "0.9.0")
    old.up()
    old.set_all(TYPO)
    old.up()
    use_checkout(old.project)
    start = node_events.last_order(old.lab)

    diagnosis = old.diagnose()
    assert diagnosis.returncode == 1
    assert REASON in diagnosis.stdout
    old.set("talos.patches.all[0].machine.nodeLabels.rack", "top")
    assert REASON in old.up().text
    with temporary_settings(old, {"talosVersion": "v1.14.10"}):
        assert REASON in failed_up(old)
        assert node_events.of_stack(old, "upgrade-begin", "reboot-begin", after=start) == []
        old.unset("talos.patches")
        assert REASON not in old.up().text
        old.assert_healthy()
