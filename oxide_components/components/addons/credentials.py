"""The Secret that gives controllers in the cluster access to the Hetzner API."""

import hashlib
from dataclasses import dataclass, replace
from typing import Any

import pulumi

from oxide_components.clients.hetzner.account import Account
from oxide_components.common.mocked import TOKEN, is_offline
from oxide_components.engine.component import unknown_if_skipped

from .objects import fixed_secret, id_text, named


@dataclass(frozen=True)
class Credentials:
    """A reference to the Secret with the Hetzner token and the network ID."""

    secret_name: pulumi.Output[str]
    """
    The Secret's name. This output resolves only once the Secret exists, so resources that use it
    wait for the Secret.
    """
    fingerprint: pulumi.Output[str]
    """A short hash of the Hetzner API token, for detecting that the token has changed."""
    endpoint: str = ""
    """URL of the Hetzner API. Empty for the default endpoint."""

    @property
    def endpoint_variable(self) -> dict[str, str]:
        """
        A dict with the environment variable HCLOUD_ENDPOINT for a controller's container. Empty if
        the default Hetzner API endpoint is used.
        """
        return {"HCLOUD_ENDPOINT": self.endpoint} if self.endpoint else {}

    @property
    def annotations(self) -> dict[str, pulumi.Output[str]]:
        """Pod annotations that trigger a restart when the token changes."""
        return {"oxide/credentials": self.fingerprint}

    def variable(self, key: str) -> dict[str, Any]:
        """
        Return the `valueFrom` field of a container environment variable that reads from the Secret.
        `key` is `token` or `network`.
        """
        return {"valueFrom": {"secretKeyRef": {"name": self.secret_name, "key": key}}}


def hcloud_credentials(
    name: str, account: Account, network_id: pulumi.Input[int], opts: pulumi.ResourceOptions
) -> Credentials:
    """
    Declare the Secret that Hetzner's Helm charts expect. It holds the Hetzner API token and the
    network ID.
    """
    if is_offline():
        account = replace(account, token=account.token or TOKEN)
    else:
        account = account.with_environment()
    if not account.token:
        raise pulumi.RunError(account.missing_token)
    hidden = pulumi.Output.secret(account.token)
    texts = {"token": hidden, "network": id_text(network_id)}
    secret = fixed_secret(name, named("hcloud"), texts, opts)
    unknown_if_skipped(secret, "metadata")
    return Credentials(
        secret.metadata.apply(lambda metadata: str(metadata.name)),
        # The hash of a long random token is safe to show.
        pulumi.Output.unsecret(hidden.apply(fingerprint)),
        account.endpoint,
    )


def fingerprint(text: str) -> str:
    """Return a short hash, to detect changes of a secret without revealing it."""
    return hashlib.sha256(text.encode()).hexdigest()[:16]
