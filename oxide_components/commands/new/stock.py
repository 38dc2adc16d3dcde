"""Shows the stock and the price of a new stack's server types, and offers alternatives."""

import json
from collections.abc import Iterator, Sequence
from math import inf

from oxide_components.clients.hetzner.client import ERRORS
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.commands.terminal import wrapped
from oxide_components.common.facts.hetzner_limits import alternatives
from oxide_components.common.facts.naming import CONTROL_PLANE_POOL
from oxide_components.errors import OxideError, set_command, without_credentials
from oxide_components.settings.catalogue import Catalogue, Hetzner
from oxide_components.settings.checks.rules import with_defaults
from oxide_components.settings.cost import monthly_cost
from oxide_components.settings.groups import Group, groups
from oxide_components.settings.parsing.reader import Reader
from oxide_components.settings.schema.invalid_values import InvalidSettingError
from oxide_components.settings.schema.settings import Settings

from .questions import ask_for_token, choose

TOKEN = "hcloud:token"

_SHOWN = 6
"""Maximum number of server types to show in the table."""

_Choices = dict[str, list[tuple[str, str]]]
"""The (config path, value) pairs that each answer sets."""


def store_token(pulumi: PulumiCli, token: str) -> None:
    """Encrypt the token. It goes through stdin, because other users can read argument lists."""
    pulumi.write(token, "config", "set", "--secret", TOKEN)


def check_stock(pulumi: PulumiCli, *, may_ask: bool) -> None:
    """
    Offer other server types, and print the cost. Only an answer changes the stack.

    Errors are printed instead of raised, because a project does not depend on this check.
    """
    try:
        _check(pulumi, may_ask=may_ask)
    except (*ERRORS, OxideError, InvalidSettingError) as error:
        if may_ask and getattr(error, "code", None) == "unauthorized":
            print("Hetzner rejects the token.")
            if token := ask_for_token():
                store_token(pulumi, token)
                check_stock(pulumi, may_ask=True)
                return
        reason = without_credentials(str(error))
        print(wrapped(f"Hetzner's stock was not checked: {reason}. `pulumi up` checks it too."))


def _check(pulumi: PulumiCli, *, may_ask: bool) -> None:
    settings, catalogue = _look(pulumi)
    asked: set[str] = set()
    while pending := [one for one in _users(settings).items() if one[0] not in asked]:
        wanted, users = pending[0]
        asked.add(wanted)
        if changes := _offer(wanted, users, settings, catalogue, may_ask=may_ask):
            for path, value in changes:
                pulumi.read("config", "set", "--path", path, value)
                print(f"Set {path} to {value}.")
                asked.add(value)
            settings, catalogue = _look(pulumi)
    if cost := monthly_cost(settings, catalogue):
        print(f"The cluster will cost {cost.total} {cost.currency} a month, without VAT.")


def _look(pulumi: PulumiCli) -> tuple[Settings, Catalogue]:
    found = json.loads(pulumi.read("config", "--json", "--show-secrets"))
    config = {key: entry.get("value", "") for key, entry in found.items()}
    token, endpoint = (config.pop(f"hcloud:{key}", "") for key in ("token", "endpoint"))
    hetzner = Hetzner(token=token, endpoint=endpoint).with_environment()
    values = {key.partition(":")[2]: value for key, value in config.items()}
    stack = (pulumi.stack or "").rpartition("/")[2]
    settings = with_defaults(Reader().settings(values, (), stack))
    if not (hetzner.token and (catalogue := hetzner.look(settings))):
        raise OxideError("the stack has no token")
    if settings.location not in catalogue.locations:
        raise OxideError(f"Hetzner has no location {settings.location}")
    return settings, catalogue


def _users(settings: Settings) -> dict[str, list[Group]]:
    """Return the control planes and the default worker pool, by their server type."""
    found: dict[str, list[Group]] = {}
    for group in groups(settings):
        if group.names and not group.entry and group.pool.location == settings.location:
            found.setdefault(group.pool.server_type, []).append(group)
    return found


