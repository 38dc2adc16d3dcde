"""`api.access` on one small cluster. The tests build on each other; the soak has the rest."""

from collections.abc import Callable, Iterator

import pytest

from lab import vpn
from tests.lab.helpers.node_events import last_order
from tests.lab.helpers.private_access import (
    assert_private,
    connect,
    cut_vpn,
    open_api_ports,
    take_way_back,
)
from tests.lab.helpers.stacks import TRACEBACK, Stack
from tests.lab.helpers.upgrade_results import touched
from tests.lab.helpers.workflows import on_runner

_POOL = """
import oxide_components
oxide_components.WorkerPool("batch", join=cluster.join, count=1)
"""


@pytest.fixture(scope="module")
def stack(new_stack: Callable[..., Stack]) -> Iterator[Stack]:
    stack = new_stack("vpn", controlPlanes="1", workers="1", api__access="private")
    program = stack.project / "__main__.py"
    text = program.read_text()
    program.unlink()
    program.write_text(text + _POOL)
    yield stack
    vpn.disconnect(stack.lab)
    assert TRACEBACK not in stack.log


def test_a_new_cluster_without_a_network_buys_nothing(stack: Stack) -> None:
    refused = stack.run("up", "--yes", "--skip-preview")

    assert "needs a network that this machine already reaches" in refused.text
    assert stack.cloud_objects() == {}
    assert "`pulumi config set --path 'api.access' public`" in refused.text
    stack.set("api.access", "public")
    stack.up()


def test_no_way_of_updating_closes_the_ports_without_a_vpn(stack: Stack) -> None:
    cut_vpn(stack)
    stack.set("api.access", "private")
    stack.unset("adminCidrs")
    objects = stack.cloud_objects()

    whole = stack.run("up", "--yes", "--skip-preview")
    targeted = stack.run("up", "--yes", "--skip-preview", "--target", "**Firewall**")

    assert "vpn-cp-1 does not answer at 10.0.0.11:6443" in whole.text
    assert "the switch needs the whole update" in targeted.text
    assert 0 not in (whole.code, targeted.code)
    assert open_api_ports(stack) == {"6443", "50000"}
    assert stack.cloud_objects() == objects
    assert stack.oxide("status").returncode == 0


def test_one_update_switches_and_scales_without_touching_other_nodes(stack: Stack) -> None:
    connect(stack)
    start = last_order(stack.lab)
    stack.set("workers", "2")
    program = stack.project / "__main__.py"
    program.write_text(program.read_text().removesuffix(_POOL))

    stack.up()

    assert_private(stack)
    assert stack.cloud_objects()["firewalls"] == ["vpn-control-plane", "vpn-worker"]
    assert len(stack.consistent_nodes()) == 3
    assert touched(stack, start) <= {"vpn-worker-2", "vpn-batch-1"}
    assert "warning" not in stack.ok("preview", "--refresh", "--expect-no-changes").text
    stack.assert_healthy()


def test_a_targeted_way_back_cannot_be_undone_without_the_checks(stack: Stack) -> None:
    cut_vpn(stack)
    stack.set("api.access", "public")
    update = "pulumi up --skip-preview --target '**Firewall**'"
    assert on_runner(stack, update).returncode == 0
    stack.set("api.access", "private")

    assert "the switch needs the whole update" in on_runner(stack, update).stdout
    assert open_api_ports(stack) == {"6443", "50000"}

    connect(stack)
    stack.up()
    assert_private(stack)


def test_the_printed_way_back_works_without_the_vpn(stack: Stack) -> None:
    cut_vpn(stack)
    start = last_order(stack.lab)
    for command in ("status", "diagnose"):
        report = " ".join(stack.oxide(command).stdout.split())
        assert "VPN is probably not connected" in report
        assert "reset" not in report
    opening = stack.oxide("firewall", "open")
    assert open_api_ports(stack) == set()

    take_way_back(stack, opening.stderr)

    assert stack.outputs()["adminCidrs"] == ["127.0.0.1/32"]
    assert len(stack.consistent_nodes()) == 3
    assert touched(stack, start) == set()
    stack.assert_healthy()
    stack.destroy()
    assert stack.cloud_objects() == {}
