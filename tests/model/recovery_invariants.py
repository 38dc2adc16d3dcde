"""
The two invariants of a broken cluster.

- `pulumi up` with the last good settings restores it, or stops and names a command that does.
  Without a reachable quorum, that is the restore.
- Every command that a message advises works in the state that printed it.

The simulated user repairs nothing by hand: they only set values, run `up`, and follow messages.
"""

import copy
import re
from dataclasses import replace
from typing import TYPE_CHECKING

from .advice import PLAIN_UP, advice_in
from .desired_settings import ClusterSpec, Pool, node_of
from .flaws import BAD, PATCHES, TYPES
from .program import OXIDE_PREFIX, SERVER
from .state import Run
from .stock import LIMIT, NO_STOCK, UNSUPPORTED, Stock

if TYPE_CHECKING:
    from .life import Life

_MAX_RUNS = 10
_CAN_BE_BAD = (*PATCHES, "control_plane_type", "type", "talos", "extensions")
_IN_STEPS = re.compile(r"Scale down in steps \(\d+ -> (\d+) -> \d+\)")
_SERVER_FIRST = re.compile(r"Set controlPlanes back to (\d+) and run `oxide recover`")
_SKIP = re.compile(r"To update the other nodes first, add (.+?) to rollout.skipNodes")
_NO_SERVER = re.compile(f"{NO_STOCK}|{UNSUPPORTED}|{LIMIT}|sold out")
_LAST_RESORT = re.compile(r"restore an etcd snapshot|pulumi destroy|hcloud server poweroff")
_REFRESH = "has no server: `"
_SECOND_RUN = "still has its old server type. Run `pulumi up` again"
_REVERT_FIRST = "If a setting is the cause and you have not reverted it yet"
_PREVIOUS_COUNT = "If the cluster has never started, either restore the previous node count"


def corrected(spec: ClusterSpec, good: ClusterSpec) -> ClusterSpec:
    """The settings with good values in place of the bad ones. Other changes stay."""

    def values(now: ClusterSpec | Pool, before: ClusterSpec | Pool) -> dict[str, int]:
        bad = [name for name in _CAN_BE_BAD if getattr(now, name, None) == BAD]
        return {name: getattr(before, name) or 0 for name in bad}

    pools = {
        name: replace(pool, **values(pool, good.pools.get(name, Pool(count=0))))
        for name, pool in spec.pools.items()
    }
    return replace(spec, pools=pools, **values(spec, good))


def is_unrepairable(life: Life) -> bool:
    """
    Whether etcd's data is on servers that no command can repair.

    Without its Talos API, a server gets a different config or system only by a rebuild. That erases
    the disk, so the other members need a quorum. The fix is then a restore. Before the bootstrap,
    Oxide cannot tell such a control plane from one with data behind a closed firewall.
    """
    world = life.world
    boot_flaws = [flaw for flaw in world.flaws if flaw.part == "boot" and flaw.setting != "type"]
    if not world.bootstrapped:
        control_planes = (server for server in world.servers.values() if server.is_control_plane)
        return any(flaw.breaks(server) for server in control_planes for flaw in boot_flaws)
    servers = [world.servers.get(member.server) for member in world.voters()]
    usable = [
        server
        for server in servers
        if server and not any(flaw.breaks(server) for flaw in boot_flaws)
    ]
    return len(usable) <= len(servers) // 2


def converge(life: Life, spec: ClusterSpec) -> bool:
    """Run `up` with good settings until the cluster is healthy. False if it needs a restore."""
    followed = set[str]()
    has_refreshed = False
    for _ in range(_MAX_RUNS):
        life.spec = spec
        life.world.sleep(200)
        must_succeed = not (life.killed or _needs_a_command(life))
        is_stock_limited = life.world.stock != Stock()
        run = life.up(spec)
        if is_unrepairable(life):
            assert not run.ok or not run.ops, "success without a quorum"
            assert not run.failures or run.refused or _LAST_RESORT.search(str(life.messages)), (
                f"no quorum, and no advice to restore: {life.messages}"
            )
            return False
        new_advice = [
            advice
            for advice in advice_in(life.messages)
            if not (
                advice.command == PLAIN_UP or advice.command in followed or advice.changes_settings
            )
        ]
        if intermediate := _intermediate_spec(life, spec, run):
            _run_intermediate(life, intermediate, run)
        elif is_stock_limited and _NO_SERVER.search(str(life.messages)) and not run.ok:
            life.world.stock = Stock()
        elif "not_found" in str(run.failures) and missing(life) and not new_advice:
            # The real program advises a refresh here, after a lookup that the model's mocks do not
            # support.
            life.refresh()
        elif unrecorded(life) and "oxide recover" in str(life.messages):
            life.recover()
        elif _needs_second_run(life, run) and _SECOND_RUN not in followed:
            # A known limit. The next run has to succeed.
            followed.add(_SECOND_RUN)
        elif not run.ok and must_succeed:
            raise AssertionError(f"up with the good settings does not converge: {run.failures}")
        elif new_advice:
            followed.add(new_advice[0].command)
            life.spec = spec
            new_advice[0].follow(life)
        elif not run.ok:
            # Such an error asks to repair a node and to run `up` again.
            is_new = (errors := str(run.failures)) not in followed
            followed.add(errors)
            if not is_new and (skip := _SKIP.search(errors)) and skip[0] not in followed:
                followed.add(skip[0])
                life.up(replace(spec, skip=spec.skip | set(skip[1].split(", "))))
                continue
            assert _end_outage(life) or is_new, f"up does not converge, and has no advice: {errors}"
        elif not has_refreshed and (
            _end_outage(life) or missing(life) or not life.world.has_cilium
        ):
            # A run without changes queries no node, so only a refresh detects changes outside of
            # Oxide.
            has_refreshed = True
            life.world.sleep(200)
            life.refresh()
        else:
            return True
    raise AssertionError(f"up does not converge in {_MAX_RUNS} runs: {life.engine.last.failures}")


