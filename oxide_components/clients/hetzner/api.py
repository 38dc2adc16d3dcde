"""Clients, errors and resource kinds for the Hetzner API calls that bypass the hcloud provider."""

from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import Any, Final, Literal

from hcloud import APIException, Client

from oxide_components.common.process.progress import is_interrupted
from oxide_components.errors import OxideError

from .account import Account
from .client import ERRORS, access_fix, hetzner_client

REQUEST_TIMEOUT = 120.0
"""The default timeout in seconds for one request, including retries."""

CLEANUP_GRACE = 60.0
"""
For how many seconds after Ctrl-C a run keeps trying to delete temporary resources that cost money,
such as the server that builds a Talos image.
"""

LOOKUP_TIMEOUT = 10.0
"""
The short timeout in seconds for read-only queries in a preview or a refresh. With a client from
`lookup_client`, it limits all requests together.
"""

Kind = Literal[
    "server", "network", "load balancer", "primary IP", "firewall", "placement group", "volume"
]

type HetznerObject = tuple[Kind, Any]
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
"""Maps the Pulumi type token of each Hetzner resource that has a name and labels to its `Kind`."""


class HetznerError(OxideError):
    """A Hetzner API request failed or timed out."""


class AccessError(HetznerError):
    """The token or the certificate was rejected. The message ends with the fix."""


def with_retry_advice(error: OxideError) -> str:
    """Return the message for a request that failed before anything was changed."""
    if isinstance(error, AccessError):
        return f"{error}. Nothing was touched"
    return f"{error}. Nothing was touched; run Pulumi again"


@contextmanager
def explained(subject: str) -> Iterator[None]:
    """
    Convert hcloud client errors in the `with` block to a HetznerError whose message starts with
    `subject`.
    """
    try:
        yield
    except ERRORS as error:
        if fix := access_fix(error):
            raise AccessError(f"{subject}: Hetzner: {error}; {fix}") from None
        raise HetznerError(f"{subject}: Hetzner: {error}") from None


@contextmanager
def ignoring(code: str) -> Iterator[None]:
    """Suppress Hetzner's error with this code in the block."""
    try:
        yield
    except APIException as error:
        if error.code != code:
            raise


def unless_gone() -> AbstractContextManager[None]:
    return ignoring("not_found")


def noun(kind: Kind) -> str:
    """Return the `hcloud` subcommand for a resource kind, such as `load-balancer`."""
    return kind.lower().replace(" ", "-")


def listing(hetzner: Client, kind: Kind) -> Any:
    """
    Return the part of the hcloud client that handles a resource kind, such as `hetzner.servers` for
    "server".
    """
    return getattr(hetzner, f"{noun(kind)}s".replace("-", "_"))


def client(account: Account, timeout: float = REQUEST_TIMEOUT) -> Client:
    """
    Return a Hetzner client that stops retrying on Ctrl-C. Raise OxideError if the account has no
    API token.
    """
    return _client(account, timeout=timeout, given_up=is_interrupted)


def lookup_client(account: Account, timeout: float | None = None) -> Client:
    """
    Return a Hetzner client for quick queries in a preview or a refresh.

    The timeout applies to all of the client's requests together, not to each one.
    """
    return _client(account, timeout=timeout or LOOKUP_TIMEOUT, in_all=True, given_up=is_interrupted)


def cleanup_client(account: Account, timeout: float) -> Client:
    """
    Return a Hetzner client for deleting temporary resources that cost money.

    Unlike other clients, it keeps retrying for `CLEANUP_GRACE` seconds after Ctrl-C.
    """
    return _client(
        account, timeout=timeout, in_all=True, given_up=lambda: is_interrupted(CLEANUP_GRACE)
    )


def single_try_client(account: Account) -> Client:
    """Return a Hetzner client for a request that is safe only just after a check."""
    return _client(account, timeout=REQUEST_TIMEOUT, given_up=lambda: True)


def _client(account: Account, **options: Any) -> Client:
    if not account.token:
        raise OxideError(account.missing_token)
    return hetzner_client(account.token, account.endpoint, **options)
