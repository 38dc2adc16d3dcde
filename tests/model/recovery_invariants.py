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
from .desired_settings import Pool, Wish
from .flaws import BAD, PATCHES, TYPES
from .program import OWN, SERVER
from .state import Run
from .stock import LIMIT, NO_STOCK, UNSUPPORTED, Stock

if TYPE_CHECKING:
    from .life import Life

_MOST_RUNS = 10
_CAN_BE_BAD = (*PATCHES, "control_plane_type", "type", "talos", "extensions")
_IN_STEPS = re.compile(r"Scale down in steps \(\d+ -> (\d+) -> \d+\)")
_SERVER_FIRST = re.compile(r"Set controlPlanes back to (\d+) and run `oxide recover`")
_SKIP = re.compile(r"To update the other nodes first, add (.+?) to rollout.skipNodes")
_NO_SERVER = re.compile(f"{NO_STOCK}|{UNSUPPORTED}|{LIMIT}|sold out")
_LAST_RESORT = re.compile(r"restore an etcd snapshot|pulumi destroy|hcloud server poweroff")
_REFRESH = "has no server: `"
_SECOND_RUN = "still has its old server type. Run `pulumi up` again"
_REVERT_FIRST = "If a setting is the cause and you have not reverted it yet"
_OLD_NUMBER = "If the cluster has never started, either restore the previous node count"


def corrected(wish: Wish, good: Wish) -> Wish:
    """The settings with good values in place of the bad ones. Other changes stay."""

    def values(now: Wish | Pool, before: Wish | Pool) -> dict[str, int]:
        bad = [name for name in _CAN_BE_BAD if getattr(now, name, None) == BAD]
        return {name: getattr(before, name) or 0 for name in bad}

    pools = {
        name: replace(pool, **values(pool, good.pools.get(name, Pool(count=0))))
        for name, pool in wish.pools.items()
    }
    return replace(wish, pools=pools, **values(wish, good))


def is_beyond_reach(life: "Life") -> bool:
    """
    Whether etcd's data is on servers that no command can repair.

    Without its Talos API, a server gets a different config or system only by a rebuild. That erases
    the disk, so the other members need a quorum. The fix is then a restore. Before the bootstrap,
    Oxide cannot tell such a control plane from one with data behind a closed firewall.
    """
    world = life.world
    lasting = [one for one in world.flaws if one.part == "boot" and one.setting != "type"]
    if not world.founded:
        control_planes = (one for one in world.servers.values() if one.is_control_plane)
        return any(flaw.breaks(one) for one in control_planes for flaw in lasting)
    servers = [world.servers.get(member.server) for member in world.voters()]
    usable = [one for one in servers if one and not any(flaw.breaks(one) for flaw in lasting)]
    return len(usable) <= len(servers) // 2


def come_back(life: "Life", wish: Wish) -> bool:
    """Run `up` with good settings until the cluster is whole. False if only a restore helps."""
    followed = set[str]()
    has_looked = False
    for _ in range(_MOST_RUNS):
        life.wish = wish
        life.world.sleep(200)
        must_succeed = not (life.killed or _needs_a_command(life))
        is_short = life.world.stock != Stock()
        run = life.up(wish)
        if is_beyond_reach(life):
            assert not run.ok or not run.ops, "success without a quorum"
            assert not run.failures or run.refused or _LAST_RESORT.search(str(life.messages)), (
                f"no quorum, and no advice to restore: {life.messages}"
            )
            return False
        fresh = [
            one
            for one in advice_in(life.messages)
            if not (one.command == PLAIN_UP or one.command in followed or one.changes_settings)
        ]
        if between := _settings_between(life, wish, run):
            _run_between(life, between, run)
        elif is_short and _NO_SERVER.search(str(life.messages)) and not run.ok:
            life.world.stock = Stock()
        elif "not_found" in str(run.failures) and missing(life) and not fresh:
            # The real program advises a refresh here, after a lookup that the model's mocks do not
            # support.
            life.refresh()
        elif unrecorded(life) and "oxide recover" in str(life.messages):
            life.recover()
        elif _SECOND_RUN in str(run.failures) and _SECOND_RUN not in followed:
            # A known limit. The next run has to succeed.
            followed.add(_SECOND_RUN)
        elif not run.ok and must_succeed:
            raise AssertionError(f"up with the good settings does not converge: {run.failures}")
        elif fresh:
            followed.add(fresh[0].command)
            life.wish = wish
            fresh[0].follow(life)
        elif not run.ok:
            # Such an error asks to repair a node and to run `up` again.
            is_new = (said := str(run.failures)) not in followed
            followed.add(said)
            if not is_new and (skip := _SKIP.search(said)) and skip[0] not in followed:
                followed.add(skip[0])
                life.up(replace(wish, skip=wish.skip | set(skip[1].split(", "))))
                continue
            assert _end_outage(life) or is_new, f"up does not converge, and has no advice: {said}"
        elif not has_looked and (_end_outage(life) or missing(life) or not life.world.has_cilium):
            # A run without changes queries no node, so only a refresh detects changes outside of
            # Oxide.
            has_looked = True
            life.world.sleep(200)
            life.refresh()
        else:
            return True
    raise AssertionError(f"up does not converge in {_MOST_RUNS} runs: {life.engine.last.failures}")


