"""
Two nodes restart in a row, in random clusters, with and without the handover of traffic.

The properties are the promises of docs/upgrades.md#keeping-applications-available.
"""

import re
from dataclasses import dataclass
from random import Random

import pytest

from oxide_components.clients.kubernetes.drain import DrainTimeoutError
from oxide_components.cluster.nodes.actions.cluster_node import ClusterNode
from oxide_components.cluster.nodes.inputs import DrainInputs
from oxide_components.cluster.scheduling.forecast import Forecast
from tests.support.fakes.kubernetes.served_cluster import ServedCluster, readiness
from tests.support.fakes.kubernetes.workload import BROKEN, CRASHING, READY, STARTING, Workload
from tests.support.soak import SEED, SOAK

BATCHES = 250 if SOAK else 1
WORLDS_PER_BATCH = 40

LONGEST_DELAY = 300
LONGEST_START = 120


@dataclass
class World:
    nodes: str
    workloads: list[Workload]
    reboot_seconds: int
    drain_timeout: int


@dataclass
class Drain:
    start: float
    seconds: float
    warnings: list[str]
    has_succeeded: bool


def _random_world(random):
    nodes = random.choice(["12", "12", "123"])
    workloads = [_random_workload(random, name, nodes) for name in "abc"[: random.randint(1, 3)]]
    # A blocked drain is the slowest part to simulate.
    is_slow = any(one.start_seconds + one.stop_seconds > 240 for one in workloads)
    return World(nodes, workloads, random.choice([30, 75, 200]), 600 if is_slow else 240)


def _random_workload(random, name, nodes):
    def rarely(usual, *others):
        return random.choice(others) if random.random() < 0.25 else usual

    scheduling = rarely("", "spread", "pinned")
    replicas = random.choice([1, 2, 2, 2, 3])
    if scheduling == "spread":
        placed = random.sample(nodes, min(replicas, len(nodes)))
    else:
        placed = random.choices(nodes, weights=[3, 2, 1][: len(nodes)], k=replicas)
    has_replicas = len(placed) > 1
    return Workload(
        name,
        "".join(placed),
        policy=random.choice(["", "Cluster", "Local", "Local"]),
        states=(READY, *(rarely(READY, STARTING, CRASHING, BROKEN) for _ in placed[1:])),
        start_seconds=rarely(random.randint(1, 120), random.randint(120, 400)),
        stop_seconds=rarely(random.randint(0, 30), random.randint(30, 90), random.randint(90, 550)),
        kind=rarely("ReplicaSet", "StatefulSet"),
        pdb=random.choice(["", "", "maxUnavailable", "minAvailable"]) if has_replicas else "",
        always_evicts_unready=rarely(True, False),
        scheduling=scheduling,
        primary=rarely("", "switchover", "failover") if has_replicas else "",
        has_second_service=random.random() < 0.3,
        prefers_last_node=random.random() < 0.5,
    )


def _has_quick_replicas(workload):
    """Whether it meets the manual's requirements, except for the PDB."""
    stop_seconds = workload.stop_seconds if workload.kind == "StatefulSet" else 0
    is_quick = stop_seconds + workload.start_seconds <= LONGEST_START
    can_move = not workload.scheduling and BROKEN not in workload.states
    return len(workload.nodes) > 1 and is_quick and can_move and not workload.primary


def _restart_nodes(world, *, has_handover):
    with pytest.MonkeyPatch.context() as monkeypatch:
        cluster = ServedCluster(monkeypatch, world.nodes)
        for workload in world.workloads:
            cluster.deploy(workload)
        drains = []
        inputs = DrainInputs(cluster_name="demo", drain_timeout=world.drain_timeout)
        for name in "12":
            node = ClusterNode(cluster.api, inputs, name)
            drains.append(_drain(cluster, node, has_handover=has_handover))
            if not drains[-1].has_succeeded:
                break
            cluster.nodes[name]["status"] = readiness(False)
            cluster.sleep(world.reboot_seconds)
            cluster.nodes[name]["status"] = readiness(True)
            node.put_back()
    return cluster, drains


def _drain(cluster, node, *, has_handover):
    start = cluster.clock.now
    cluster.warnings = []
    node.cordon()
    restart = Forecast(node.api).restart(node.name)
    try:
        node.drain(restart, is_down=not has_handover)
        has_succeeded = True
    except DrainTimeoutError:
        has_succeeded = False
    return Drain(start, cluster.clock.now - start, cluster.warnings, has_succeeded)


def _slower_drains(world, drains):
    if all(drain.has_succeeded and drain.seconds <= LONGEST_DELAY for drain in drains):
        return
    _, plain_drains = _restart_nodes(world, has_handover=False)
    for number, (drain, plain) in enumerate(zip(drains, plain_drains, strict=False), start=1):
        is_in_time = drain.has_succeeded and drain.seconds <= plain.seconds + LONGEST_DELAY
        if plain.has_succeeded and not is_in_time:
            yield f"drain {number} is worse than the plain one: {drain}, {plain}"


def _outages(cluster, drains):
    for service in (service for service in cluster.services.values() if service.has_replicas):
        if service.outages and service.workload.pdb and _has_quick_replicas(service.workload):
            yield f"{service.name} meets the requirements, but is down at {service.outages[0]} s"
        for start in set(service.outages) - {second + 1 for second in service.outages}:
            *_, drain = (drain for drain in drains if drain.start <= start)
            if f"default/{service.name}" not in re.findall(r"[\w/-]+", " ".join(drain.warnings)):
                yield f"{service.name} is down at {start} s without a warning"


def _needless_harm(world, cluster, drains):
    """Without slow or broken replicas, no request fails and nothing warns, even without PDBs."""
    if all(_has_quick_replicas(one) and CRASHING not in one.states for one in world.workloads):
        yield from (warning for drain in drains for warning in drain.warnings)
        for service in cluster.services.values():
            yield from (f"a request to {service.name} fails at {at} s" for at in service.failures)


def _breaches(world):
    cluster, drains = _restart_nodes(world, has_handover=True)
    return [
        *_slower_drains(world, drains),
        *_outages(cluster, drains),
        *_needless_harm(world, cluster, drains),
    ]


@pytest.mark.parametrize("batch", range(BATCHES))
def test_the_handover_keeps_its_promises_in_random_clusters(batch):
    random = Random(f"{SEED}-{batch}")  # noqa: S311
    for _ in range(WORLDS_PER_BATCH):
        world = _random_world(random)

        assert _breaches(world) == [], world
