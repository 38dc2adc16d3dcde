"""A CA rotation. `soak_ca_rotation*.py` add kills, other changes and more kinds of pools."""

from collections.abc import Callable

from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.rotation import (
    GENERATION_SETTING,
    assert_rejected,
    refresh_credentials,
    rejections,
    restarted_workloads,
    saved_credentials,
    stages,
)
from tests.lab.helpers.stacks import Stack

AGGREGATED_CAS = "extension-apiserver-authentication"


def test_three_runs_leave_only_the_new_credentials(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("one-ca", controlPlanes="1", workers="0")
    stack.up()
    saved = [saved_credentials(stack, "1")]
    stack.set(GENERATION_SETTING, 2)
    for stage in ("2-accept", "2-issue", "2"):
        run = stack.up()
        assert ("Then run `pulumi up` again" in run.text) == (stage != "2")
        assert rejections(stack, saved[-1]) == []
        saved.append(saved_credentials(stack, stage))
    refresh_credentials(stack)

    assert stages(stack) == {"one-ca-cp-1": "2"}
    assert restarted_workloads(stack) >= {"cilium", "cilium-operator", "coredns"}
    assert "are at generation 2" in run.text
    assert_rejected(stack, saved[1])
    assert not stack.planned()
    # The manual advises this after the restore of an older snapshot.
    stack.kubectl("-n", "kube-system", "delete", "configmap", AGGREGATED_CAS)
    eventually("it is back", lambda: AGGREGATED_CAS in stack.kubectl("get", "configmaps", "-A"))
    stack.discard()
