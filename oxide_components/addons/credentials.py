"""What controllers inside the cluster need to work with Hetzner's API."""

import hashlib
import os
from dataclasses import dataclass
from typing import Any

import pulumi

from .objects import fixed_secret, id_text, named


@dataclass(frozen=True)
class Credentials:
    """The Secret that controllers read."""

    secret_name: pulumi.Output[str]
    """Its name, known once it exists."""
    fingerprint: pulumi.Output[str]
    """Of the token."""

    @property
    def annotations(self) -> dict[str, pulumi.Output[str]]:
        """For pods that read the token when they start: a different token restarts them."""
        return {"oxide/credentials": self.fingerprint}

    def variable(self, key: str) -> dict[str, Any]:
        """What gives a container's variable the `token` or the `network`."""
        return {"valueFrom": {"secretKeyRef": {"name": self.secret_name, "key": key}}}


def hcloud_credentials(
    name: str, network_id: pulumi.Input[int], opts: pulumi.ResourceOptions
) -> Credentials:
    """Declare the Secret that Hetzner's charts expect, with the stack's own token."""
    token = pulumi.Config("hcloud").get_secret("token") or os.environ.get("HCLOUD_TOKEN")
    if not token:
        raise pulumi.RunError(
            "oxide:addons: the cluster's controllers need an API token, and there is none; set it with "
            "`pulumi config set --secret hcloud:token`, or HCLOUD_TOKEN"
        )
    hidden = pulumi.Output.secret(token)
    texts = {"token": hidden, "network": id_text(network_id)}
    secret = fixed_secret(name, named("hcloud"), texts, opts)
    return Credentials(
        secret.metadata.apply(lambda metadata: str(metadata.name)),
        # A hash of so long a random text can be shown.
        pulumi.Output.unsecret(hidden.apply(fingerprint)),
    )


def fingerprint(text: str) -> str:
    """A text that another one makes different, and that tells nothing of it."""
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def endpoint_variable() -> dict[str, str]:
    """The variable that gives controllers the address of Hetzner's API; none for the real one."""
    endpoint = pulumi.Config("hcloud").get("endpoint") or os.environ.get("HCLOUD_ENDPOINT")
    return {"HCLOUD_ENDPOINT": endpoint} if endpoint else {}
