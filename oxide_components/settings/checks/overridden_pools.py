"""An override replaces the stack's whole list of pools, although it may be meant to add one."""

from collections.abc import Iterator

from oxide_components.errors import Problem, listed
from oxide_components.settings.catalogue import Catalogue
from oxide_components.settings.pool_layout import server_names
from oxide_components.settings.schema.invalid_values import until_invalid
from oxide_components.settings.schema.settings import Settings


@until_invalid()
def omitted_pool_problems(
    stored: Settings, catalogue: Catalogue, merged: Settings
) -> Iterator[Problem]:
    """Yield an error if the override lacks a pool of the stack that has servers."""
    omitted = {pool.name for pool in stored.worker_pools} - {pool.name for pool in merged.pools}
    prefixes = tuple(f"{merged.cluster_name}-{name}-" for name in omitted)
    unwanted = catalogue.servers - server_names(merged)
    if deleted := sorted(name for name in unwanted if name.startswith(prefixes)):
        reason = f"replaces the stack's pools, so {listed(deleted)} would be deleted"
        fix = "list these pools in the override too. To delete one, give it a count of 0 there"
        yield Problem("workerPools", "the list", reason, fix)
