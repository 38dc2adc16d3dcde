"""
Offers other server types if those configured for a new stack are unavailable at Hetzner. This is
the last step of `bin/new`, the script that creates a project.
"""

import json
import os
import sys
from collections.abc import Container, Iterator, Sequence
from getpass import getpass
from math import inf

from oxide_components.errors import OxideError, set_command
from oxide_components.facts.hetzner_limits import alternatives
from oxide_components.facts.naming import CONTROL_PLANE_POOL
from oxide_components.hetzner_client.client import ERRORS
from oxide_components.settings.catalogue import Catalogue, Hetzner
from oxide_components.settings.checks.rules import with_defaults
from oxide_components.settings.groups import Group, groups
from oxide_components.settings.parsing.reader import Reader
from oxide_components.settings.schema.invalid_values import InvalidSettingError
from oxide_components.settings.schema.settings import Settings

from .stack import PulumiCli, PulumiError

_SHOWN = 6
"""Maximum number of server types to show in the table."""


def offer_types(pulumi: PulumiCli, *, may_ask: bool) -> None:
    """
    Check that the stack's server types are available, and offer alternatives if not.

    If `may_ask` is true, prompt the user for an alternative and save the choice in the stack's
    config. Otherwise only print the alternatives.
    """
    settings, catalogue = _look(pulumi, may_ask=may_ask)
    if catalogue is None or settings.location not in catalogue.locations:
        return
    for server_type, users in _unavailable(settings, catalogue).items():
        next_entry = f"fallbackServerTypes[{len(settings.fallback_server_types)}]"
        choices = _offer(server_type, users, catalogue, next_entry)
        if choices and not may_ask:
            first, changes = next(iter(choices.items()))
            commands = " and ".join(set_command(*change) for change in changes)
            print(f"To use {first}, for example, run {commands}.")
        elif choices and (answer := _ask(server_type, choices)):
            for path, value in choices[answer]:
                pulumi.read("config", "set", "--path", path, value)
                print(f"Set {path} to {value}.")
            if len(_unavailable(settings, catalogue)) > 1:
                # Check again: the new setting may also fix the other unavailable type.
                offer_types(pulumi, may_ask=True)
            return


def _look(pulumi: PulumiCli, *, may_ask: bool) -> tuple[Settings, Catalogue | None]:
    config = _config(pulumi, may_ask=may_ask)
    token, endpoint = (config.pop(f"hcloud:{key}", "") for key in ("token", "endpoint"))
    hetzner = Hetzner(token=token, endpoint=endpoint).with_environment()
    if not hetzner.token:
        raise OxideError("the stack has no token")
    values = {key.partition(":")[2]: value for key, value in config.items()}
    stack = pulumi.stack_name().rpartition("/")[2]
    settings = with_defaults(Reader().settings(values, (), stack))
    return settings, hetzner.look(settings)


def _config(pulumi: PulumiCli, *, may_ask: bool) -> dict[str, str]:
    try:
        found = json.loads(pulumi.read("config", "--json", "--show-secrets"))
    except PulumiError as error:
        if not (may_ask and "passphrase must be set" in str(error)):
            raise
        os.environ["PULUMI_CONFIG_PASSPHRASE"] = getpass("Passphrase, to check Hetzner's stock: ")
        return _config(pulumi, may_ask=False)
    return {key: entry.get("value", "") for key, entry in found.items()}


def _unavailable(settings: Settings, catalogue: Catalogue) -> dict[str, list[Group]]:
    """
    Return the groups of nodes for which neither the configured server type nor a fallback type is
    available. The result is keyed by the configured server type.

    Only the control planes and the default worker pool are checked.
    """
    found: dict[str, list[Group]] = {}
    for group in groups(settings):
        pool = group.pool
        usable = catalogue.orderable(pool.server_type, pool.fallback_types, pool.location)
        if group.entry or not group.names or pool.location != settings.location:
            continue
        if not any(catalogue.is_available(x, pool.location) for x in usable):
            found.setdefault(pool.server_type, []).append(group)
    return found


def _offer(
    wanted: str, users: Sequence[Group], catalogue: Catalogue, fallback_path: str
) -> dict[str, list[tuple[str, str]]]:
    """
    Print the available alternatives to the server type `wanted`.

    Return a mapping from each answer that the user can give (a server type or a location) to the
    settings that it changes, as (config path, value) pairs.
    """
    location = users[0].pool.location
    has_control_planes = any(one.pool.name == CONTROL_PLANE_POOL for one in users)
    types = sorted(
        (
            one
            for one in catalogue.server_types
            if catalogue.is_available(one, location)
            and catalogue.is_large_enough(one, is_control_plane=has_control_planes)
        ),
        key=lambda one: catalogue.prices.get((one, location), inf),
    )
    is_offered = catalogue.is_offered(wanted, location)
    stand_ins = [x for x in alternatives(wanted, types) if catalogue.can_stand_in(x, wanted)]
    # Put the cheapest type with the same architecture and enough memory first, because a
    # non-interactive run prints an example command for the first choice.
    shown = list(dict.fromkeys([*stand_ins[:1], *types]))[:_SHOWN]
    state = "is listed as sold out" if is_offered else "is not sold"
    print(f"\n{wanted} {state} in {location}. ", end="")
    print("You can order these there:\n" if shown else "No other type can be ordered there.")
    count = sum(len(one.names) for one in users)
    for row in _table(sorted(shown, key=types.index), count, location, catalogue):
        print(row)
    choices = {
        one: [(fallback_path, one)]
        if is_offered and one in stand_ins
        else [(group.type_path, one) for group in users]
        for one in dict.fromkeys([*shown, *types])
    }
    if elsewhere := [x for x in catalogue.locations if catalogue.is_available(wanted, x)]:
        print(f"{wanted} is available in {', '.join(elsewhere)}.")
    return choices | {one: [("location", one)] for one in elsewhere}


def _table(types: Sequence[str], count: int, location: str, catalogue: Catalogue) -> Iterator[str]:
    if not types:
        return
    currency = catalogue.billing.currency if catalogue.billing else ""
    yield f"  type   cores  memory  {f'{currency} a month':>12}  {f'{count} of them':>10}"
    for one in types:
        price = catalogue.prices.get((one, location), inf)
        size = f"{catalogue.cores[one]:>5}  {catalogue.memory[one]:>3g} GB"
        yield f"  {one:<5}  {size}  {price:>12.2f}  {count * price:>10.2f}"
    yield "\nThe prices are without VAT and IP addresses."


def _ask(wanted: str, choices: Container[str]) -> str:
    question = f"Enter one of these, or nothing to keep {wanted}: "
    while (answer := input(question).strip().lower()) and answer not in choices:
        print("That is not one of the choices.")
    return answer


def main(arguments: Sequence[str]) -> None:
    """
    Check that the stack's server types are available. Errors are printed instead of raised, because
    `bin/new` does not depend on this check.
    """
    try:
        offer_types(PulumiCli(None), may_ask="--ask" in arguments)
    except (*ERRORS, OxideError, InvalidSettingError) as error:
        print(f"Hetzner's stock was not checked: {error}. `pulumi up` checks it too.")
    except (KeyboardInterrupt, EOFError):
        sys.exit(130)


if __name__ == "__main__":
    main(sys.argv[1:])
