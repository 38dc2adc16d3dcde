"""
Warns that a server may no longer boot Talos after a change of its type.

A Talos image has boot loaders for both BIOS and UEFI, but Talos deletes the unused one at its first
boot. The server then cannot boot as a type with the other firmware. Hetzner's API does not report
which firmware a type has. According to user reports, cx types have BIOS, and ccx and newer types
have UEFI.
"""

from string import digits

from oxide_components.common.facts.hetzner_limits import server_type_architecture


def firmware_warning(old: str, new: str, generation_setting: str | None) -> str | None:
    """
    Return a warning if `old` and `new` are x86 server types of different families, such as cx and
    ccx, which may have different firmware. Otherwise return None.

    `generation_setting` is the name of the setting that the user can increase to get new servers
    for the pool instead. The warning suggests it. Pass None for control planes, which have no such
    setting.
    """
    is_x86 = {server_type_architecture(old), server_type_architecture(new)} == {"x86"}
    if not is_x86 or _family(old) == _family(new):
        return None
    avoid = f". To avoid the risk with new servers, also raise {generation_setting} by one"
    return (
        f"{old} -> {new} may switch the firmware between BIOS and UEFI. A node would then not "
        "boot, because Talos keeps only the boot loader for its original firmware. If that "
        f"happens, the rollout stops at that node: set the type back to {old} and run `pulumi up`"
        f"{avoid if generation_setting else ''}"
    )


def _family(server_type: str) -> tuple[str, str]:
    """Return a server type's letters and hardware generation: `("cpx", "2")` for cpx32."""
    return server_type.rstrip(digits), server_type[-1:]
