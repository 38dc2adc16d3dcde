"""Hetzner labels in autoscaled pools, in a pool of another stack, and from transformations."""

from collections.abc import Callable, Iterator

import pytest

from tests.lab.helpers.addons import enable_addons
from tests.lab.helpers.autoscaler_stand_in import autoscaler
from tests.lab.helpers.hetzner_labels import DISRUPTIONS, custom_labels
from tests.lab.helpers.node_events import last_order, of_stack
from tests.lab.helpers.node_lab import eventually
from tests.lab.helpers.stacks import Stack

_POOL = """
import pulumi
from oxide_components import WorkerPool

def transformation(args):
    if args.type_ == "hcloud:index/server:Server":
        labels = args.props["labels"].apply(lambda old: {{**old, "from": "program"}})
        props = {{**args.props, "labels": labels, "backups": True}}
        return pulumi.ResourceTransformationResult(props, args.opts)

def transform(args):
    if args.type_.startswith("hcloud:"):
        # The engine passes an input that depends on another resource as an Output.
        given = pulumi.Output.from_input(args.props["labels"])
        labels = given.apply(lambda old: {{**old, "engine": "yes"}})
        return pulumi.ResourceTransformResult({{**args.props, "labels": labels}}, args.opts)

join = pulumi.StackReference("organization/oxide/tags").require_output("join")
args = {{"join": join, "count": 1, "hetzner_labels": {labels}}}
WorkerPool("batch", args, pulumi.ResourceOptions({options}))
"""


@pytest.fixture(scope="module")
def cluster(new_stack: Callable[..., Stack]) -> Iterator[Stack]:
    """A cluster without labels, with one autoscaled node."""
    burst = {"name": "burst", "autoscale.min": 1, "autoscale.max": 2}
    settings = {f"workerPools[0].{key}": value for key, value in burst.items()}
    stack = new_stack("tags", controlPlanes="1", workers="0", **settings)
    enable_addons(stack, "cloudController")
    stack.up()
    with autoscaler(stack) as failures:
        stack.apply(
            {
                "apiVersion": "v1",
                "kind": "Pod",
                "metadata": {"name": "web"},
                "spec": {
                    "nodeSelector": {"oxide/pool": "burst"},
                    "containers": [{"name": "web", "image": "nginx"}],
                },
            }
        )
        eventually("the autoscaled node is Ready", lambda: len(stack.ready_nodes()) > 1)
    assert failures == []
    yield stack
    stack.discard()


@pytest.fixture(scope="module")
def pool(cluster: Stack, new_stack: Callable[..., Stack]) -> Stack:
    stack = new_stack(f"{cluster.name}-pool")
    (stack.project / "__main__.py").unlink()
    _up(stack)
    return stack


@pytest.fixture(autouse=True)
def undisturbed(cluster: Stack, pool: Stack) -> Iterator[None]:
    servers = custom_labels(cluster, "servers").keys()
    start = last_order(pool.lab)
    yield
    assert custom_labels(cluster, "servers").keys() == servers
    assert of_stack(cluster, *DISRUPTIONS, after=start) == []


def _up(pool: Stack, options: str = "", **labels: str) -> str:
    (pool.project / "__main__.py").write_text(_POOL.format(options=options, labels=labels))
    return pool.up().text


def _pool_labels(cluster: Stack, name: str) -> dict[str, str]:
    return next(iter(custom_labels(cluster, "servers", selector=f"pool={name}").values()))


def test_existing_pools_get_the_labels(cluster: Stack, pool: Stack) -> None:
    cluster.set_all({"hetznerLabels.cost": "shop", "workerPools[0].hetznerLabels.team": "ci"})
    cluster.up()
    _up(pool, team="data")

    assert _pool_labels(cluster, "burst") == {"cost": "shop", "team": "ci"}
    assert _pool_labels(cluster, "batch") == {"cost": "shop", "team": "data"}
    assert cluster.up().changes == {}


def test_transformations_are_applied_or_warned_of(cluster: Stack, pool: Stack) -> None:
    text = _up(pool, "transformations=[transformation], transforms=[transform]")

    assert _pool_labels(cluster, "batch") == {"cost": "shop", "from": "program"}
    assert "a transformation sets `backups` of servers, which only new servers get" in text
    assert "do not get the labels that `transforms` set: engine" in text


def test_the_advice_ends_the_warnings(cluster: Stack, pool: Stack) -> None:
    cluster.cloud.servers.get_by_name("tags-batch-1").enable_backup().wait_until_finished()
    pool.ok("refresh", "--yes", "--skip-preview")

    text = _up(pool, "transformations=[transformation], transforms=[transform]", engine="yes")

    assert _pool_labels(cluster, "batch") == {"cost": "shop", "from": "program", "engine": "yes"}
    assert "transform" not in text


def test_removing_the_settings_removes_the_labels(cluster: Stack, pool: Stack) -> None:
    cluster.unset("hetznerLabels")
    cluster.unset("workerPools[0].hetznerLabels")
    cluster.up()
    _up(pool)

    assert not any(custom_labels(cluster).values())
