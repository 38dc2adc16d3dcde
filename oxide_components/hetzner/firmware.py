"""
Warns that a server may no longer boot Talos after a change of its type.

An image has boot loaders for BIOS and for UEFI, and Talos deletes the unused one at its first boot.
Hetzner's API does not report a type's firmware. Users report BIOS for cx, and UEFI for ccx and
newer types.
"""

from string import digits

from oxide_components.facts.hetzner_limits import server_type_architecture


def firmware_warning(old: str, new: str, generation_setting: str | None) -> str | None:
    """
    Return a warning if a server type changes between x86 families, otherwise None.

    `generation_setting` is the setting that replaces the pool's servers, or None for control
    planes.
    """
    is_x86 = {server_type_architecture(old), server_type_architecture(new)} == {"x86"}
    if not is_x86 or _family(old) == _family(new):
        return None
    avoid = f". To get new servers instead, also raise {generation_setting} by one"
    return (
        f"{old} -> {new} may switch the firmware between BIOS and UEFI, and Talos keeps only the "
        "boot loader of its first boot. If the node does not boot, the rollout stops there: go "
        f"back to {old} and run `pulumi up`{avoid if generation_setting else ''}"
    )


def _family(server_type: str) -> tuple[str, str]:
    """Return a server type's letters and hardware generation: `("cpx", "2")` for cpx32."""
    return server_type.rstrip(digits), server_type[-1:]
