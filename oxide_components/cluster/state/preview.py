"""Parses the steps and diagnostics of `pulumi preview --json`."""

import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from oxide_components.clients.hetzner.api import FIREWALL
from oxide_components.clients.kubernetes.kube_object import KubeObject
from oxide_components.clients.pulumi_errors import with_size_advice
from oxide_components.common.facts.firewall_rules import FOR_CURRENT
from oxide_components.common.facts.naming import PLAN_DATA
from oxide_components.engine.properties import is_known, load

from .records import PreviewedRecord
from .resource import RecordedResource
from .unknown_steps import unknown_steps

_FRAME: Final = re.compile(r"^(error: )?(\S+ resource '\S+' has a problem: )?")
"""Matches the prefix that Pulumi adds to an error message."""


@dataclass(frozen=True)
class Step:
    """The planned operation on one resource, with its old and new properties."""

    op: str
    """Pulumi's operation, such as `same`, `update` or `create-replacement`."""
    kind: str
    dependencies: Sequence[str]
    recorded: Mapping[str, Any]
    """The resource's inputs and outputs in the state. Empty for a new resource."""
    wanted: Mapping[str, Any]
    """Inputs from the program. Empty for a resource that is being deleted."""
    is_retained: bool = False
    """Whether the resource has the option `retainOnDelete`."""
    is_deleted_with: bool = False
    """Whether the update also deletes the resource that its option `deletedWith` names."""
    unknown_with: str = ""
    """The chart, manifest or release that Pulumi could not preview. If set, `op` is a guess."""

    @property
    def is_replacement(self) -> bool:
        return self.op in ("replace", "create-replacement", "delete-replaced")

    @property
    def deletes_object(self) -> bool:
        """Whether the existing object is deleted, and not only removed from the state."""
        is_skipped = self.is_retained or self.is_deleted_with
        return (self.op == "delete" or self.is_replacement) and not is_skipped

    @property
    def object_name(self) -> str:
        """The name at Hetzner or in Kubernetes. Empty if it is missing or unknown."""
        values = self.wanted or self.recorded
        name: object = KubeObject(values).name or values.get("name")
        return name if isinstance(name, str) and is_known(name) else ""

    def old[R: RecordedResource](self, kind: type[R]) -> R:
        return kind.of_outputs("", self.kind, self.recorded)

    def new[R: RecordedResource](self, kind: type[R]) -> R:
        return kind.of_outputs("", self.kind, self.wanted)

    def both[P](self, kind: type[P]) -> tuple[P | None, P | None]:
        """
        Return the resource's old and new properties as instances of the dataclass `kind`.

        The old properties are None for a new resource, and the new properties are None for a
        deleted one. The new properties can contain unknown values.
        """
        old, new = (
            load(kind, values) if values else None for values in (self.recorded, self.wanted)
        )
        return old, new


@dataclass(frozen=True)
class Preview:
    """The parsed result of `pulumi preview --json`."""

    steps: Mapping[str, Step]
    """The steps by URN, in dependency order, without components and providers."""
    refusals: Sequence[str]
    """The preview's errors. If there are any, `steps` is incomplete."""
    messages: Sequence[tuple[str, str]]
    """The diagnostics that are not errors, as (URN, text). The URN may be empty."""
    warnings: Collection[str]
    """The texts of the diagnostics that are warnings."""
    facts: Mapping[str, Mapping[str, Any]]
    """
    The structured data that Oxide's resources logged for `oxide plan` during the preview, by URN.
    See `progress.fact_text`.
    """
    urns: Collection[str]
    """All resources that the preview has reached, including components and providers."""

    def of(self, kind: str) -> list[Step]:
        """Return the steps of all resources with the given type token."""
        return [step for step in self.steps.values() if step.kind == kind]


def read(text: str) -> Preview:
    """Parse the output of `pulumi preview --json`."""
    digest = json.loads(text)
    refusals = []
    messages = []
    warnings = set()
    facts: dict[str, dict[str, Any]] = {}
    diagnostics = digest.get("diagnostics") or ()
    entries = [*map(_entry, digest.get("steps") or ())]
    for entry in diagnostics:
        urn = entry.get("urn", "")
        text = entry["message"].strip()
        if text.startswith(PLAN_DATA):
            facts.setdefault(urn, {}).update(json.loads(text.removeprefix(PLAN_DATA)))
        elif entry["severity"] == "error":
            refusals.append(with_size_advice(_FRAME.sub("", text)))
        else:
            messages.append((urn, text))
            if entry["severity"] == "warning":
                warnings.add(text)
    # A refresh step has a new state even if the update then deletes the resource.
    steps = dict(_steps([entry for entry in entries if entry.op != "refresh"], diagnostics))
    return Preview(steps, refusals, messages, warnings, facts, {entry.urn for entry in entries})


def created_resources(text: str) -> list[RecordedResource]:
    """Return what a preview creates. Raise ValueError or KeyError if it has no steps."""
    steps = json.loads(text)["steps"]
    return [RecordedResource(step["newState"]) for step in steps if step["op"] == "create"]


class _Entry(NamedTuple):
    op: str
    urn: str
    old: RecordedResource
    """Empty for a new resource."""
    new: PreviewedRecord | None


def _entry(step: Mapping[str, Any]) -> _Entry:
    new = PreviewedRecord(step["newState"]) if "newState" in step else None
    return _Entry(step["op"], step["urn"], RecordedResource(step.get("oldState") or {}), new)


def _steps(
    entries: Sequence[_Entry], diagnostics: Sequence[Mapping[str, Any]]
) -> Iterator[tuple[str, Step]]:
    deleted = {entry.urn for entry in entries if entry.op == "delete"}
    unknown = unknown_steps(
        olds={entry.urn: entry.old for entry in entries},
        news={entry.urn: entry.new for entry in entries if entry.new is not None},
        unchanged={entry.urn for entry in entries if entry.op == "same"},
        diagnostics=diagnostics,
    )
    # A replaced resource has a delete step and a create step with the same URN. Process deletions
    # first, so that the create step is the one that stays.
    for op, urn, old, new in sorted(entries, key=lambda entry: entry.new is not None):
        resource = old if new is None else new
        if resource.is_custom and not resource.type.startswith("pulumi:"):
            step = Step(
                op=op,
                kind=resource.type,
                dependencies=resource.dependencies,
                recorded=old.latest_properties,
                wanted={} if new is None else new.wanted,
                is_retained=old.is_retained,
                is_deleted_with=old.deleted_with in deleted,
                unknown_with=unknown.get(urn, ""),
            )
            yield urn, replace(step, op="same") if _moves_current(step) else step


def _moves_current(step: Step) -> bool:
    """
    Return whether a step only updates a firewall with this machine's new public IP address.

    In `adminCidrs`, the entry `current` stands for the public IP address of the machine that runs
    Pulumi. The plan does not count a change of that address as a change.
    """

    def fixed(firewall: Mapping[str, Any]) -> object:
        # Normalize the rules: the provider adds empty values and uses its own order.
        rules = (
            {
                key: sorted(value) if isinstance(value, list) else value
                for key, value in rule.items()
                if value
            }
            for rule in firewall.get("rules") or ()
            if not str(rule.get("description")).endswith(FOR_CURRENT)
        )
        texts = sorted(json.dumps(rule, sort_keys=True) for rule in rules)
        return firewall.get("name"), firewall.get("labels"), texts

    is_update = (step.op, step.kind) == ("update", FIREWALL)
    is_comparable = is_update and is_known(step.wanted.get("rules"))
    return is_comparable and fixed(step.recorded) == fixed(step.wanted)
