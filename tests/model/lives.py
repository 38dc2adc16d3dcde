"""
Random lives, each generated from its number.

Running the program for new settings takes half of a life's time. `FATES` consecutive lives
therefore share their setting changes, and differ in what those break and in the other events.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from .desired_settings import CLUSTER
from .flaws import BAD, Flaw, Part
from .life import NONE, Life, Trouble
from .recovery_invariants import is_beyond_reach
from .steps import Step

FATES: Final = 10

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

_TROUBLES: Final = {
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
        if self.seed % FATES:
            # Skip this advice: every run warns that Kubernetes' support ends, and following it is a
            # whole upgrade.
            life.checked_advice.add("pulumi config set kubernetesVersion")
        for step in self.steps:
            step.on(life)
            if is_beyond_reach(life):
                return life
        life.settle()
        return life

    def failure(self) -> str | None:
        try:
            self.live()
        except AssertionError as error:
            return str(error)
        return None

    def shrunk(self) -> "Story":
        """The simplest story found that fails with the same kind of message."""
        kind = (self.failure() or "")[:20]
        for steps in _simpler(self.steps):
            if (other := replace(self, steps=steps)).failure_starts_with(kind):
                return other.shrunk()
        return self

    def failure_starts_with(self, text: str) -> bool:
        found = self.failure()
        return found is not None and found.startswith(text)


def _simpler(steps: tuple[Step, ...]) -> Iterator[tuple[Step, ...]]:
    for index in reversed(range(len(steps))):
        yield (*steps[:index], *steps[index + 1 :])
    for index, step in enumerate(steps):
        fewer = [
            replace(step, also=tuple(o for o in step.also if o is not one)) for one in step.also
        ]
        for simpler in (replace(step, trouble=NONE), replace(step, pause=0.0), *fewer):
            if simpler != step:
                yield (*steps[:index], simpler, *steps[index + 1 :])


def story(number: int) -> Story:
    """The life with this number. In every second one, the user does not recover after a kill."""
    found, luck = _hazardous_story(number), random.Random(f"haste {number}")  # noqa: S311
    if luck.random() < 0.5:
        return found
    steps = [found.steps[0]]
    for step in found.steps[1:]:
        if step.is_change and luck.random() < 0.4:
            # The change is a mistake: the user kills the run and reverts it.
            steps.append(replace(step, trouble=Trouble(kill_at=luck.randrange(150))))
            trouble = Trouble(listing_refusals=luck.choice((0, 0, 0, 3, 99)))
            steps.append(Step(what="revert", trouble=trouble, pause=step.pause))
        else:
            steps.append(step)
    return Story(number, tuple(steps), skips_recovery=True)


def _hazardous_story(number: int) -> Story:
    """Every second life has lockouts and local volumes."""
    found, luck = _plain_story(number), random.Random(f"hazards {number}")  # noqa: S311
    if luck.random() < 0.5:
        return found
    steps = []
    for step in found.steps:
        if luck.random() < 0.25:
            steps.append(replace(step, trouble=Trouble(locked_out=luck.choice(_LOCKOUTS))))
        steps.append(step)
        if luck.random() < 0.25:
            steps.append(Step(what="add a local volume", value=luck.randrange(20)))
    return Story(number, tuple(steps))


def _plain_story(number: int) -> Story:
    """The life with this number, without lockouts and local volumes."""
    plan, fate = (random.Random(seed) for seed in (f"plan {number // FATES}", number))  # noqa: S311
    steps = [Step(what="change stock", value=fate.randrange(21))] * (fate.random() < 0.15)
    for step in _plan(plan):
        steps.append(_with_fate(step, fate))
        while fate.random() < 0.35:
            event = Step(what=fate.choice(_EVENTS), value=fate.randrange(20))
            steps.append(_with_fate(event, fate))
    return Story(number, tuple(steps))


def _plan(plan: random.Random) -> Iterator[Step]:
    """The changes of settings."""
    settings = list(_CAN_BREAK)
    first = [Step(what="count", value=1, pool="a")] * plan.randrange(2)
    first += [Step(what="fall-back types", value=2)] * (plan.random() < 0.25)
    if plan.random() < 0.6:
        first.append(Step(what="extensions", value=0))
    else:
        # With the user's own image.
        settings.remove("extensions")

    def change(name: str, value: int) -> Step:
        return Step(what=name, value=value, pool=plan.choice(_CAN_BREAK[name][0]))

    def good() -> Step:
        if plan.random() < 0.4:
            return change(plan.choice(settings), plan.randrange(BAD))
        name, values, pools = plan.choice(_CHANGES)
        return Step(what=name, value=plan.choice(values), pool=plan.choice(pools))

    def others() -> tuple[Step, ...]:
        return tuple(good() for _ in range(plan.choice((0, 0, 1, 2))))

    if plan.random() < 0.1:
        first.append(change(plan.choice(settings), BAD))
    yield Step(what="control_planes", value=plan.choice((1, 3, 3)), also=tuple(first))
    for _ in range(plan.randint(2, 3)):
        if plan.random() < 0.5:
            yield replace(good(), also=others())
            continue
        yield replace(change(plan.choice(settings), BAD), also=others())
        if plan.random() < 0.3:
            yield good()
        yield Step(what=plan.choice(("revert", "correct", "settle", "settle with a revert")))


def _with_fate(step: Step, fate: random.Random) -> Step:
    trouble = NONE
    if fate.random() < 0.4:
        name = fate.choice((*_TROUBLES, "ctrl_c_at", "kill_at"))
        trouble = Trouble(**{name: fate.randint(*_TROUBLES[name])})
    also = tuple(_with_flaw(one, fate) for one in step.also)
    pause = fate.choice((0.0, 5.0, 40.0, 300.0))
    return replace(_with_flaw(step, fate), also=also, trouble=trouble, pause=pause)


def _with_flaw(step: Step, fate: random.Random) -> Step:
    if step.what not in _CAN_BREAK or step.value != BAD:
        return step
    part = fate.choice(_CAN_BREAK[step.what][1])
    pools = [step.pool] if step.pool else ["cp"]
    if step.what in ("sysctl", "udev", "kubelet_argument", "talos", "extensions"):
        pools += [] if part in ("etcd", "api") else ["worker"]
    node = f"{CLUSTER}-{fate.choice(pools)}-{fate.choice((1, 2, 2, 3))}"
    flaw = Flaw(
        step.what.removeprefix("control_plane_"),
        part,
        fate.choice((None, node)),
        after_reboot=step.what.endswith("sysctl") and fate.random() < 0.4,
    )
    return replace(step, flaw=flaw)