def check_advice(life: "Life") -> None:
    """
    Follow each command that the last run advised in a copy of the life, and recover from there.
    """
    for one in advice_in(life.messages):
        # `come_back` covers the plain `up`.
        if one.command == PLAIN_UP or one.kind in life.checked_advice or is_beyond_reach(life):
            continue
        if _REVERT_FIRST in one.message and _has_bad_value(life):
            continue
        if one.is_outdated(life):
            continue
        life.checked_advice.add(one.kind)
        other = copy.deepcopy(life)
        # No command is meant to work with a bad value.
        other.wish = life.good_settings(whole=False)
        if life.killed:
            # The run may have begun a reboot after it printed the advice.
            other.world.finish_boots()
        one.follow(other)
        other.settle()


def _has_bad_value(life: "Life") -> bool:
    """Whether the settings have a bad value, or a server still has a bad type."""
    types = [server.type for server in life.world.servers.values()]
    return life.good_settings(whole=False) != life.wish or TYPES[BAD] in types


def _settings_between(life: "Life", wish: Wish, run: Run) -> Wish | None:
    """The settings for an intermediate run that an error describes in prose."""
    said = " ".join(run.failures.values())
    if found := _IN_STEPS.search(said) or _SERVER_FIRST.search(said):
        return replace(wish, control_planes=int(found[1]))
    has_started = any(one.type == f"{OWN}ApiGate" for one in life.engine.state.resources.values())
    if _OLD_NUMBER in said and not has_started and life.on_roster:
        return corrected(life.on_roster, wish)
    return None


def _run_between(life: "Life", between: Wish, failed: Run) -> None:
    """Run `up` with intermediate settings, and remove the obstacles that it names."""
    _end_outage(life)
    if _SERVER_FIRST.search(str(failed.failures)) or _REFRESH in str(life.messages):
        life.refresh()
    run = life.up(between)
    if _NO_SERVER.search(str(run.failures)):
        life.world.stock = Stock()
    for one in advice_in(run.failures.values()):
        if one.command.startswith(("hcloud server disable-protection", "kubectl -n default del")):
            one.follow(life)


def _needs_a_command(life: "Life") -> bool:
    """Whether something is wrong that `up` does not repair by itself."""
    servers = life.world.servers.values()
    return (
        any(one.dead or one.protected for one in servers)
        or bool(life.cordoned_by_hand)
        or bool(missing(life))
        or bool(life.world.local_volumes - life.wish.nodes().keys())
        or _hangs(life)
    )


def _hangs(life: "Life") -> bool:
    """
    Whether a node hangs that only `oxide replace` or `hcloud server poweroff` brings back.

    `up` changes a type that does not boot if Kubernetes reports the node as down, if the node is
    the only control plane, or if the cluster has never started.
    """
    world = life.world
    hanging = [one for one in world.servers.values() if world.hangs(one)]
    is_evident = world.api_serves() or not world.founded or life.wish.control_planes == 1
    if hanging and not is_evident:
        return True
    # A server with a bad type can have a config that does not boot either.
    return any(world.hangs(replace(server, type=TYPES[0])) for server in hanging)


def missing(life: "Life") -> set[str]:
    """The nodes whose server or Node object a user has deleted."""
    world = life.world
    recorded = (one for one in life.engine.state.resources.values() if one.type == SERVER)
    gone = {one.inputs["name"] for one in recorded if one.id not in world.servers}
    registered = {one.name for one in world.servers.values() if one.registered and world.is_up(one)}
    return gone | (registered - world.nodes.keys())


def unrecorded(life: "Life") -> set[str]:
    """The nodes whose server has left the state, and whose deletion has then failed."""
    ids = {one.id for one in life.engine.state.resources.values() if one.type == SERVER}
    return {one.name for one in life.world.servers.values() if one.id not in ids}


def _end_outage(life: "Life") -> bool:
    """Hetzner restarts the hosts that have crashed. False if there are none."""
    dead = [one for one in life.world.servers.values() if one.dead and one.on]
    for server in dead:
        life.world.boot(server)
    return bool(dead)
