"""A rotation of the CAs on real nodes. With OXIDE_CONTROL_PLANES=3, there is no worker."""

import os
import time
from contextlib import suppress

import pytest

from lab.instance import Lab
from tests.lab.helpers.real_nodes import (
    APPLICATION,
    is_service_reachable,
    make_real_stack,
    needs_real_nodes,
    real_lab,
)
from tests.lab.helpers.rotation import (
    GENERATION_SETTING,
    assert_rejected,
    refresh_credentials,
    rejections,
    saved_credentials,
    stages,
)
from tests.lab.helpers.stacks import Stack

__all__ = ["real_lab"]

pytestmark = needs_real_nodes


def test_only_the_new_credentials_work_and_a_new_pod_answers(
    real_lab: Lab, tmp_path_factory: pytest.TempPathFactory
) -> None:
    count = os.environ.get("OXIDE_CONTROL_PLANES", "1")
    settings = {"controlPlanes": count, "workers": "1" if count == "1" else "0"}
    stack = make_real_stack(real_lab, tmp_path_factory.mktemp("project-real"), **settings)
    try:
        _rotate(stack)
    except BaseException:
        _describe(stack)
        raise


def _rotate(stack: Stack) -> None:
    nodes = stack.consistent_nodes()
    original = saved_credentials(stack, "original")
    stack.set_all({GENERATION_SETTING: 2, "rollout.nodeTimeout": 300})
    for stage in ("2-accept", "2-issue", "2"):
        start = time.monotonic()
        run = stack.up()
        print(f"{run.text}\n{stage}: {time.monotonic() - start:.0f} s", flush=True)
        refresh_credentials(stack)
        saved_credentials(stack, stage)
        assert stages(stack) == dict.fromkeys(nodes, stage)

    assert len(rejections(stack, original)) == 2
    # These trust the new CAs, so it is the cluster that rejects them.
    assert_rejected(stack, stack.project / "2-accept")
    assert rejections(stack, stack.project / "2") == []
    assert stack.consistent_nodes() == nodes
    # Cilium and CoreDNS learn of these objects only if they reach the API.
    stack.apply(*APPLICATION)
    assert is_service_reachable(stack)
    stack.assert_healthy()
    assert stack.up().changes == {}


def _describe(stack: Stack) -> None:
    with suppress(AssertionError):
        refresh_credentials(stack)
    for command in (
        "get nodes,csr,pods -A -o wide",
        "-n kube-system logs --tail=20 --prefix -l k8s-app=cilium",
        "-n kube-system logs --tail=10 --prefix -l k8s-app=kube-dns",
    ):
        with suppress(AssertionError):
            print(stack.kubectl(*command.split()))
    for address in ("10.0.0.11", "10.0.1.1"):
        for log in ("controller-runtime", "kubelet"):
            with suppress(AssertionError):
                print(stack.talosctl("-n", address, "logs", log, "--tail=25"))