def _offer(
    wanted: str, users: Sequence[Group], settings: Settings, catalogue: Catalogue, *, may_ask: bool
) -> list[tuple[str, str]]:
    """Print the stock of a server type, and return the settings that the user chooses."""
    location, fallbacks = settings.location, settings.fallback_server_types
    types = _in_stock(users, catalogue)
    is_offered = catalogue.is_offered(wanted, location)
    stand_ins = [x for x in alternatives(wanted, types) if catalogue.can_stand_in(x, wanted)]
    choices: _Choices = {one: [(group.type_path, one) for group in users] for one in types}
    if is_offered:
        choices |= {one: [(f"fallbackServerTypes[{len(fallbacks)}]", one)] for one in stand_ins}
    usable = catalogue.orderable(wanted, users[0].pool.fallback_types, location)
    if any(catalogue.is_available(one, location) for one in usable):
        if not (may_ask and stand_ins) or fallbacks:
            return []
        print(f"\n{wanted} is in stock in {location}. New servers can fall back to another type:\n")
        print(*_table([wanted, *stand_ins[:3]], users, catalogue), sep="\n")
        question = f"Fallback type for when {wanted} is sold out"
        answer = choose(question, "none", [*stand_ins, "none"], "Enter a fallback type, or none.")
        return choices.get(answer, [])
    elsewhere = [x for x in catalogue.locations if catalogue.is_available(wanted, x)]
    choices |= {one: [("location", one)] for one in elsewhere}
    shown = [*stand_ins[: _SHOWN - 2], *(one for one in types if one not in stand_ins)][:_SHOWN]
    print(*_shortage(wanted, shown, elsewhere, users, catalogue), sep="\n")
    zone = catalogue.locations[location]
    default = next(
        iter([*stand_ins, *(x for x in elsewhere if catalogue.locations[x] == zone)]), ""
    )
    return _decide(wanted, default, choices, may_ask=may_ask)


def _decide(
    wanted: str, default: str, choices: _Choices, *, may_ask: bool
) -> list[tuple[str, str]]:
    if may_ask and choices:
        question = f"Server type or location, or {wanted} to keep it"
        answer = choose(question, default, [*choices, wanted], "That is not one of the choices.")
        return choices.get(answer, [])
    if default:
        commands = " and ".join(set_command(*change) for change in choices[default])
        print(f"To use {default}, run {commands} in the project.")
    return []


def _in_stock(users: Sequence[Group], catalogue: Catalogue) -> list[str]:
    """Return the available types that are large enough for these nodes, the cheapest first."""
    location = users[0].pool.location
    has_control_planes = any(one.pool.name == CONTROL_PLANE_POOL for one in users)
    return sorted(
        (
            one
            for one in catalogue.server_types
            if catalogue.is_available(one, location)
            and catalogue.is_large_enough(one, is_control_plane=has_control_planes)
        ),
        key=lambda one: catalogue.prices.get((one, location), inf),
    )


def _shortage(
    wanted: str,
    shown: Sequence[str],
    elsewhere: Sequence[str],
    users: Sequence[Group],
    catalogue: Catalogue,
) -> Iterator[str]:
    location = users[0].pool.location
    state = "is listed as sold out" if catalogue.is_offered(wanted, location) else "is not sold"
    but = f", but is in stock in {', '.join(elsewhere)}" if elsewhere else ""
    others = f"In stock in {location}:\n" if shown else f"No other type is in stock in {location}."
    yield f"\n{wanted} {state} in {location}{but}. {others}"
    if shown:
        yield from _table(shown, users, catalogue)


def _table(types: Sequence[str], users: Sequence[Group], catalogue: Catalogue) -> Iterator[str]:
    pool, count = users[0].pool, sum(len(one.names) for one in users)
    currency = catalogue.billing.currency if catalogue.billing else ""
    yield f"  type   cores  memory  {f'{currency} a month':>12}  {f'{count} of them':>10}"
    for one in types:
        price = catalogue.prices.get((one, pool.location), inf)
        size = f"{catalogue.cores[one]:>5}  {catalogue.memory[one]:>3g} GB"
        role = _role(one, pool.server_type, pool.location, catalogue)
        yield f"  {one:<5}  {size}  {price:>12.2f}  {count * price:>10.2f}  {role}".rstrip()
    yield ""


def _role(one: str, wanted: str, location: str, catalogue: Catalogue) -> str:
    if one == wanted:
        return ""
    if not catalogue.can_stand_in(one, wanted):
        return f"replaces {wanted}, with less memory"
    if not alternatives(wanted, [one]):
        return f"replaces {wanted}, with a different CPU architecture"
    if not catalogue.is_offered(wanted, location):
        return f"replaces {wanted}"
    return f"fallback while {wanted} is sold out"
