"""Whether a server can still boot Talos after a change of its type.

An image has two boot loaders, for BIOS and for UEFI. At its first boot, Talos deletes the one that
it did not use. Hetzner's API does not tell a type's firmware; users report BIOS for cx, and UEFI
for ccx and newer types.
"""

from string import digits

from oxide_components.facts.hetzner_limits import server_type_architecture


def firmware_warning(old: str, new: str, generation_setting: str | None) -> str | None:
    """Warn of a change between x86 families. Control planes have no `generation_setting`."""
    is_x86 = {server_type_architecture(old), server_type_architecture(new)} == {"x86"}
    if not is_x86 or _family(old) == _family(new):
        return None
    avoid = f". To get new servers instead, also raise {generation_setting} by one"
    return (
        f"{old} -> {new} may switch the firmware between BIOS and UEFI, and Talos keeps only the "
        f"boot loader of its first boot. If the node does not boot, the rollout stops there: go back to "
        f"{old} and run `pulumi up`{avoid if generation_setting else ''}"
    )


def _family(server_type: str) -> tuple[str, str]:
    """The letters and the hardware generation: cpx32 is size 3 of the second generation."""
    return server_type.rstrip(digits), server_type[-1:]
