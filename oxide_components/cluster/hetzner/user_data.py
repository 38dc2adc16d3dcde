"""Fits a machine config into Hetzner's size limit. `components/servers/server` passes it on."""

from oxide_components.common.facts.hetzner_limits import USER_DATA_LIMIT, packed
from oxide_components.errors import OxideError


def user_data(machine_configuration: str) -> str:
    """
    Return a machine config as Hetzner user data, compressed if it exceeds Hetzner's size limit.

    Raise OxideError if even the compressed config exceeds the limit.
    """
    if len(machine_configuration.encode()) <= USER_DATA_LIMIT:
        return machine_configuration
    text = packed(machine_configuration)
    if len(text) <= USER_DATA_LIMIT:
        return text
    raise OxideError(
        f"a machine config is {len(text)} bytes compressed, but Hetzner's limit is "
        f"{USER_DATA_LIMIT}; shorten talos.patches or a pool's configPatches"
    )
