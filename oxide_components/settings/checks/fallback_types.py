"""Validates `fallbackServerTypes`: each listed type must be usable by at least one node."""

from collections.abc import Iterator, Sequence

from oxide_components.common.facts.hetzner_limits import server_type_architecture
from oxide_components.common.grouping import grouped
from oxide_components.errors import ATTENTION, WARNING, Problem, listed
from oxide_components.settings.catalogue import Catalogue
from oxide_components.settings.policy import need
from oxide_components.settings.pool_layout import Group, groups
from oxide_components.settings.schema.settings import Settings


def fallback_problems(settings: Settings, catalogue: Catalogue | None) -> Iterator[Problem]:
    """Yield a problem for each fallback type that no server can use."""
    users = grouped(groups(settings), lambda group: group.fallback_path)
    for path, sharing in users.items():
        for index, fallback in enumerate(sharing[0].pool.fallback_server_types or ()):
            setting = f"{path}[{index}]"
            types = [group.pool.server_type for group in sharing]
            if problem := architecture_problem(setting, fallback, types):
                yield problem
            elif catalogue:
                yield from _offer_problems(setting, fallback, sharing, catalogue)


def architecture_problem(setting: str, fallback: str, types: Sequence[str]) -> Problem | None:
    """
    Return a problem if none of the server types in `types` has the same CPU architecture as the
    type `fallback`. Otherwise return None.
    """
    own = server_type_architecture(fallback)
    if own in map(server_type_architecture, types):
        return None
    reason = f"is an {own} type and cannot replace {types[0]}"
    return Problem(
        setting, fallback, reason, f"use a type for {server_type_architecture(types[0])}"
    )


def _offer_problems(
    setting: str, fallback: str, sharing: Sequence[Group], catalogue: Catalogue
) -> Iterator[Problem]:
    users = [group for group in sharing if fallback in group.pool.fallback_types]
    if not users:
        # The fallback is the pool's own server type.
        return
    small = [
        group for group in users if not catalogue.can_stand_in(fallback, group.pool.server_type)
    ]
    names = sorted([*group.names for group in small])
    kept = [name for name in names if catalogue.types_in_use.get(name) == fallback]
    is_in_use = fallback in catalogue.types_in_use.values()
    blocks = () if is_in_use else (need("fallback", fallback),)
    locations = sorted({group.pool.location for group in users})
    if fallback not in catalogue.server_types:
        fix = "remove it, which changes the type of its nodes" if is_in_use else "remove it"
        reason = "does not exist at Hetzner"
        yield Problem(setting, fallback, reason, fix, level=ATTENTION, blocks=blocks)
    elif kept:
        wanted = next(group.pool.server_type for group in small if kept[0] in group.names)
        reason = (
            f"has less memory than {wanted}, but stays the server type of {listed(kept)} as long "
            "as it is in this list"
        )
        yield Problem(setting, fallback, reason, "remove it to change their type", level=WARNING)
    elif small == users and not is_in_use:
        least = min((group.pool.server_type for group in small), key=catalogue.memory.__getitem__)
        fix = f"use a type with at least {catalogue.memory[least]:g} GB"
        reason = f"has less memory than {least}"
        yield Problem(setting, fallback, reason, fix, level=WARNING, blocks=blocks)
    elif not any(catalogue.is_offered(fallback, location) for location in locations):
        reason = f"cannot be ordered in {', '.join(locations)}"
        yield Problem(setting, fallback, reason, "list another type as well", level=WARNING)
