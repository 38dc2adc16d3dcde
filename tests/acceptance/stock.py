"""Trial orders."""

from collections.abc import Mapping

from hcloud import Client

from oxide_components.clients.hetzner.client import ACTION_TIMEOUT
from oxide_components.provider.hetzner.ssh_key import public_key
from oxide_components.provider.hetzner.temporary_servers import delete_all, is_delivered, order

from .settings import NAME, OTHER_TYPES


def needed_types(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the types without which the test fails, and the variable that sets each."""
    needed = dict.fromkeys(OTHER_TYPES, "ACCEPTANCE_OTHER_TYPE")
    if not any(key.startswith("fallbackServerTypes") for key in settings):
        for key in ("controlPlaneServerType", "workerServerType"):
            needed[settings[key]] = "ACCEPTANCE_SETTINGS"
    return needed


def check_stock(cloud: Client, settings: Mapping[str, str]) -> None:
    """Order each type once, so that a refusal comes now and not after two billed hours."""
    location, name = settings["location"], f"trial-{NAME}"
    refused = []
    for server_type, variable in needed_types(settings).items():
        try:
            key = cloud.ssh_keys.create(name, public_key(name, None))
            created = order(cloud, name, server_type, location, {}, [key], public=False)
            if not (created and is_delivered(created, None)):
                refused.append(f"{server_type} (set another type in {variable})")
        finally:
            made = [*cloud.servers.get_all(name=name), *cloud.ssh_keys.get_all(name=name)]
            delete_all(made, ACTION_TIMEOUT)
    if refused:
        raise RuntimeError(f"in {location}, Hetzner refused {' and '.join(refused)}")
