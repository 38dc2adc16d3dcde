"""Completes and validates the config of a new stack. Writes nothing."""

import os
from contextlib import suppress
from typing import Final

from oxide_components.clients.pulumi_errors import PASSPHRASE, passphrase_command
from oxide_components.commands.terminal import wrapped
from oxide_components.errors import OxideError
from oxide_components.settings.catalogue import Catalogue
from oxide_components.settings.cost import monthly_cost
from oxide_components.settings.parsing.unknown_keys import TOKEN
from oxide_components.settings.schema.invalid_values import InvalidSettingError

from . import questions
from .account import Lookup, ask_for_valid_token, check_token
from .draft import Draft
from .server_types import with_fallback, with_offered_types
from .validation import validate

SET_TOKEN: Final = f"pulumi config set --secret {TOKEN}"


def complete(
    draft: Draft, token: str, secrets_provider: str, *, may_ask: bool
) -> tuple[Draft, list[str]]:
    """Return the valid config, and the commands that the user has to run before `pulumi up`."""
    lookup = check_token(draft, token)
    validate(draft, lookup.catalogue, questions.unanswered(draft) if may_ask else ())
    steps = _prepare_secrets(secrets_provider, may_ask=may_ask)
    if may_ask:
        # The token comes before any question that would show a pasted one.
        if not token:
            lookup = ask_for_valid_token(draft, lookup)
            validate(draft, lookup.catalogue, questions.unanswered(draft))
        draft = _with_answers(draft, lookup)
    report(draft, lookup.catalogue)
    if lookup.failure:
        reason = f"The server types were not checked: {lookup.failure}"
        print(wrapped(f"{reason}. `pulumi up` checks them."))
    if lookup.token:
        draft = draft.with_values({TOKEN: lookup.token})
    return draft, steps if lookup.has_token else [*steps, SET_TOKEN]


def report(draft: Draft, catalogue: Catalogue | None) -> None:
    """Raise the errors of the config, or print its warnings and its cost."""
    verdict = validate(draft, catalogue)
    for warning in verdict.warnings:
        print(f"warning: {warning.text(draft.project)}")
    # An existing stack file can have encrypted values.
    with suppress(InvalidSettingError):
        if catalogue and (cost := monthly_cost(verdict.settings, catalogue)):
            print(f"The cluster will cost {cost.total} {cost.currency} a month, without VAT.")


def _with_answers(draft: Draft, lookup: Lookup) -> Draft:
    catalogue = lookup.catalogue
    draft = questions.with_location_and_counts(draft, catalogue)
    if catalogue:
        with suppress(InvalidSettingError):
            draft = with_offered_types(draft, catalogue, lookup.unavailable)
            draft = with_fallback(draft, catalogue, lookup.unavailable)
    return draft


def _prepare_secrets(secrets_provider: str, *, may_ask: bool) -> list[str]:
    """Make sure that Pulumi can encrypt, and return the commands that the user's shell needs."""
    url = questions.backend(may_ask=may_ask)
    if not questions.lacks_passphrase(url, secrets_provider):
        return []
    if not may_ask:
        raise OxideError(f"the stack's secrets need a passphrase; set {PASSPHRASE}")
    os.environ[PASSPHRASE] = questions.ask_for_passphrase()
    return [passphrase_command()]
