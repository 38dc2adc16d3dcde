"""With its only etcd and its Kubernetes API down, a cluster returns with the last good settings."""

from collections.abc import Callable

from .broken_etcd import break_and_revert
from .stacks import Stack


def test_a_typo_that_stops_the_only_etcd_is_reverted(new_stack: Callable[..., Stack]) -> None:
    stack = new_stack("typo", controlPlanes="1", workers="0")
    stack.up()

    break_and_revert(stack, node_timeout=10)
