"""Asks which volumes to reserve for which PVC, where only the user can know that."""

from typing import Final

from oxide_components.cluster.storage.bindings import (
    UnboundVolume,
    saved_claim,
    unbound_volume,
    unbound_volumes,
)
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.cluster.storage.reconnect.decision import Binding
from oxide_components.commands.question import answer_to
from oxide_components.commands.report_blocks import Line
from oxide_components.commands.terminal import print_report
from oxide_components.errors import OxideError

_HINT: Final = "A volume from after the restore lacks the earlier data. No volume is deleted."


def check_chosen(comparison: Comparison) -> None:
    """Reject a volume argument that the command could not carry out."""
    claims: dict[str, str] = {}
    for volume_id in comparison.assumptions.wanted_volumes:
        volume = comparison.hetzner.volumes.get(volume_id)
        if volume is None:
            raise OxideError(f"the project has no volume {volume_id}; see `hcloud volume list`")
        unbound = unbound_volume(comparison, volume)
        if unbound is None and not comparison.kubernetes.pvs_of(volume):
            raise OxideError(
                f"volume {volume_id} belongs to another cluster or server, or was not created for a "
                f"PVC; see `hcloud volume describe {volume_id}`. Nothing was changed"
            )
        if unbound and unbound.claim and claims.setdefault(unbound.claim, volume_id) != volume_id:
            raise OxideError(
                f"volumes {claims[unbound.claim]} and {volume_id} are both for PVC {unbound.claim}; "
                "name only one. Nothing was changed"
            )


def agreed_bindings(comparison: Comparison, *, may_ask: bool) -> dict[str, Binding]:
    """Return the bindings by volume ID, at most one for each PVC."""
    bindings: dict[str, Binding] = {}
    taken: set[str] = set()
    candidates = filter(_can_be_bound, unbound_volumes(comparison))
    for unbound in sorted(candidates, key=lambda entry: not entry.is_named):
        claim = str(unbound.claim)
        if claim in taken or not _is_wanted(unbound, may_ask=may_ask):
            continue
        if storage_class := unbound.storage_class or (_asked_class(unbound) if may_ask else None):
            taken.add(claim)
            bindings[unbound.id] = Binding(
                claim=claim, storage_class=storage_class, replaced_uid=unbound.replaced_uid
            )
    return bindings


def _can_be_bound(unbound: UnboundVolume) -> bool:
    return not (saved_claim(unbound.pv) or unbound.awaits_claim or unbound.obstacle)


def _is_wanted(unbound: UnboundVolume, *, may_ask: bool) -> bool:
    if unbound.is_certain or unbound.is_named:
        return True
    if not may_ask:
        return False
    candidates = [unbound, *unbound.rivals()]
    lines = [Line(f"Volume {entry.id} {entry.description}.") for entry in candidates]
    print_report([*lines, Line(_HINT)])
    question = f"To give the PVC volume {unbound.id}, type that ID. Enter skips it: "
    return answer_to(question) == unbound.id


def _asked_class(unbound: UnboundVolume) -> str | None:
    classes = unbound.comparison.kubernetes.storage_classes
    text = f"Volume {unbound.id} of PVC {unbound.claim} has one of the StorageClasses"
    print_report([Line(f"{text} {', '.join(classes)}.")])
    while answer := answer_to("Type the one that it was created with. Enter skips it: "):
        if answer in classes:
            return answer
    return None
