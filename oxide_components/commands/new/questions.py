"""The questions of `oxide new`."""

import os
import subprocess
from collections.abc import Sequence
from getpass import getpass
from typing import Final

from oxide_components.clients.pulumi_errors import PASSPHRASE, PulumiError
from oxide_components.commands.state.stack import PulumiCli
from oxide_components.common.facts.hetzner_limits import ZONES
from oxide_components.errors import OxideError
from oxide_components.settings.catalogue import Catalogue
from oxide_components.settings.schema.settings import SETTINGS_BY_KEY

from .dependency import project_template
from .draft import Draft
from .validation import examine

TYPE_KEYS: Final = ("controlPlaneServerType", "workerServerType")
_COUNT_KEYS: Final = ("controlPlanes", "workers")


def backend(*, may_ask: bool) -> str:
    """Return the URL of the state backend, after a login if there is none."""
    try:
        return PulumiCli(None).backend()
    except PulumiError as error:
        fix = "run `pulumi login`, or `pulumi login --local` to keep the state on this computer"
        if not may_ask or subprocess.run(["pulumi", "login"], check=False).returncode:
            raise OxideError(f"{error}; {fix}") from None
    return PulumiCli(None).backend()


def lacks_passphrase(url: str, secrets_provider: str) -> bool:
    """Return whether Pulumi would ask for a passphrase for a new stack."""
    is_service = url.startswith(("https://", "http://"))
    uses_one = secrets_provider == "passphrase" or (
        secrets_provider == "default" and not is_service
    )
    is_set = PASSPHRASE in os.environ or os.getenv(f"{PASSPHRASE}_FILE")
    return uses_one and not is_set


def ask_for_passphrase() -> str:
    while True:
        first = getpass(
            "New passphrase, which encrypts the token and the cluster's keys (hidden): "
        )
        if not first:
            print("An empty passphrase protects nothing.")
        elif first == getpass("The same passphrase again: "):
            return first
        else:
            print("The passphrases differ.")


def ask_for_token(*, has_default: bool) -> str:
    without = "use HCLOUD_TOKEN" if has_default else "set it later"
    question = f"Hetzner API token with read and write access (hidden; Enter to {without}): "
    return getpass(question).strip()


def unanswered(draft: Draft) -> list[str]:
    return [key for key in ("location", *_COUNT_KEYS, *TYPE_KEYS) if not draft.has(key)]


def with_location_and_counts(draft: Draft, catalogue: Catalogue | None) -> Draft:
    locations = ", ".join(catalogue.locations if catalogue else ZONES)
    of_template = project_template()["template"]["config"]
    texts = {
        "location": f"Location, which cannot change later: {locations}",
        **{key: of_template[key]["description"] for key in _COUNT_KEYS},
    }
    for key, question in texts.items():
        if not draft.has(key):
            draft = _with_answer(draft, key, question, catalogue)
    return draft


def _with_answer(draft: Draft, key: str, question: str, catalogue: Catalogue | None) -> Draft:
    """Ask until the answer causes no error. A wrong answer is not repeated: it can be a secret."""
    setting = SETTINGS_BY_KEY[key]
    open_types = [name for name in TYPE_KEYS if not draft.has(name)]
    # An error that the default has too may have another cause, which no answer would fix.
    unrelated = {error.setting for error in examine(draft, catalogue, open_types).errors} - {key}
    while True:
        answer = input(f"{question} ({setting.default}): ").strip() or str(setting.default)
        verdict = examine(draft.with_values({key: answer}), catalogue, open_types)
        errors = [error for error in verdict.errors if error.setting not in unrelated]
        if not errors:
            return draft.with_values({key: str(getattr(verdict.settings, setting.name))})
        if errors[0].setting == key:
            print(f"That {errors[0].reason}; {errors[0].fix}.")
        else:
            print(errors[0].text(draft.project))


def choose(question: str, default: str, choices: Sequence[str]) -> str:
    while (answer := input(f"{question} ({default}): ").strip().lower() or default) not in choices:
        print(f"Enter one of: {', '.join(choices)}.")
    return answer
