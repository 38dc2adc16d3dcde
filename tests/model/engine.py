"""
A model of Pulumi's engine, as far as a cluster depends on it.

Oxide's own life cycles are the real ones. The rest follows the observed behavior of the real
engine:

- A failed create is not recorded unless the life cycle requests it.
- After a failure, no new branch may start and nothing is deleted.
- Deletions come last, dependents first.
- A killed engine leaves creations pending, and forgets its other running operations.
"""

import contextlib
import dataclasses
import random
from collections.abc import Callable, Collection, Sequence
from typing import Any

from pulumi.output import UNKNOWN

from oxide_components.common.process.progress import is_interrupted
from oxide_components.engine.life_cycle import UnfinishedError
from oxide_components.errors import OxideError
from tests.support.fakes.pulumi.dict_life_cycle import LIFE_CYCLES, new_run

from .cloud import REPLACED_FOR, Cloud, CloudError, VanishedError
from .desired_settings import CLUSTER, node_of
from .disruption_invariants import unannounced
from .fakes import use_fakes
from .program import (
    IDENTITY,
    IMAGE,
    OXIDE_PREFIX,
    PRIMARY_IP,
    ROSTER,
    RUNNING_KUBERNETES,
    SERVER,
    Goal,
    is_known,
    resolve_tokens,
    with_unknowns,
)
from .state import Resource, Run, State, deletion_of, resource_of
from .world import KilledError, World

_OUTPUTS = {
    SERVER: ("id", "public", "private", "serverType", "image"),
    PRIMARY_IP: ("address",),
    ROSTER: ("superseded",),
    IDENTITY: ("uid",),
    IMAGE: ("image_id",),
}


def _is_interrupted(run: Run, after: int | None) -> bool:
    return is_interrupted() or (after is not None and len(run.ops) > after)