def _needs_second_run(life: Life, run: Run) -> bool:
    """Whether the run has met a known limit of reverts that precede a node's first update."""
    created = {name for operation, _, name in run.ops if operation == "create"}
    if run.failures and run.failures.keys() <= created:
        servers = [life.world.server_named(node_of(name)) for name in run.failures]
        at_boot = [flaw for flaw in life.world.flaws if flaw.after_reboot]
        are_workers = all(server and not server.is_control_plane for server in servers)
        if are_workers and all(any(flaw.breaks(server) for flaw in at_boot) for server in servers):
            return True
    return _SECOND_RUN in str(run.failures)


def check_advice(life: Life) -> None:
    """
    Follow each command that the last run advised in a copy of the life, and recover from there.
    """
    for advice in advice_in(life.messages):
        # `converge` covers the plain `up`.
        if (
            advice.command == PLAIN_UP
            or advice.kind in life.checked_advice
            or is_unrepairable(life)
        ):
            continue
        if _REVERT_FIRST in advice.message and _has_bad_value(life):
            continue
        if advice.is_outdated(life):
            continue
        life.checked_advice.add(advice.kind)
        life_copy = copy.deepcopy(life)
        # No command is meant to work with a bad value.
        life_copy.spec = life.good_spec(full_revert=False)
        if life.killed:
            # The run may have begun a reboot after it printed the advice.
            life_copy.world.finish_boots()
        advice.follow(life_copy)
        life_copy.settle()


def _has_bad_value(life: Life) -> bool:
    """Whether the settings have a bad value, or a server still has a bad type."""
    types = [server.type for server in life.world.servers.values()]
    return life.good_spec(full_revert=False) != life.spec or TYPES[BAD] in types


def _intermediate_spec(life: Life, spec: ClusterSpec, run: Run) -> ClusterSpec | None:
    """The settings for an intermediate run that an error describes in prose."""
    errors = " ".join(run.failures.values())
    if advised_count := _IN_STEPS.search(errors) or _SERVER_FIRST.search(errors):
        return replace(spec, control_planes=int(advised_count[1]))
    has_started = any(
        resource.type == f"{OXIDE_PREFIX}ApiGate"
        for resource in life.engine.state.resources.values()
    )
    if _PREVIOUS_COUNT in errors and not has_started and life.roster_spec:
        return corrected(life.roster_spec, spec)
    return None


def _run_intermediate(life: Life, intermediate: ClusterSpec, failed: Run) -> None:
    """Run `up` with intermediate settings, and remove the obstacles that it names."""
    _end_outage(life)
    if _SERVER_FIRST.search(str(failed.failures)) or _REFRESH in str(life.messages):
        life.refresh()
    run = life.up(intermediate)
    if _NO_SERVER.search(str(run.failures)):
        life.world.stock = Stock()
    for advice in advice_in(run.failures.values()):
        if advice.command.startswith(
            ("hcloud server disable-protection", "kubectl -n default del")
        ):
            advice.follow(life)


def _needs_a_command(life: Life) -> bool:
    """Whether something is wrong that `up` does not repair by itself."""
    servers = life.world.servers.values()
    return (
        any(server.dead or server.protected for server in servers)
        or bool(life.cordoned_by_hand)
        or bool(missing(life))
        or bool(life.world.local_volumes - life.spec.nodes().keys())
        or _hangs(life)
    )


def _hangs(life: Life) -> bool:
    """
    Whether a node hangs that only `oxide replace` or `hcloud server poweroff` brings back.

    `up` changes a type that does not boot if Kubernetes reports the node as down, if the node is
    the only control plane, or if the cluster has never started.
    """
    world = life.world
    hanging = [server for server in world.servers.values() if world.hangs(server)]
    is_evident = world.api_serves() or not world.bootstrapped or life.spec.control_planes == 1
    if hanging and not is_evident:
        return True
    # A server with a bad type can have a config that does not boot either.
    return any(world.hangs(replace(server, type=TYPES[0])) for server in hanging)


def missing(life: Life) -> set[str]:
    """The nodes whose server or Node object a user has deleted."""
    world = life.world
    recorded = (
        resource for resource in life.engine.state.resources.values() if resource.type == SERVER
    )
    gone = {resource.inputs["name"] for resource in recorded if resource.id not in world.servers}
    registered = {
        server.name
        for server in world.servers.values()
        if server.registered and world.is_up(server)
    }
    return gone | (registered - world.nodes.keys())


def unrecorded(life: Life) -> set[str]:
    """The nodes whose server has left the state, and whose deletion has then failed."""
    ids = {
        resource.id for resource in life.engine.state.resources.values() if resource.type == SERVER
    }
    return {server.name for server in life.world.servers.values() if server.id not in ids}


def _end_outage(life: Life) -> bool:
    """Hetzner restarts the hosts that have crashed. False if there are none."""
    dead = [server for server in life.world.servers.values() if server.dead and server.on]
    for server in dead:
        life.world.boot(server)
    return bool(dead)
