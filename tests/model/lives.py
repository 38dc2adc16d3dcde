"""
Random lives, each generated from its number.

Running the program for new settings takes half of a life's time. `VARIANTS` consecutive lives
therefore share their setting changes, and differ in what those break and in the other events.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from .desired_settings import CLUSTER
from .flaws import BAD, Flaw, Part
from .life import NO_FAULTS, Faults, Life
from .recovery_invariants import is_unrepairable
from .steps import Step

VARIANTS: Final = 10

_CHANGES: Final = (
    # Setting, its values, and the pools that have it.
    *[("control_planes", (1, 3, 3, 5), ("",))] * 2,
    *[("count", range(4), ("worker", "a", "b"))] * 3,
    ("remove pool", (0,), ("a", "b")),
    ("reorder pools", (0,), ("",)),
    ("label", range(3), ("a", "b")),
    ("taint", range(3), ("a", "b")),
    ("generation", (1, 2, 3), ("worker", "a")),
    *[("kubernetes", range(3), ("",))] * 2,
    ("kubernetes_minor", (36,), ("",)),
    ("fall-back types", range(3), ("",)),
    ("max_unavailable", (1, 2, 3), ("",)),
)

_CAN_BREAK: Final[dict[str, tuple[tuple[str, ...], tuple[Part, ...]]]] = {
    # The pools that have the setting, and what its bad value can break.
    "sysctl": (("",), ("kubelet", "etcd", "api", "boot")),
    "udev": (("",), ("kubelet", "etcd", "api", "boot")),
    "kubelet_argument": (("",), ("kubelet",)),
    "api_argument": (("",), ("api",)),
    "etcd_argument": (("",), ("etcd",)),
    "pool_sysctl": (("a",), ("kubelet", "boot")),
    "pool_udev": (("a",), ("kubelet", "boot")),
    "control_plane_type": (("",), ("boot", "boot", "kubelet", "etcd")),
    "type": (("worker", "a"), ("boot", "kubelet")),
    "talos": (("",), ("kubelet", "etcd", "api", "boot", "installer", "upgrade")),
    "extensions": (("",), ("kubelet", "etcd", "boot", "installer", "upgrade", "service")),
}

_EVENTS: Final = (
    *("refresh", "recover", "up again", "up with refresh") * 2,
    *("lose a node", "delete a server", "delete a Node object") * 2,
    *("replace a broken node", "replace a worker", "skip broken nodes"),
    *("delete Cilium", "oxide replace"),
    *["change stock"] * 4,
    *("crash any node", "cordon by hand", "protect or not"),
)

_FAULT_RANGES: Final = {
    "interrupt_after": (0, 20),
    "ctrl_c_at": (0, 300),
    "kill_at": (0, 300),
    "worker_dies_at": (0, 100),
    "no_stock": (1, 2),
    "cloud_refusals": (1, 2),
    "api_refusals": (1, 40),
    "talos_refusals": (1, 40),
    "apply_refusals": (1, 2),
}

_LOCKOUTS: Final = (("Talos",), ("Kubernetes",), ("Talos", "Kubernetes"))


@dataclass(frozen=True)
class Story:
    """The steps of one life. It prints as Python code that can be pasted into a named test."""

    seed: int
    steps: tuple[Step, ...]
    skips_recovery: bool = False

    def live(self) -> Life:
        """Take the steps and settle. Raises AssertionError where an invariant does not hold."""
        life = Life(self.seed)
        life.skips_recovery = self.skips_recovery
        if self.seed % VARIANTS:
            # Skip this advice: every run warns that Kubernetes' support ends, and following it is a
            # whole upgrade.
            life.checked_advice.add("pulumi config set kubernetesVersion")
        for step in self.steps:
            step.on(life)
            if is_unrepairable(life):
                return life
        life.settle()
        return life

    def failure(self) -> str | None:
        try:
            self.live()
        except AssertionError as error:
            return str(error)
        return None

    def shrunk(self) -> Story:
        """The simplest story found that fails with the same kind of message."""
        kind = (self.failure() or "")[:20]
        for steps in _simpler(self.steps):
            if (other := replace(self, steps=steps)).failure_starts_with(kind):
                return other.shrunk()
        return self

    def failure_starts_with(self, text: str) -> bool:
        failure = self.failure()
        return failure is not None and failure.startswith(text)


def _simpler(steps: tuple[Step, ...]) -> Iterator[tuple[Step, ...]]:
    for index in reversed(range(len(steps))):
        yield (*steps[:index], *steps[index + 1 :])
    for index, step in enumerate(steps):
        fewer = [
            replace(step, also=tuple(change for change in step.also if change is not dropped))
            for dropped in step.also
        ]
        for simpler in (replace(step, faults=NO_FAULTS), replace(step, pause=0.0), *fewer):
            if simpler != step:
                yield (*steps[:index], simpler, *steps[index + 1 :])


def story(number: int) -> Story:
    """The life with this number. In every second one, the user does not recover after a kill."""
    base_story, rng = _hazardous_story(number), random.Random(f"haste {number}")  # noqa: S311
    if rng.random() < 0.5:
        return base_story
    steps = [base_story.steps[0]]
    for step in base_story.steps[1:]:
        if step.is_change and rng.random() < 0.4:
            # The change is a mistake: the user kills the run and reverts it.
            steps.append(replace(step, faults=Faults(kill_at=rng.randrange(150))))
            faults = Faults(listing_refusals=rng.choice((0, 0, 0, 3, 99)))
            steps.append(Step(action="revert", faults=faults, pause=step.pause))
        else:
            steps.append(step)
    return Story(number, tuple(steps), skips_recovery=True)


def _hazardous_story(number: int) -> Story:
    """Every second life has lockouts and local volumes."""
    base_story, rng = _plain_story(number), random.Random(f"hazards {number}")  # noqa: S311
    if rng.random() < 0.5:
        return base_story
    steps = []
    for step in base_story.steps:
        if rng.random() < 0.25:
            steps.append(replace(step, faults=Faults(locked_out=rng.choice(_LOCKOUTS))))
        steps.append(step)
        if rng.random() < 0.25:
            steps.append(Step(action="add a local volume", value=rng.randrange(20)))
    return Story(number, tuple(steps))


def _plain_story(number: int) -> Story:
    """The life with this number, without lockouts and local volumes."""
    plan_rng, variant_rng = (random.Random(seed) for seed in (f"plan {number // VARIANTS}", number))  # noqa: S311
    steps = [Step(action="change stock", value=variant_rng.randrange(21))] * (
        variant_rng.random() < 0.15
    )
    for step in _plan(plan_rng):
        steps.append(_with_random_faults(step, variant_rng))
        while variant_rng.random() < 0.35:
            event = Step(action=variant_rng.choice(_EVENTS), value=variant_rng.randrange(20))
            steps.append(_with_random_faults(event, variant_rng))
    return Story(number, tuple(steps))


def _plan(plan_rng: random.Random) -> Iterator[Step]:
    """The changes of settings."""
    settings = list(_CAN_BREAK)
    first = [Step(action="count", value=1, pool="a")] * plan_rng.randrange(2)
    first += [Step(action="fall-back types", value=2)] * (plan_rng.random() < 0.25)
    if plan_rng.random() < 0.6:
        first.append(Step(action="extensions", value=0))
    else:
        # With the user's own image.
        settings.remove("extensions")

    def change(name: str, value: int) -> Step:
        return Step(action=name, value=value, pool=plan_rng.choice(_CAN_BREAK[name][0]))

    def good_change() -> Step:
        if plan_rng.random() < 0.4:
            return change(plan_rng.choice(settings), plan_rng.randrange(BAD))
        name, values, pools = plan_rng.choice(_CHANGES)
        return Step(action=name, value=plan_rng.choice(values), pool=plan_rng.choice(pools))

    def extra_changes() -> tuple[Step, ...]:
        return tuple(good_change() for _ in range(plan_rng.choice((0, 0, 1, 2))))

    if plan_rng.random() < 0.1:
        first.append(change(plan_rng.choice(settings), BAD))
    yield Step(action="control_planes", value=plan_rng.choice((1, 3, 3)), also=tuple(first))
    for _ in range(plan_rng.randint(2, 3)):
        if plan_rng.random() < 0.5:
            yield replace(good_change(), also=extra_changes())
            continue
        yield replace(change(plan_rng.choice(settings), BAD), also=extra_changes())
        if plan_rng.random() < 0.3:
            yield good_change()
        yield Step(action=plan_rng.choice(("revert", "correct", "settle", "settle with a revert")))


def _with_random_faults(step: Step, variant_rng: random.Random) -> Step:
    faults = NO_FAULTS
    if variant_rng.random() < 0.4:
        name = variant_rng.choice((*_FAULT_RANGES, "ctrl_c_at", "kill_at"))
        faults = Faults(**{name: variant_rng.randint(*_FAULT_RANGES[name])})
    also = tuple(_with_flaw(change, variant_rng) for change in step.also)
    pause = variant_rng.choice((0.0, 5.0, 40.0, 300.0))
    return replace(_with_flaw(step, variant_rng), also=also, faults=faults, pause=pause)


def _with_flaw(step: Step, variant_rng: random.Random) -> Step:
    if step.action not in _CAN_BREAK or step.value != BAD:
        return step
    part = variant_rng.choice(_CAN_BREAK[step.action][1])
    pools = [step.pool] if step.pool else ["cp"]
    if step.action in ("sysctl", "udev", "kubelet_argument", "talos", "extensions"):
        pools += [] if part in ("etcd", "api") else ["worker"]
    node = f"{CLUSTER}-{variant_rng.choice(pools)}-{variant_rng.choice((1, 2, 2, 3))}"
    flaw = Flaw(
        step.action.removeprefix("control_plane_"),
        part,
        variant_rng.choice((None, node)),
        after_reboot=step.action.endswith("sysctl") and variant_rng.random() < 0.4,
    )
    return replace(step, flaw=flaw)
