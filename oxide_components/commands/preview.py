"""What `pulumi preview --json` tells, typed: the steps of the resources, and the messages beside them."""

import json
import os
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, TypeVar

from oxide_components.engine.properties import load
from oxide_components.facts.firewall_rules import FOR_CURRENT
from oxide_components.facts.naming import FACTS
from oxide_components.hetzner.api import FIREWALL

from .stack import PulumiCli, PulumiError

_P = TypeVar("_P")

_FRAME: Final = re.compile(r"^(error: )?(\S+ resource '\S+' has a problem: )?")
"""What Pulumi puts before a reason."""


@dataclass(frozen=True)
class Step:
    """One resource, as it is and as it will be."""

    op: str
    """What Pulumi does with it, such as `same`, `update` or `create-replacement`."""
    kind: str
    dependencies: Sequence[str]
    recorded: Mapping[str, Any]
    """Properties in the state; empty for a new resource."""
    wanted: Mapping[str, Any]
    """Properties in the program; empty for a resource that goes."""

    def both(self, kind: type[_P]) -> tuple[_P | None, _P | None]:
        """What is recorded and what is wanted, as the properties of a life cycle. What is wanted may not be `is_known` yet."""
        old, new = (load(kind, one) if one else None for one in (self.recorded, self.wanted))
        return old, new


@dataclass(frozen=True)
class Preview:
    """A whole preview."""

    steps: Mapping[str, Step]
    """By URN, dependencies first; without components and providers."""
    refusals: Sequence[str]
    """Why the run is refused. Then the steps are incomplete."""
    said: Sequence[tuple[str, str]]
    """Other messages for people: URN, which may be empty, and text."""
    warnings: Collection[str]
    """Texts of those that warn."""
    facts: Mapping[str, Mapping[str, Any]]
    """What no property tells, by URN: see `fact_text`."""

    def of(self, kind: str) -> list[Step]:
        """Steps of the resources of one type."""
        return [step for step in self.steps.values() if step.kind == kind]


def next_run(pulumi: PulumiCli, *, refresh: bool = False) -> Preview:
    """The preview of the next `pulumi up`, also where that is refused. PulumiError if it fails for another reason."""
    os.environ[FACTS] = "true"
    try:
        return read(pulumi.read("preview", "--json", "--show-sames", *["--refresh"] * refresh))
    except PulumiError as error:
        if error.output.startswith("{") and (found := read(error.output)).refusals:
            return found
        raise


def read(text: str) -> Preview:
    """What Pulumi has printed."""
    digest = json.loads(text)
    steps, refusals, said, warnings, facts = {}, [], [], set(), {}
    # What goes comes first, so that its successor takes its place.
    for one in sorted(digest.get("steps") or (), key=lambda one: "newState" in one):
        old, new = one.get("oldState") or {}, one.get("newState") or {}
        state = new or old
        if state.get("custom") and not state["type"].startswith("pulumi:"):
            needs, wanted = state.get("dependencies", ()), new.get("inputs", {})
            recorded = {**old.get("inputs", {}), **old.get("outputs", {})}
            step = Step(one["op"], state["type"], needs, recorded, wanted)
            steps[one["urn"]] = replace(step, op="same") if _moves_current(step) else step
    for one in digest.get("diagnostics") or ():
        urn, text = one.get("urn", ""), one["message"].strip()
        if text.startswith(FACTS):
            facts[urn] = json.loads(text.removeprefix(FACTS))
        elif one["severity"] == "error":
            refusals.append(_FRAME.sub("", text))
        else:
            said.append((urn, text))
            if one["severity"] == "warning":
                warnings.add(text)
    return Preview(steps, refusals, said, warnings, facts)


def _moves_current(step: Step) -> bool:
    """Whether a firewall changes only in the address of `current`, which is not drift."""

    def fixed(firewall: Mapping[str, Any]) -> object:
        # The provider records empty values that the program leaves out, and has its own order.
        rules = (
            {key: sorted(one) if isinstance(one, list) else one for key, one in rule.items() if one}
            for rule in firewall.get("rules") or ()
            if not str(rule.get("description")).endswith(FOR_CURRENT)
        )
        texts = sorted(json.dumps(rule, sort_keys=True) for rule in rules)
        return firewall.get("name"), firewall.get("labels"), texts

    is_update = (step.op, step.kind) == ("update", FIREWALL)
    return is_update and fixed(step.recorded) == fixed(step.wanted)
