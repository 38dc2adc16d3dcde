"""
Kubernetes one minor version beyond the tested range. Only `make soak` builds its control plane.
"""

from collections.abc import Callable

from tests.lab.helpers.newer_kubernetes import install_newer_kubernetes
from tests.lab.helpers.stacks import TRACEBACK, Stack


def test_a_newer_kubernetes_is_rejected_until_it_is_allowed_and_then_works(
    new_stack: Callable[..., Stack],
) -> None:
    version = install_newer_kubernetes()
    stack = new_stack("newer", controlPlanes="1", workers="1")
    stack.up()
    stack.set("kubernetesVersion", version)
    refused = stack.run("preview")
    assert refused.code != 0
    assert "or set rollout.untestedVersions to true" in refused.text
    assert TRACEBACK not in refused.text

    stack.set("rollout.untestedVersions", "true")
    assert "(rollout.untestedVersions allows it)" in stack.up().text
    kubelets = {node["status"]["nodeInfo"]["kubeletVersion"] for node in stack.nodes().values()}
    assert kubelets == {f"v{version}"}
    assert stack.ready_nodes() == ["newer-cp-1", "newer-worker-1"]
    # This snapshot is the only way to revert a Kubernetes upgrade.
    assert len(list((stack.project / "etcd-snapshots").iterdir())) == 1
    stack.discard()