class Engine:
    """One stack."""

    def __init__(self, world: World, seed: int) -> None:
        self.world = world
        self.state = State()
        self.last = Run()
        self._goals: Sequence[Goal] = ()
        self._excluded: Collection[str] = ()
        self.unannounced: list[tuple[str, str]] = []
        """The harmful actions of all runs that their previews did not name."""
        self.cloud = Cloud(world)
        self._random = random.Random(seed)  # noqa: S311  a test repeats itself

    def up(
        self,
        goals: Sequence[Goal],
        *,
        interrupt_after: int | None = None,
        replace: Collection[str] = (),
        exclude: Collection[str] = (),
    ) -> Run:
        """
        `pulumi up`.

        Args:
            interrupt_after: Ctrl-C arrives during this operation.
            replace: URNs of `--replace`.
            exclude: URNs of `--exclude`, or those that `--target` omits. They must be in the
                state. No method of their life cycles is called.
        """
        self._excluded = exclude
        run = self.last = Run()
        self._goals, first_action = goals, len(self.world.touched)
        self.world.replacements = list(replace)
        with self.use_fakes():
            try:
                new_run().is_update = True
                self._preview(goals, run)
                if not run.refused:
                    new_run().is_update = True
                    self._update(goals, run, interrupt_after, replace)
                if run.ok:
                    kept = {goal.urn for goal in goals}.union(exclude)
                    self._delete_rest(kept, run, interrupt_after)
            except KilledError:
                run.killed = True
                self.world.calls_until_kill = None
        # The engine itself shows the servers that it replaces or deletes.
        actions = [
            node_action
            for node_action in self.world.touched[first_action:]
            if node_action[1] != "server deleted"
        ]
        self.unannounced += unannounced(actions, run.announced)
        return run

    def destroy(self) -> Run:
        """`pulumi state unprotect --all`, then `pulumi destroy`."""
        run = self.last = Run()
        with self.use_fakes():
            new_run()
            self._delete_rest((), run, None)
        return run

    def use_fakes(self) -> contextlib.AbstractContextManager[None]:
        """Replace everything that providers and commands connect to with the model's world."""
        return use_fakes(self.world)

    def refresh(self) -> Run:
        """`pulumi refresh --clear-pending-creates`."""
        run = self.last = Run()
        try:
            with self.use_fakes():
                self._read_all()
        except KilledError:
            run.killed = True
        return run

    def _read_all(self) -> None:
        new_run()
        self.state.pending = []
        for resource in list(self.state.resources.values()):
            if resource.type in LIFE_CYCLES:
                read = LIFE_CYCLES[resource.type].read(resource.id, dict(resource.outputs))
                resource.outputs = dict(read.outs)
            elif not self.cloud.exists(resource.type, resource.id):
                self.state.forget(resource.urn)
            else:
                resource.outputs = self.cloud.outputs(resource.type, resource.id, resource.inputs)

    # Preview

    def _preview(self, goals: Sequence[Goal], run: Run) -> None:
        """
        Run all checks before the first change. Outputs of resources not yet created are unknown.
        """
        wanted = {goal.urn for goal in goals}
        for resource in self.state.resources.values():
            if resource.protect and resource.urn not in wanted:
                run.failures[resource.name] = "protected"
        unknown = set[str]()

        def resolve(token: str) -> Any:
            return None if token in unknown else self._resolve_token(token)

        for goal in goals:
            if goal.type not in LIFE_CYCLES or goal.urn in self._excluded:
                continue
            life_cycle = LIFE_CYCLES[goal.type]
            old = self.state.resources.get(goal.urn)
            inputs = with_unknowns(resolve_tokens(goal.inputs, resolve))
            self.world.messages.clear()
            checked = life_cycle.check(dict(old.inputs) if old else {}, inputs)
            if checked.failures:
                run.failures[goal.name] = "; ".join(f.reason for f in checked.failures)
            elif old is not None:
                try:
                    diff = life_cycle.diff(old.id, dict(old.outputs), checked.inputs)
                    if goal.type == ROSTER and diff.changes:
                        unknown.add(f"{goal.name}.superseded")
                except OxideError as error:
                    run.failures[goal.name] = str(error)
            run.announced += [f"{node_of(goal.name) or ''}: {text}" for text in self.world.messages]
        run.refused = bool(run.failures)

    # Creations and updates

    def _update(
        self,
        goals: Sequence[Goal],
        run: Run,
        interrupt_after: int | None,
        replace: Collection[str],
    ) -> None:
        waiting = {
            goal.urn: dataclasses.replace(goal, waits_for=(*goal.waits_for, deletion_of(goal)))
            for goal in goals
        }
        # After a failure, running steps still finish. Their number is unpredictable.
        continues_after_failure = self._random.random() < 0.5
        while waiting:
            ready = [g for g in waiting.values() if not any(d in waiting for d in g.waits_for)]
            if not ready or (run.failures and not continues_after_failure):
                return
            # Branches that do not depend on each other run in any order.
            goal = self._random.choice(ready)
            if goal.type == f"{OXIDE_PREFIX}Node" and goal.inputs["role"] == "worker":
                # A worker's update can wait for a server, which the real engine creates meanwhile.
                goal = next((candidate for candidate in ready if candidate.type == SERVER), goal)
            try:
                self._step(goal, run, goal.urn in replace)
            except KilledError:
                self._abandon_concurrent_creates([g for g in ready if g is not goal])
                raise
            except (OxideError, CloudError) as error:
                run.failures[goal.name] = str(error)
                # Its dependents keep waiting for it.
                waiting[goal.urn] = goal
                for urn in self._with_dependents(goal.urn, waiting):
                    del waiting[urn]
                continue
            del waiting[goal.urn]
            if _is_interrupted(run, interrupt_after):
                run.interrupted = True
                return

    def _with_dependents(self, urn: str, waiting: dict[str, Goal]) -> set[str]:
        blocked = {urn}
        while more := {
            g.urn for g in waiting.values() if g.urn not in blocked and blocked & set(g.waits_for)
        }:
            blocked |= more
        return blocked

    def _step(self, goal: Goal, run: Run, replace: bool) -> None:
        if goal.urn in self._excluded:
            return
        if not goal.custom:
            self._record(goal, goal.name, {}, {})
            return
        old = self.state.resources.get(goal.urn)
        inputs = resolve_tokens(goal.inputs, self._resolve_token)
        assert is_known(inputs), f"{goal.name} uses an output of something it does not depend on"
        if goal.type in LIFE_CYCLES:
            self._life_cycle_step(goal, old, inputs, run)
        else:
            self._provider_step(goal, old, inputs, run, replace)

    def _life_cycle_step(
        self, goal: Goal, old: Resource | None, inputs: dict[str, Any], run: Run
    ) -> None:
        life_cycle = LIFE_CYCLES[goal.type]
        checked = life_cycle.check(dict(old.inputs) if old else {}, dict(inputs))
        if checked.failures:
            raise CloudError("; ".join(f.reason for f in checked.failures))
        inputs = dict(checked.inputs)
        if old is None:
            run.ops.append(("create", goal.type, goal.name))
            self._call(goal, inputs, lambda: life_cycle.create(dict(inputs)), "create")
            return
        differs = life_cycle.diff(old.id, dict(old.outputs), dict(inputs)).changes
        if differs or old.init_errors:
            run.ops.append(("update", goal.type, goal.name))
            self._call(
                goal,
                inputs,
                lambda: life_cycle.update(old.id, dict(old.outputs), dict(inputs)),
                "update",
            )
        else:
            old.update_metadata(goal, inputs)

    def _call(
        self, goal: Goal, inputs: dict[str, Any], call: Callable[[], Any], operation: str
    ) -> None:
        old = self.state.resources.get(goal.urn)
        try:
            result = call()
        except KilledError:
            if operation == "create":
                self._leave_pending(goal, inputs)
            raise
        except UnfinishedError as error:
            self._record(goal, error.id, inputs, dict(error.outs), [str(error)])
            raise
        id_ = result.id if operation == "create" else old.id if old else ""
        self._record(goal, id_, inputs, dict(result.outs))

    def _provider_step(
        self, goal: Goal, old: Resource | None, inputs: dict[str, Any], run: Run, replace: bool
    ) -> None:
        if old is None:
            run.ops.append(("create", goal.type, goal.name))
            self._create(goal, inputs)
            return
        for key in goal.ignore_changes:
            inputs.pop(key, None)
            if key in old.inputs:
                inputs[key] = old.inputs[key]
        changed = {
            key
            for key in inputs.keys() | old.inputs.keys()
            if inputs.get(key) != old.inputs.get(key)
        }
        if replace or changed & REPLACED_FOR.get(goal.type, frozenset()):
            assert goal.delete_before_replace, f"{goal.name}: a name cannot exist twice"
            self._diff_dependents(old)
            run.ops.append(("replace", goal.type, goal.name))
            self.cloud.delete(goal.type, old.id)
            del self.state.resources[goal.urn]
            # A new server gets the current values, even for ignored properties.
            self._create(goal, resolve_tokens(goal.inputs, self._resolve_token))
        elif (changed or old.init_errors) and goal.type.startswith("hcloud:"):
            run.ops.append(("update", goal.type, goal.name))
            self.cloud.update(goal.type, old.id, inputs, changed)
            self._record(goal, old.id, inputs, {**old.outputs, **inputs})
        elif changed:
            # Providers, credentials, releases: not known to touch nodes.
            run.ops.append(("update", goal.type, goal.name))
            self._record(goal, old.id, inputs, {**old.outputs, **inputs})
        else:
            old.update_metadata(goal, inputs)

    def _diff_dependents(self, replaced: Resource) -> None:
        """Before it deletes a server to replace it, the engine asks its dependents for a diff."""
        for goal in self._goals:
            old = self.state.resources.get(goal.urn)
            if (
                goal.type == f"{OXIDE_PREFIX}Bootstrap"
                and old
                and replaced.urn in goal.dependencies
            ):
                # A property that depends on the server is unknown as a whole.
                token = f"<<{replaced.name}.id>>"
                unknown = {
                    key: UNKNOWN for key, value in goal.inputs.items() if token in str(value)
                }
                LIFE_CYCLES[goal.type].diff(old.id, dict(old.outputs), old.inputs | unknown)

    def _create(self, goal: Goal, inputs: dict[str, Any]) -> None:
        try:
            id_, outputs = self.cloud.create(goal.type, goal.name, inputs)
        except KilledError:
            self._leave_pending(goal, inputs)
            raise
        except VanishedError as error:
            self._record(goal, error.id, inputs, error.outputs, [str(error)])
            raise
        self._record(goal, id_, inputs, outputs)

    def _abandon_concurrent_creates(self, ready: Sequence[Goal]) -> None:
        """
        Leave each creation that was concurrent with the kill unstarted, started or finished, at
        random.
        """
        self.world.calls_until_kill = None
        for goal in ready:
            if not goal.type.startswith("hcloud:") or goal.urn in self.state.resources:
                continue
            stage = self._random.choice(("not begun", "begun", "done"))
            if stage == "not begun":
                continue
            inputs = resolve_tokens(goal.inputs, self._resolve_token)
            if stage == "done":
                try:
                    self.cloud.create(goal.type, goal.name, inputs)
                except CloudError:
                    continue
            self._leave_pending(goal, inputs)

    # Deletions

    def _delete_rest(self, kept: Collection[str], run: Run, interrupt_after: int | None) -> None:
        waiting = {urn for urn in self.state.resources if urn not in kept}
        # A resource with `deleted_with` leaves the state instantly, so Ctrl-C cannot arrive in
        # between.
        due_deletions: set[str] = set()
        while waiting:
            ready = sorted(u for u in waiting if not waiting & set(self.state.dependents(u)))
            ready = [urn for urn in ready if urn in due_deletions] or ready
            if not ready:
                return
            urn = self._random.choice(ready)
            resource = self.state.resources[urn]
            if resource.type in LIFE_CYCLES:
                try:
                    LIFE_CYCLES[resource.type].delete(resource.id, dict(resource.outputs))
                except OxideError as error:
                    # Concurrent deletions still finish, but no new one starts.
                    run.failures[resource.name] = str(error)
                    return
            if resource.type in LIFE_CYCLES or not resource.type.startswith(OXIDE_PREFIX):
                run.ops.append(("delete", resource.type, resource.name))
            if resource.deleted_with in waiting:
                due_deletions.add(resource.deleted_with)
            elif resource.type.startswith("hcloud:"):
                try:
                    self.cloud.delete(resource.type, resource.id)
                except CloudError as error:
                    run.failures[resource.name] = str(error)
                    waiting -= {urn} | {u for u in waiting if u in resource.dependencies}
                    continue
            waiting.discard(urn)
            self.state.forget(urn)
            if _is_interrupted(run, interrupt_after) and not due_deletions & waiting:
                run.interrupted = True
                return

    # State

    def _record(
        self,
        goal: Goal,
        id_: str,
        inputs: dict[str, Any],
        outputs: dict[str, Any],
        init_errors: Sequence[str] = (),
    ) -> None:
        self.state.resources[goal.urn] = resource_of(goal, id_, inputs, outputs)
        self.state.resources[goal.urn].init_errors = list(init_errors)

    def _leave_pending(self, goal: Goal, inputs: dict[str, Any]) -> None:
        self.state.pending.append(resource_of(goal, "", inputs, {}))

    def _resolve_token(self, token: str) -> Any:
        """An output of a server or a primary IP in the state."""
        name, _, output = token.partition(".")
        if output == "kubernetes":
            # The program asks the plugin for it, after the check of `RunningKubernetes`.
            return (
                LIFE_CYCLES[RUNNING_KUBERNETES].call({"cluster_name": CLUSTER})["version"] or None
            )
        if output.startswith("chosen."):
            resources = (r for r in self.state.resources.values() if r.name == name)
            return next(
                (r.outputs["chosen"].get(output.partition(".")[2]) for r in resources), None
            )
        for type_, outputs in _OUTPUTS.items():
            if output in outputs:
                for resource in self.state.resources.values():
                    if resource.name == name and resource.type == type_:
                        return resource.outputs.get(output)
        return None
