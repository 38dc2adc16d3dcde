"""A pool in its own stack is moved and destroyed. The tests build on each other."""

import re
from collections.abc import Callable

import pytest

from tests.lab.helpers.node_events import last_order
from tests.lab.helpers.rotation import GENERATION_SETTING
from tests.lab.helpers.stacks import SERVER, Stack
from tests.lab.helpers.upgrade_results import touched

_POOL = """
import pulumi
from oxide_components import WorkerPool

def retain(args):
    if args.type_ == "hcloud:index/server:Server" and args.name == "batch-2":
        opts = args.opts.merge(pulumi.ResourceOptions(retain_on_delete=True))
        return pulumi.ResourceTransformationResult(args.props, opts)

cluster = pulumi.StackReference("organization/oxide/host")
parent = pulumi.ComponentResource("own:index:Platform", "platform")
opts = pulumi.ResourceOptions(transformations=[retain], {})
WorkerPool("batch", {{"join": cluster.require_output("join"), "count": 2}}, opts)
"""

WORKERS = ["host-batch-1", "host-batch-2"]


@pytest.fixture(scope="module")
def cluster(new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack("host", controlPlanes="1", workers="0")
    stack.up()
    return stack


@pytest.fixture(scope="module")
def pool(cluster: Stack, new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack(f"{cluster.name}-pool")
    (stack.project / "__main__.py").unlink()
    _write(stack)
    stack.up()
    return stack


def _write(pool: Stack, options: str = "") -> None:
    (pool.project / "__main__.py").write_text(_POOL.format(options))


def _workers(cluster: Stack) -> list[str]:
    return sorted(
        server.name for server in cluster.cloud.servers.get_all(label_selector="pool=batch")
    )


def test_a_new_parent_needs_the_alias_that_the_preview_names(cluster: Stack, pool: Stack) -> None:
    start = last_order(cluster.lab)
    _write(pool, "parent=parent")
    refused = pool.run("preview")
    recovered = pool.recover()
    (alias,) = {*re.findall(r'aliases=\[".+?"\]', refused.text)}
    assert 0 not in (refused.code, recovered.code)
    assert alias in recovered.text

    # A run without a preview fails at Hetzner. Its revert must delete nothing.
    assert pool.run("up", "--yes", "--skip-preview").code
    _write(pool)
    pool.up()
    _write(pool, f"parent=parent, {alias}")
    pool.ok("up", "--yes")

    assert (_workers(cluster), touched(cluster, start)) == (WORKERS, set())
    assert len(cluster.cloud.placement_groups.get_all(label_selector="pool=batch")) == 1


def test_the_token_of_another_project_destroys_nothing(cluster: Stack, pool: Stack) -> None:
    state = pool.state(plain=True)
    foreign = pool.project / "foreign.json"
    # A destroy takes the token from the state.
    foreign.write_text(state.replace(pool.lab.token, pool.lab.other_token))
    pool.ok("stack", "import", "--file", str(foreign))
    run = pool.run("destroy", "--yes", "--skip-preview")
    left = [resource for resource in pool.resources() if resource["type"] == SERVER]
    foreign.write_text(state)
    pool.ok("stack", "import", "--file", str(foreign))

    assert run.code
    assert "project" in run.text
    assert len(left) == 2
    assert cluster.ready_nodes() == [*WORKERS, "host-cp-1"]


def test_a_destroy_keeps_a_retained_server(cluster: Stack, pool: Stack) -> None:
    run = pool.destroy()

    assert _workers(cluster) == WORKERS[1:]
    assert "is kept, because it still contains host-batch-2" in run.text


def test_a_server_without_a_node_object_blocks_a_ca_rotation(cluster: Stack) -> None:
    cluster.set(GENERATION_SETTING, 2)
    assert "host-batch-2 may still have the old CAs" in cluster.up().text
    assert cluster.run("up", "--yes", "--skip-preview").code

    cluster.cloud.servers.get_by_name("host-batch-2").delete().wait_until_finished()
    assert "pass 1 of 3 (accept the new CAs) is done" in cluster.up().text
    cluster.discard()
