"""Hetzner's API for what the provider would do without regard for the cluster: its clients, its errors and its kinds of objects."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, Literal

from hcloud import APIException, Client

from oxide_components.clients.account import Account
from oxide_components.clients.hetzner_client import ERRORS, hetzner_client
from oxide_components.engine.progress import is_interrupted
from oxide_components.errors import OxideError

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


def client(account: Account, patience: float = PATIENCE) -> Client:
    """Return a client for a resource's provider. Raise OxideError if the account has no token."""
    return _client(account, patience=patience, given_up=is_interrupted)


def look(account: Account, patience: float | None = None) -> Client:
    """Return a client for a preview or a refresh, with one short timeout for all requests."""
    return _client(account, patience=patience or LOOK, in_all=True, given_up=is_interrupted)


def cleaner(account: Account, patience: float) -> Client:
    """Return a client that deletes billed objects: it retries for `CLEANING` s after Ctrl-C."""
    return _client(
        account, patience=patience, in_all=True, given_up=lambda: is_interrupted(CLEANING)
    )


def _client(account: Account, **options: Any) -> Client:
    if not account.token:
        raise OxideError(f"no Hetzner Cloud token: set it with {account.token_setting}")
    return hetzner_client(account.token, account.endpoint, **options)
