"""Asks for a replacement of a server type that the location does not have, and for a fallback."""

from collections.abc import Iterator, Sequence, Set
from math import inf
from string import digits
from typing import Final

from oxide_components.common.facts.hetzner_limits import alternatives
from oxide_components.settings.catalogue import Catalogue
from oxide_components.settings.pool_layout import Group, groups
from oxide_components.settings.schema.settings import Settings

from .draft import Draft
from .questions import TYPE_KEYS, choose
from .validation import examine, validate

_SHOWN: Final = 6
"""Maximum number of server types to show in a table."""

type Unavailable = Set[tuple[str, str]]


def with_offered_types(draft: Draft, catalogue: Catalogue, unavailable: Unavailable) -> Draft:
    """Ask for another type if Hetzner does not sell the default in the location."""
    keys = [key for key in TYPE_KEYS if not draft.has(key)]
    validate(draft, catalogue, unanswered=keys)
    users = [group for group in _groups(examine(draft).settings) if group.type_path in keys]
    if not users:
        return draft
    pool = users[0].pool
    types = _offered(pool.location, catalogue)
    if pool.server_type in types or not types:
        return draft
    default = [*_stand_ins(users[0], catalogue), *types][0]
    print(f"\nHetzner does not offer {pool.server_type} in {pool.location}. It offers:\n")
    print(
        *_table([*dict.fromkeys([*types[:_SHOWN], default])], users, catalogue, unavailable),
        sep="\n",
    )
    return draft.with_values(dict.fromkeys(keys, choose("Server type", default, types)))


def with_fallback(draft: Draft, catalogue: Catalogue, unavailable: Unavailable) -> Draft:
    """Show the price of the cheapest fallback of each family, and ask for one."""
    all_groups = _groups(validate(draft, catalogue).settings)
    for wanted in dict.fromkeys(group.pool.server_type for group in all_groups):
        users = [group for group in all_groups if group.pool.server_type == wanted]
        stand_ins = _stand_ins(users[0], catalogue)
        if draft.has("fallbackServerTypes") or not stand_ins:
            continue
        cheapest: dict[str, str] = {}
        for name in stand_ins:
            cheapest.setdefault(name.rstrip(digits), name)
        location = users[0].pool.location
        in_stock = [name for name in stand_ins if (name, location) not in unavailable]
        proposal = in_stock[:1] if (wanted, location) in unavailable else []
        shown = dict.fromkeys([wanted, *cheapest.values(), *proposal])
        print(f"\nIf Hetzner refuses an order of {wanted}, that server can get another type:\n")
        print(*_table(list(shown), users, catalogue, unavailable), sep="\n")
        answer = choose(f"Fallback type for {wanted}", [*proposal, "none"][0], [*stand_ins, "none"])
        if answer != "none":
            draft = draft.with_values({"fallbackServerTypes[0]": answer})
    return draft


def _groups(settings: Settings) -> list[Group]:
    """Return the control planes and the default worker pool."""
    return [group for group in groups(settings) if group.names and not group.entry]


def _offered(location: str, catalogue: Catalogue) -> list[str]:
    """Return the types that are large enough for any node, the cheapest first."""
    types = [
        name
        for name in catalogue.server_types
        if catalogue.is_offered(name, location)
        and catalogue.is_large_enough(name, is_control_plane=True)
    ]
    return sorted(types, key=lambda name: catalogue.prices.get((name, location), inf))


def _stand_ins(group: Group, catalogue: Catalogue) -> list[str]:
    wanted = group.pool.server_type
    types = alternatives(wanted, _offered(group.pool.location, catalogue))
    return [name for name in types if catalogue.can_stand_in(name, wanted)]


def _table(
    types: Sequence[str], users: Sequence[Group], catalogue: Catalogue, unavailable: Unavailable
) -> Iterator[str]:
    count = sum(len(group.names) for group in users)
    currency = catalogue.billing.currency if catalogue.billing else ""
    yield f"  type   cores  memory  {f'{currency} a month':>12}  {f'{count} of them':>10}  listed as"
    for name in types:
        offer = name, users[0].pool.location
        price = catalogue.prices.get(offer, inf)
        stock = "unavailable" if offer in unavailable else "available"
        size = f"{catalogue.cores[name]:>5}  {catalogue.memory[name]:>3g} GB"
        yield f"  {name:<5}  {size}  {price:>12.2f}  {count * price:>10.2f}  {stock}"
    yield ""
