"""The steps of "Leaving Oxide" in docs/operations.md."""

from collections.abc import Callable

from tests.lab.helpers.stacks import Stack, ready_rows, typed

STEPS = """
eval "$(bin/oxide access)"
bin/oxide secrets > secrets.yaml
bin/oxide config leaving-cp-1 --show-secrets > cp-1.yaml
pulumi stack rm --force --yes
talosctl -n 10.0.0.11 apply-config --file cp-1.yaml
kubectl get nodes
"""


def test_a_cluster_outlives_its_stack(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("leaving", controlPlanes="1", workers="1", deletionProtection="true")
    stack.up()
    before = stack.cloud_objects()

    done = typed(stack.lab, stack.project, STEPS)

    assert done.returncode == 0, done.stdout
    assert ready_rows(done.stdout) == 2
    assert stack.cloud_objects() == before
    assert stack.run("stack", "select", stack.name).code != 0
