"""Asks which volumes to reserve for which PVC, where only the user can know that."""

from typing import Final

from oxide_components.cluster.storage.bindings import binding_obstacle, is_certain
from oxide_components.cluster.storage.comparison import Comparison
from oxide_components.cluster.storage.reconnect.decision import Binding
from oxide_components.cluster.storage.volumes import (
    UnboundVolume,
    saved_claim,
    unbound_volume,
    unbound_volumes,
)
from oxide_components.commands.question import answer_to
from oxide_components.commands.report_blocks import Line
from oxide_components.commands.terminal import print_report
from oxide_components.common.formats.paths import value_at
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
        if unbound is None and volume_id not in comparison.kubernetes.pvs:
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
    candidates = filter(_can_be_bound, unbound_volumes(comparison))
    for unbound in sorted(
        candidates, key=lambda entry: entry.id not in comparison.assumptions.wanted_volumes
    ):
        is_taken = any(binding.claim == unbound.claim for binding in bindings.values())
        if is_taken or not _is_wanted(unbound, may_ask=may_ask):
            continue
        if storage_class := unbound.storage_class or (_asked_class(unbound) if may_ask else None):
            bindings[unbound.id] = Binding(
                claim=str(unbound.claim),
                storage_class=storage_class,
                replaced_uid=value_at(unbound.live_claim, "metadata.uid")
                if unbound.other_pv
                else None,
            )
    return bindings


def _can_be_bound(unbound: UnboundVolume) -> bool:
    return not (saved_claim(unbound.pv) or unbound.awaits_claim or binding_obstacle(unbound))


def _is_wanted(unbound: UnboundVolume, *, may_ask: bool) -> bool:
    if is_certain(unbound) or unbound.id in unbound.comparison.assumptions.wanted_volumes:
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
