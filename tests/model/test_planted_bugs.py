"""The model can fail: each bug planted here is found by the intended invariant."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any

import pytest

from oxide_components.cluster.hetzner import deletion_refusals
from oxide_components.cluster.nodes import decision, gate
from oxide_components.cluster.nodes import steps as node_steps
from oxide_components.cluster.nodes.actions import (
    etcd_membership,
    executor,
    machine_config,
    readiness,
)
from oxide_components.cluster.nodes.actions.cluster_node import ClusterNode
from oxide_components.cluster.nodes.actions.managed_node import ManagedNode
from oxide_components.cluster.nodes.journal import Do
from oxide_components.cluster.nodes.preview.announcement import Effect, PlannedChange
from oxide_components.cluster.nodes.removal import RemovedNode
from oxide_components.cluster.nodes.servers import Servers
from oxide_components.cluster.storage.local_data import LocalDisk
from oxide_components.commands.recovery import recover
from oxide_components.components import rolling_update
from oxide_components.components.servers import server
from oxide_components.errors import OxideError
from oxide_components.provider.nodes import node, roster
from tests.support.soak import only_in_soak

from . import program, world
from .cloud import Cloud
from .desired_settings import Pool
from .life import Faults, Life
from .small_clusters import SINGLE, revert_after_a_kill
from .steps import Step

pytestmark = only_in_soak

Plant = Callable[[pytest.MonkeyPatch], Any]


@pytest.fixture(autouse=True)
def _fresh_program() -> Iterator[None]:
    """Clear the program cache, so that a planted bug does not leak into other tests."""
    program.clear_cache()
    yield
    program.clear_cache()


def _run_with_bug(plant: Plant, patch: pytest.MonkeyPatch, steps: Sequence[Step]) -> None:
    life = Life(seed=1)
    _step("control_planes", 3).on(life)
    plant(patch)
    program.clear_cache()
    for step in steps:
        step.on(life)
    life.settle()


def _step(action: str, value: int = 0, pool: str = "", **faults: int) -> Step:
    return Step(action=action, value=value, pool=pool, faults=Faults(**faults))


_SCALE_DOWN = (_step("control_planes", 1),)
_FEWER_WORKERS = (_step("count", 1, "worker"),)
_REBOOT = (_step("udev", 1),)
_LAST_NODE = "demo-worker-2"
_BOTH_APIS = ("Talos", "Kubernetes")


def _noop(*_args: Any, **_options: Any) -> None:
    pass


def _apply_every_config(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(node, "_changes", lambda *_: [PlannedChange(Effect.SERVING, "all")])
    for module in (node_steps, decision, machine_config):
        patch.setattr(module, "config_changes", lambda *_: ["machine.sysctls"])


def _forget_a_new_server(patch: pytest.MonkeyPatch) -> None:
    create = Cloud._new_server

    def create_and_kill(cloud: Cloud, inputs: Any) -> Any:
        new_server = create(cloud, inputs)
        cloud._world.calls_until_kill = 0
        return new_server

    patch.setattr(Cloud, "_new_server", create_and_kill)
    patch.setattr(recover, "existing_ids", lambda *_: {})
    patch.setattr(recover, "_find_lost", _noop)


def _leave_the_last_node_cordoned(patch: pytest.MonkeyPatch) -> None:
    put_back = ClusterNode.put_back
    patch.setattr(
        ClusterNode,
        "put_back",
        lambda cluster_node: cluster_node.name == _LAST_NODE or put_back(cluster_node),
    )


def _read_a_failed_listing_as_empty(patch: pytest.MonkeyPatch) -> None:
    list_servers = Servers._list

    def or_empty(servers: Servers, timeout: float) -> None:
        try:
            list_servers(servers, timeout)
        except OxideError:
            servers._cache.servers = {}

    patch.setattr(Servers, "_list", or_empty)


BUGS: dict[str, tuple[Plant, tuple[Step, ...], str]] = {
    "a control plane is wiped while it is a member": (
        lambda patch: [
            patch.setattr(etcd_membership.Membership, "end", _noop),
            patch.setattr(gate, "_removal_refusal", _noop),
        ],
        _SCALE_DOWN,
        "took etcd's quorum",
    ),
    "a removed node keeps its Node object": (
        lambda patch: patch.setattr(RemovedNode, "remove", _noop),
        _FEWER_WORKERS,
        "Node objects|does not converge",
    ),
    "nobody leaves": (
        lambda patch: patch.setattr(roster, "nodes_to_remove", lambda *_: ([], [])),
        _SCALE_DOWN,
        "has not been removed from the cluster",
    ),
    "too many control planes leave": (
        lambda patch: patch.setattr(roster, "quorum_refusal", lambda *_: None),
        (_step("control_planes", 5), _step("control_planes", 1)),
        "a jump of the control planes was not refused",
    ),
    "every config is applied in every run": (
        _apply_every_config,
        (_step("count", 1, "a"),),
        "touched without need",
    ),
    "a server is replaced for its user data": (
        lambda patch: patch.setattr(server, "_AT_CREATION_ONLY", []),
        (_step("sysctl", 1),),
        "erased without consent",
    ),
    "the provider changes server types": (
        lambda patch: patch.setattr(server, "_AT_CREATION_ONLY", ["user_data"]),
        (_step("type", 1, "worker"),),
        "the provider powered",
    ),
    "nodes change side by side": (
        lambda patch: patch.setattr(
            rolling_update,
            "_turns",
            lambda stages, *_: [(node, None) for stage in stages for node in stage],
        ),
        _REBOOT,
        "could be changed at the same time",
    ),
    "workers of a pool change all together": (
        lambda patch: patch.setattr(
            rolling_update, "_turns", lambda stages, _max_unavailable: _original_turns(stages, 3)
        ),
        _REBOOT,
        "could be changed at the same time",
    ),
    "a control plane restarts while another is down": (
        lambda patch: patch.setattr(gate, "_control_plane_refusal", _noop),
        (_step("lose a node", 2), *_REBOOT),
        "took etcd's quorum",
    ),
    "the next control plane does not wait for the API": (
        lambda patch: [
            patch.setattr(gate, "_control_plane_refusal", _noop),
            patch.setattr(readiness, "finish", _noop),
            patch.setattr(world, "API_SECONDS", 100),
        ],
        (_step("api_argument", 1),),
        "nothing served the API",
    ),
    "nodes restart without a drain": (
        lambda patch: patch.setitem(executor._ACTIONS, Do.DRAIN, _noop),
        _REBOOT,
        "stopped without a drain",
    ),
    "the last node stays cordoned": (
        _leave_the_last_node_cordoned,
        _REBOOT,
        "demo-worker-2 is still cordoned",
    ),
    "nodes stay cordoned": (
        lambda patch: patch.setattr(ClusterNode, "put_back", _noop),
        _REBOOT,
        "cordoned|not in service|out of service",
    ),
    "nodes that people have cordoned are opened": (
        lambda patch: patch.setattr(
            ClusterNode, "put_back", lambda node: node.api.set_unschedulable(node.name, False)
        ),
        (Step(action="cordon by hand", value=4), *_REBOOT),
        "cordoned",
    ),
    "protected servers are wiped before Hetzner refuses to delete them": (
        lambda patch: patch.setattr(deletion_refusals, "protection_refusal", _noop),
        (Step(action="protect or not", value=4), *_FEWER_WORKERS),
        "protected at Hetzner, and touched",
    ),
    "recovery forgets what exists": (
        _forget_a_new_server,
        (_step("count", 3, "worker", kill_at=9999),),
        "does not converge",
    ),
    "reboots are not announced": (
        lambda patch: [
            patch.setattr(node, name, _noop) for name in ("announce", "_preview_effects")
        ],
        _REBOOT,
        "not in the preview",
    ),
    "local volumes are not checked": (
        lambda patch: patch.setattr(LocalDisk, "holds", lambda *_: False),
        (_step("add a local volume", 4), *_FEWER_WORKERS),
        "a local volume was erased",
    ),
    "a node that does not answer counts as down": (
        lambda patch: [
            patch.setattr(gate, "is_known_down", lambda *_, **__: True),
            patch.setattr(gate, "_vote_refusal", _noop),
        ],
        (Step(action="control_plane_type", value=1, faults=Faults(locked_out=_BOTH_APIS)),),
        "a healthy node was stopped",
    ),
    "configs never reach living nodes": (
        lambda patch: patch.setattr(machine_config, "_send", lambda *_: True),
        (_step("sysctl", 1),),
        "config of",
    ),
}

_original_turns = rolling_update._turns


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    plant, steps, expected_error = BUGS[bug]

    with pytest.raises(AssertionError, match=expected_error):
        _run_with_bug(plant, monkeypatch, steps)


@pytest.mark.parametrize(
    "steps", sorted({steps for _, steps, _ in BUGS.values()}, key=repr), ids=repr
)
def test_a_life_passes_without_its_planted_bug(
    steps: tuple[Step, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    _run_with_bug(_noop, monkeypatch, steps)


Mistake = Callable[[Life], object]

BUGS_AFTER_A_KILL: dict[str, tuple[Plant, Mistake, Faults]] = {
    "a removal cordons without a journal entry": (
        lambda patch: patch.setattr(RemovedNode, "cordon", ClusterNode.cordon),
        lambda life: life.up(replace(SINGLE, pools={"worker": Pool(count=0)})),
        Faults(),
    ),
    "other changes cordon without a journal entry": (
        lambda patch: patch.setitem(executor._ACTIONS, Do.CORDON, ManagedNode.cordon),
        lambda life: life.replace_node("demo-worker-1"),
        Faults(),
    ),
    "a failed listing is read as empty": (
        _read_a_failed_listing_as_empty,
        lambda life: life.replace_node("demo-worker-1"),
        Faults(listing_refusals=99),
    ),
}


@pytest.mark.parametrize("bug", BUGS_AFTER_A_KILL)
def test_a_planted_bug_is_found_after_a_kill(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """`test_core_lives` runs the same steps without the bug."""
    plant, mistake, faults = BUGS_AFTER_A_KILL[bug]
    plant(monkeypatch)

    with pytest.raises(AssertionError, match="demo-worker-1 is still cordoned"):
        revert_after_a_kill(monkeypatch, mistake, faults)
