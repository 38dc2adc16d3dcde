"""Clients, errors and resource kinds for the Hetzner API calls that bypass the hcloud provider."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, Literal

from hcloud import APIException, Client

from oxide_components.clients.account import Account
from oxide_components.clients.hetzner_client import ERRORS, hetzner_client
from oxide_components.engine.progress import is_interrupted
from oxide_components.errors import OxideError

REQUEST_TIMEOUT = 120.0
"""The default timeout in seconds for one request, including retries."""

CLEANUP_GRACE = 60.0
"""The seconds after Ctrl-C during which a run keeps trying to delete billed resources."""

LOOKUP_TIMEOUT = 10.0
"""The timeout in seconds for all requests of one lookup in a preview or a refresh."""

Kind = Literal[
    "server", "network", "load balancer", "primary IP", "firewall", "placement group", "volume"
]

HetznerObject = tuple[Kind, Any]
"""A Hetzner resource: its kind, and its object from the hcloud client."""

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
"""The kinds of Hetzner resources that have a name and labels, by Pulumi type."""


class HetznerError(OxideError):
    """A Hetzner API request failed or timed out."""


@contextmanager
def explained(subject: str) -> Iterator[None]:
    """Convert hcloud client errors in the block to a HetznerError that starts with `subject`."""
    try:
        yield
    except ERRORS as error:
        raise HetznerError(f"{subject}: Hetzner: {error}") from None


@contextmanager
def unless_gone() -> Iterator[None]:
    """Suppress Hetzner's `not_found` error in the block."""
    try:
        yield
    except APIException as error:
        if error.code != "not_found":
            raise


def noun(kind: Kind) -> str:
    """Return the `hcloud` subcommand for a resource kind, such as `load-balancer`."""
    return kind.lower().replace(" ", "-")


def listing(hetzner: Client, kind: Kind) -> Any:
    """Return the sub-client for a resource kind, such as `client.servers`."""
    return getattr(hetzner, f"{noun(kind)}s".replace("-", "_"))


def client(account: Account, timeout: float = REQUEST_TIMEOUT) -> Client:
    """Return a Hetzner client that stops retrying on Ctrl-C. Raise OxideError without a token."""
    return _client(account, timeout=timeout, given_up=is_interrupted)


def look(account: Account, timeout: float | None = None) -> Client:
    """Return a client for a preview or a refresh, with one short timeout for all requests."""
    return _client(account, timeout=timeout or LOOKUP_TIMEOUT, in_all=True, given_up=is_interrupted)


def cleaner(account: Account, timeout: float) -> Client:
    """Return a client for deleting billed resources, which retries for a while after Ctrl-C."""
    return _client(
        account, timeout=timeout, in_all=True, given_up=lambda: is_interrupted(CLEANUP_GRACE)
    )


def _client(account: Account, **options: Any) -> Client:
    if not account.token:
        raise OxideError(f"no Hetzner Cloud token: set it with {account.token_setting}")
    return hetzner_client(account.token, account.endpoint, **options)
