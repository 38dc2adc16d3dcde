"""The questions of `oxide new` that need no stack."""

import os
import subprocess
from collections.abc import Container, Iterable
from getpass import getpass
from pathlib import Path

import yaml

from oxide_components.commands.state.stack import PulumiCli, PulumiError
from oxide_components.common.facts.hetzner_limits import MAX_SERVERS_PER_NETWORK
from oxide_components.errors import OxideError
from oxide_components.settings.schema.settings import MAX_CONTROL_PLANES

from .first_settings import is_given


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
    is_set = "PULUMI_CONFIG_PASSPHRASE" in os.environ or os.getenv("PULUMI_CONFIG_PASSPHRASE_FILE")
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


def ask_for_token() -> str:
    without = "use HCLOUD_TOKEN" if os.getenv("HCLOUD_TOKEN") else "set it later"
    question = f"Hetzner API token with read and write access (hidden; Enter to {without}): "
    return getpass(question).strip()


def node_counts(template: Path, given: Iterable[str], *, may_ask: bool) -> dict[str, str]:
    """Return the counts that are not given: the user's answers, or the template's defaults."""
    questions = yaml.safe_load((template / "Pulumi.yaml").read_text())["template"]["config"]
    allowed = {
        "controlPlanes": (range(1, MAX_CONTROL_PLANES + 1, 2), "an odd number"),
        "workers": (range(MAX_SERVERS_PER_NETWORK), "a number"),
    }
    counts = {}
    for key, (numbers, kind) in allowed.items():
        if not is_given(key, given):
            text, default = questions[key]["description"], questions[key]["default"]
            hint = f"Enter {kind} from {numbers[0]} to {numbers[-1]}."
            counts[key] = choose(text, default, [*map(str, numbers)], hint) if may_ask else default
    return counts


def choose(question: str, default: str, choices: Container[str], hint: str) -> str:
    """Ask until the answer is a choice. A wrong answer is not repeated: it can be a token."""
    prompt = f"{question} ({default}): " if default else f"{question}: "
    while (answer := input(prompt).strip().lower() or default) not in choices:
        print(hint)
    return answer
