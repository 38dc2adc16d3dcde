"""Hetzner's API for what the provider would do without regard for the cluster: its clients, its errors and its kinds of objects."""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, Literal

from hcloud import APIException, Client

from oxide_components.engine.progress import is_interrupted
from oxide_components.errors import OxideError
from oxide_components.settings.hetzner_client import ERRORS, hetzner_client

PATIENCE = 120.0
"""Seconds that a request may take with its repetitions, where the caller does not say."""

CLEANING = 60.0
"""Seconds after Ctrl-C in which a run still removes what costs money."""

LOOK = 10.0
"""Seconds for a whole look in a preview or a refresh."""

Kind = Literal[
    "server", "network", "load balancer", "primary IP", "firewall", "placement group", "volume"
]

Thing = tuple[Kind, Any]
"""An object as Hetzner's client shows it."""

NETWORK: Final = "hcloud:index/network:Network"
FIREWALL: Final = "hcloud:index/firewall:Firewall"
PLACEMENT_GROUP: Final = "hcloud:index/placementGroup:PlacementGroup"
PRIMARY_IP: Final = "hcloud:index/primaryIp:PrimaryIp"
SERVER: Final = "hcloud:index/server:Server"
LOAD_BALANCER: Final = "hcloud:index/loadBalancer:LoadBalancer"

KINDS: Final[Mapping[str, Kind]] = {
    NETWORK: "network",
    FIREWALL: "firewall",
    PLACEMENT_GROUP: "placement group",
    PRIMARY_IP: "primary IP",
    SERVER: "server",
    LOAD_BALANCER: "load balancer",
}
"""What a program declares with a name and labels, by Pulumi type."""

_account: dict[str, str] = {}
"""Token and endpoint of the stack."""


class HetznerError(OxideError):
    """Hetzner refuses, or does not answer."""


@contextmanager
def explained(subject: str) -> Iterator[None]:
    """Let errors of the client say what they are about, as a HetznerError."""
    try:
        yield
    except ERRORS as error:
        raise HetznerError(f"{subject}: Hetzner: {error}") from None


@contextmanager
def unless_gone() -> Iterator[None]:
    """End the block without an error if its object does not exist."""
    try:
        yield
    except APIException as error:
        if error.code != "not_found":
            raise


def noun(kind: Kind) -> str:
    """What the command `hcloud` calls a kind."""
    return kind.lower().replace(" ", "-")


def listing(hetzner: Client, kind: Kind) -> Any:
    """The part of the client for a kind."""
    return getattr(hetzner, f"{noun(kind)}s".replace("-", "_"))


def use_account(token: str, endpoint: str) -> None:
    """Let `client` talk with this token to this endpoint; empty texts mean that the stack sets none."""
    _account.update(token=token, endpoint=endpoint)


def client(patience: float = PATIENCE) -> Client:
    """Client with the stack's own token and endpoint, to be used inside a resource's provider. OxideError if there is no token."""
    return _client(patience=patience, given_up=is_interrupted)


def look() -> Client:
    """The same for a look in a preview or a refresh: it has some seconds for all of its requests together."""
    return _client(patience=LOOK, in_all=True, given_up=is_interrupted)


def cleaner(patience: float) -> Client:
    """The same for what has to be removed because it costs money: Ctrl-C ends no repetition for `CLEANING` seconds."""
    return _client(patience=patience, in_all=True, given_up=lambda: is_interrupted(CLEANING))


def token() -> str:
    """The stack's token. OxideError if there is none."""
    # The environment counts only where the stack says nothing: another project's token would see nothing of ours.
    found = _account.get("token") or os.environ.get("HCLOUD_TOKEN")
    if not found:
        raise OxideError(
            "no Hetzner Cloud token: set it with `pulumi config set --secret hcloud:token`, or HCLOUD_TOKEN"
        )
    return found


def _client(**options: Any) -> Client:
    endpoint = _account.get("endpoint") or os.environ.get("HCLOUD_ENDPOINT")
    return hetzner_client(token(), endpoint, **options)
