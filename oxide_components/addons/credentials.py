"""What controllers inside the cluster need to work with Hetzner's API."""

import hashlib
from dataclasses import dataclass
from typing import Any

import pulumi

from oxide_components.clients.account import Account
from oxide_components.engine.component import unknown_if_skipped

from .objects import fixed_secret, id_text, named


@dataclass(frozen=True)
class Credentials:
    """The Secret that controllers read."""

    secret_name: pulumi.Output[str]
    """Its name, known once it exists."""
    fingerprint: pulumi.Output[str]
    """Of the token."""
    endpoint: str = ""
    """URL of the API. Empty for Hetzner's own."""

    @property
    def endpoint_variable(self) -> dict[str, str]:
        """The environment variable that gives controllers the endpoint, if there is one."""
        return {"HCLOUD_ENDPOINT": self.endpoint} if self.endpoint else {}

    @property
    def annotations(self) -> dict[str, pulumi.Output[str]]:
        """For pods that read the token when they start: a different token restarts them."""
        return {"oxide/credentials": self.fingerprint}

    def variable(self, key: str) -> dict[str, Any]:
        """What gives a container's variable the `token` or the `network`."""
        return {"valueFrom": {"secretKeyRef": {"name": self.secret_name, "key": key}}}


def hcloud_credentials(
    name: str, account: Account, network_id: pulumi.Input[int], opts: pulumi.ResourceOptions
) -> Credentials:
    """Declare the Secret that Hetzner's charts expect, with the token of the cluster's account."""
    account = account.with_environment()
    if not account.token:
        raise pulumi.RunError(
            "oxide:addons: the cluster's controllers need an API token, and there is none; "
            f"set it with {account.token_setting}"
        )
    hidden = pulumi.Output.secret(account.token)
    texts = {"token": hidden, "network": id_text(network_id)}
    secret = fixed_secret(name, named("hcloud"), texts, opts)
    unknown_if_skipped(secret, "metadata")
    return Credentials(
        secret.metadata.apply(lambda metadata: str(metadata.name)),
        # A hash of so long a random text can be shown.
        pulumi.Output.unsecret(hidden.apply(fingerprint)),
        account.endpoint,
    )


def fingerprint(text: str) -> str:
    """A text that another one makes different, and that tells nothing of it."""
    return hashlib.sha256(text.encode()).hexdigest()[:16]
