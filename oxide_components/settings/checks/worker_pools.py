"""Validates worker pools, both in `workerPools` and as arguments of a `WorkerPool`."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any

from oxide_components.common.facts import kubernetes_labels as syntax
from oxide_components.common.facts.hetzner_limits import MAX_SERVERS_PER_NETWORK
from oxide_components.common.facts.naming import (
    CONTROL_PLANE_POOL,
    DEFAULT_WORKER_POOL,
    POOL_NODE_LABEL,
    server_name,
)
from oxide_components.common.facts.versions import AUTOSCALER_SINCE, parse
from oxide_components.errors import Problem, listed, refuse
from oxide_components.messages.config_commands import inside
from oxide_components.messages.redaction import show
from oxide_components.settings.parsing.reader import Reader
from oxide_components.settings.patches.machine_config_patches import user_patch_problems
from oxide_components.settings.schema.declaration import from_program, outputs_in
from oxide_components.settings.schema.invalid_values import Resolved, known, until_invalid
from oxide_components.settings.schema.settings import RolloutSettings, Settings, WorkerPoolConfig
lazy from oxide_components.settings.outputs import validated_later

from .fallback_types import architecture_problem
from .hetzner_labels import hetzner_label_problems


def read_pool(name: str, args: Mapping[str, Any]) -> WorkerPoolConfig:
    """
    Parse and validate the arguments of a `WorkerPool`, with snake_case or camelCase keys.

    Raises one ConfigError that lists all problems.
    """
    title = f"WorkerPool {name}"

    def read(values: Mapping[str, Any], had_outputs: Mapping[str, Resolved]) -> WorkerPoolConfig:
        secret = [path for path, output in had_outputs.items() if output.is_secret]
        reader = Reader(["configPatches", *secret], from_stack=False)
        reader.had_outputs = had_outputs
        pool = reader.record("", {"name": name, **from_program(title, values)}, WorkerPoolConfig)
        reader.add_all(_joining_problems(pool))
        # The Pulumi state is not available here, so assume that the pool exists already. Problems
        # of level `ONLY_NEW` are then not errors.
        refuse(title, reader.problems(may_exist=True)[0])
        return pool.with_values(server_type=pool.server_type or Settings.worker_server_type)

    given = from_program(title, args)
    pool = read(given, {})
    if outputs_in(given):
        validated_later(pool, given, read, title)
    return pool


def read_skipped(
    name: str, given: object, pool: WorkerPoolConfig, cluster: object
) -> tuple[str, ...]:
    """
    Parse and validate the argument `skip_nodes` of a `WorkerPool`. Raises ConfigError.

    `cluster` is the cluster's name, or an Output, in which case any prefix is accepted.
    """
    title = f"WorkerPool {name}"
    reader = Reader(from_stack=False)
    rollout = reader.record("", from_program(title, {"skip_nodes": given}), RolloutSettings)
    names: tuple[str, ...] = known(lambda: rollout.skip_nodes, ())
    prefix = cluster if isinstance(cluster, str) else "*"
    nodes = [server_name(prefix, pool.name, number, pool.generation) for number in pool.numbers]
    for index, node in enumerate(names):
        if not any(fnmatchcase(node, candidate) for candidate in nodes):
            fix = f"use one of {listed(nodes)}, or remove it" if nodes else "remove it"
            reader.add(
                Problem(f"skipNodes[{index}]", show(node), "is not a node of this pool", fix)
            )
    refuse(title, reader.problems(may_exist=True)[0])
    return names


def _joining_problems(pool: WorkerPoolConfig) -> Iterator[Problem]:
    yield from _pool_problems("", pool, taken=())
    yield from _fallback_problems(pool)
    patches: Sequence[str] = known(lambda: pool.config_patches, ())
    yield from user_patch_problems("configPatches", patches, "", own={"machine.type": "worker"})
    if pool.given("autoscale"):
        fix = "give the pool a count, or put it into the cluster's workerPools"
        yield Problem("autoscale", "a mapping", "is supported only in a cluster's workerPools", fix)


@until_invalid()
def _fallback_problems(pool: WorkerPoolConfig) -> Iterator[Problem]:
    types = [pool.server_type or Settings.worker_server_type]
    for index, fallback in enumerate(pool.fallback_server_types or ()):
        if problem := architecture_problem(f"fallbackServerTypes[{index}]", fallback, types):
            yield problem


def pool_problems(settings: Settings) -> Iterator[Problem]:
    """Yield errors for invalid pools, duplicate names and unmet requirements of the autoscaler."""
    yield from _without_problems("workersWithout", "workers", settings.pools[0])
    taken = {DEFAULT_WORKER_POOL}
    scaled = []
    for index, pool in enumerate(settings.worker_pools):
        path = f"workerPools[{index}]."
        yield from _pool_problems(path, pool, taken)
        taken.add(pool.given("name"))
        if pool.given("autoscale"):
            scaled.append(f"{path}autoscale")
    for path in scaled[:1]:
        yield from _controller_problems(settings, path)
        yield from _version_problems(settings, path)


@until_invalid()
def _controller_problems(settings: Settings, path: str) -> Iterator[Problem]:
    if settings.addons.cloud_controller is None:
        reason = "needs the cloud controller, which deletes the Node objects of deleted servers"
        yield Problem(path, "a mapping", reason, "set addons.cloudController to true")


@until_invalid()
def _version_problems(settings: Settings, path: str) -> Iterator[Problem]:
    version = parse(settings.kubernetes_version)
    if version and version.series < AUTOSCALER_SINCE:
        reason = f"is too old for the cluster autoscaler, which {path} needs"
        fix = f"use {AUTOSCALER_SINCE} or newer, or give the pool a count"
        yield Problem("kubernetesVersion", str(version), reason, fix)


def _pool_problems(path: str, pool: WorkerPoolConfig, taken: Collection[str]) -> Iterator[Problem]:
    """
    Yield the errors of one pool.

    `path` is the prefix for the pool's keys in messages, such as `workerPools[0].`. `taken` has the
    names of the other pools.
    """
    yield from _name_problems(f"{path}name", pool, taken)
    yield from _size_problems(path, pool)
    yield from _without_problems(f"{path}without", f"{path}count", pool)
    yield from _label_problems(path, pool)
    yield from hetzner_label_problems(
        f"{path}hetznerLabels", known(lambda: pool.hetzner_labels, {})
    )
    yield from _taint_problems(path, pool)


@until_invalid()
def _name_problems(path: str, pool: WorkerPoolConfig, taken: Collection[str]) -> Iterator[Problem]:
    name = pool.name
    if not name:
        yield Problem(path, "null", "is missing", "give the pool a name")
    elif name == CONTROL_PLANE_POOL:
        yield Problem(path, name, "is reserved for the control planes", "use another name")
    elif name in taken:
        fix = "use another name"
        if name == DEFAULT_WORKER_POOL:
            fix += "; workers and workerServerType configure this pool"
        yield Problem(path, name, "is already a pool of this cluster", fix)


@until_invalid()
def _size_problems(path: str, pool: WorkerPoolConfig) -> Iterator[Problem]:
    scale = pool.autoscale
    count = pool.count
    if scale is None and count is None:
        fix = f"use 0 to {MAX_SERVERS_PER_NETWORK}, or set autoscale"
        yield Problem(f"{path}count", "null", "is missing", fix)
    elif scale and count is not None:
        yield Problem(
            f"{path}count", str(count), "is set together with autoscale", "remove one of them"
        )
    elif scale and scale.min > scale.max:
        reason = f"is more than autoscale.max, which is {scale.max}"
        yield Problem(f"{path}autoscale.min", str(scale.min), reason, "raise max or lower min")


@until_invalid()
def _without_problems(path: str, count_path: str, pool: WorkerPoolConfig) -> Iterator[Problem]:
    for index, number in enumerate(pool.without):
        if pool.autoscale:
            reason = "matches no node, because the nodes of an autoscaled pool are not numbered"
            yield Problem(f"{path}[{index}]", str(number), reason, "remove it")
        elif pool.count is not None and number > pool.count:
            reason = f"matches no node, because {count_path} is {pool.count}"
            yield Problem(f"{path}[{index}]", str(number), reason, "correct or remove it")


@until_invalid()
def _label_problems(path: str, pool: WorkerPoolConfig) -> Iterator[Problem]:
    for key in pool.annotations:
        if problem := syntax.qualified_name_problem(key):
            setting = inside(f"{path}annotations", key)
            yield Problem(setting, show(key), problem, "rename the annotation")
    for key, value in pool.labels.items():
        setting = inside(f"{path}labels", key)
        if problem := syntax.qualified_name_problem(key):
            yield Problem(setting, show(key), problem, "rename the label")
        elif problem := syntax.node_label_problem(key):
            yield Problem(setting, show(value), problem, syntax.RESERVED_FIX)
        elif key == POOL_NODE_LABEL:
            yield Problem(setting, show(value), "is set from the pool's name")


@until_invalid()
def _taint_problems(path: str, pool: WorkerPoolConfig) -> Iterator[Problem]:
    seen: set[tuple[str, str]] = set()
    for index, taint in enumerate(pool.taints):
        setting = f"{path}taints[{index}]"
        if problem := syntax.qualified_name_problem(taint.key):
            yield Problem(f"{setting}.key", show(taint.key), problem, "rename the taint")
        if not taint.effect:
            fix = "use NoSchedule, or another effect"
            yield Problem(f"{setting}.effect", "null", "is missing", fix)
        if (taint.key, taint.effect) in seen:
            reason = "has the same key and effect as another taint"
            yield Problem(setting, taint.key, reason, "remove one of them")
        seen.add((taint.key, taint.effect))
