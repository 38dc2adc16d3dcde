"""Finds the operator's own public address, once, so that the firewall can admit it."""

import asyncio
import contextlib
import http.client
import ipaddress
import urllib.request
from collections.abc import Callable, Iterable

import pulumi

from oxide_components.errors import OxideError

LOOKUP_TIMEOUT = 5.0
"""Seconds that one lookup may take."""

ADDRESS_WAIT = 3.0
"""Seconds that the end of a run may wait for the look-up of the operator's address."""

_IPV4_SERVICE = "https://ipv4.icanhazip.com"
_IPV6_SERVICE = "https://ipv6.icanhazip.com"
_NO_ANSWER = (OSError, ValueError, http.client.HTTPException)


def _fetch(url: str) -> str:
    with urllib.request.urlopen(url, timeout=LOOKUP_TIMEOUT) as response:  # noqa: S310  # constant https URLs
        return str(response.read(64), "ascii", errors="replace")


def detect_admin_cidrs(fetch: Callable[[str], str] = _fetch) -> list[str]:
    """The operator's public addresses: IPv4 as a /32, which has to be found, and IPv6 as its /64."""
    found, reasons = [], []
    for url, prefix in ((_IPV4_SERVICE, 32), (_IPV6_SERVICE, 64)):
        try:
            address = ipaddress.ip_address(fetch(url).strip())
        except _NO_ANSWER as error:
            reasons.append(f"{url}: {getattr(error, 'reason', error)}")
            continue
        if address.is_global:
            found.append(str(ipaddress.ip_network(f"{address}/{prefix}", strict=False)))
        else:
            reasons.append(f"{url}: {address} is not a public address")
    # Nodes are reached over IPv4: an IPv6 address alone would lock its owner out.
    if not any("." in cidr for cidr in found):
        raise OxideError(
            "your own public IPv4 address could not be found "
            f"({'; '.join(reasons)}); name the addresses that may reach the cluster: "
            "pulumi config set --path 'adminCidrs[0]' <address>/32"
        )
    return found


def stranger_address(cidrs: Iterable[str], fetch: Callable[[str], str] = _fetch) -> str | None:
    """The operator's IPv4 address if it is in none of the ranges; None if it is, or if it cannot be found."""
    try:
        address = ipaddress.ip_address(fetch(_IPV4_SERVICE).strip())
        networks = [ipaddress.ip_network(cidr) for cidr in cidrs]
    except _NO_ANSWER:
        return None
    return None if any(address in network for network in networks) else str(address)


def warn_of_new_address(recorded: pulumi.Output[list[str]]) -> None:
    """Warn when the firewall admits the address that was found at creation and this run comes from another."""

    async def compare(cidrs: list[str]) -> None:
        if not cidrs:
            return
        looked_up = asyncio.to_thread(stranger_address, cidrs)
        with contextlib.suppress(TimeoutError):
            if address := await asyncio.wait_for(looked_up, ADDRESS_WAIT):
                pulumi.log.warn(
                    f"your address {address} is not among those that the firewall admits ({', '.join(cidrs)}); "
                    "if the cluster cannot be reached, set adminCidrs"
                )

    # The SDK's stub knows functions and outputs only; a coroutine's result is awaited all the same.
    recorded.apply(compare)  # type: ignore[arg-type]
