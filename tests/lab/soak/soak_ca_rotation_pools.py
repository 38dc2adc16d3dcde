"""A rotation of the CAs, with a pool of another program. The tests build on each other."""

from collections.abc import Callable

import pytest

from oxide_components.common.formats import go_yaml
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

_POOL = """
import pulumi
from oxide_components import WorkerPool

cluster = pulumi.StackReference("organization/oxide/rotated")
WorkerPool("batch", {"join": cluster.require_output("join"), "count": 1})
"""

CP = "rotated-cp-1"
WORKER = "rotated-batch-1"


@pytest.fixture(scope="module")
def cluster(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("rotated", controlPlanes="1", workers="0")
    stack.up()
    return stack


@pytest.fixture(scope="module")
def pool(cluster: Stack, new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack(f"{cluster.name}-pool")
    (stack.project / "__main__.py").unlink()
    (stack.project / "__main__.py").write_text(_POOL)
    stack.up()
    return stack


@pytest.mark.usefixtures("pool")
def test_the_first_pass_replaces_nothing_and_keeps_the_old_credentials(cluster: Stack) -> None:
    old = saved_credentials(cluster, "original")
    cluster.set(GENERATION_SETTING, 2)
    assert {operation for operation, _ in cluster.planned()} == {"create", "update"}
    run = cluster.up()

    assert f"pass 1 of 3 (accept the new CAs) has not reached {WORKER}" in run.text
    assert rejections(cluster, old) == []


def test_the_rotation_waits_for_the_pool_and_cannot_be_undone(cluster: Stack) -> None:
    run = cluster.run("up", "--yes", "--skip-preview")
    cluster.unset("credentials")
    undone = cluster.run("preview")
    cluster.ok("config", "set", "--path", GENERATION_SETTING, "2")

    assert run.code
    assert "run `pulumi up` in that program" in run.text
    assert stages(cluster) == {CP: "2-accept", WORKER: None}
    assert undone.code
    assert f"`pulumi config set --path {GENERATION_SETTING} 2`" in undone.text
    assert "the rotation to generation 2 is not finished" in cluster.diagnose().stdout


def test_the_second_pass_restarts_the_system_pods(cluster: Stack, pool: Stack) -> None:
    pool.up()
    last = saved_credentials(cluster, "of-first-pass")
    refresh_credentials(cluster)
    cluster.up()
    pool.up()

    assert stages(cluster) == {CP: "2-issue", WORKER: "2-issue"}
    assert restarted_workloads(cluster) >= {"cilium", "cilium-operator", "coredns"}
    assert rejections(cluster, last) == []


def test_the_third_pass_ends_with_only_new_credentials(cluster: Stack, pool: Stack) -> None:
    assert "is not finished" in cluster.up().text
    pool.up()
    run = cluster.up()
    refresh_credentials(cluster)

    assert "are at generation 2" in run.text
    assert "service account key" in run.text
    assert stages(cluster) == {CP: "2", WORKER: "2"}
    assert cluster.ready_nodes() == [WORKER, CP]
    assert rejections(cluster, saved_credentials(cluster, "new")) == []
    assert_rejected(cluster, cluster.project / "of-first-pass")
    assert len(rejections(cluster, cluster.project / "original")) == 2


def test_the_saved_secrets_have_the_new_cas_and_nothing_is_left_to_do(cluster: Stack) -> None:
    saved = go_yaml.load(cluster.oxide("secrets").stdout)
    live = cluster.talosctl("-n", "10.0.0.11", "get", "machineconfig", "v1alpha1", "-o", "yaml")

    assert all(saved["certs"][name]["key"] in live for name in ("os", "k8s", "k8saggregator"))
    assert "acceptedCAs" not in live
    assert not cluster.planned()
