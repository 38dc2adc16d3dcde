"""The steps of "Leaving Oxide" in docs/destroy.md."""

from collections.abc import Callable

from tests.lab.helpers.stacks import Stack, ready_rows, run_shell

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

    process = run_shell(stack.lab, stack.project, STEPS)

    assert process.returncode == 0, process.stdout
    assert ready_rows(process.stdout) == 2
    assert stack.cloud_objects() == before
    assert stack.run("stack", "select", stack.name).code != 0
