"""Detects the operator's public IP address, so that the firewall can allow it."""

import asyncio
import contextlib
import http.client
import ipaddress
from collections.abc import Callable, Iterable, Sequence

import pulumi

from oxide_components.clients.downloads import download
from oxide_components.cluster.hetzner.project import Project
from oxide_components.common.facts.firewall_rules import (
    CURRENT,
    OPEN_FIREWALL,
    OPEN_FIREWALL_WITH_CHARTS,
    covers_port,
)
from oxide_components.common.facts.naming import ROLE_CONTROL_PLANE
from oxide_components.common.facts.ports import TALOS_API_PORT
from oxide_components.common.mocked import ADDRESS, is_offline
from oxide_components.engine.wording import worded
from oxide_components.errors import Form, OxideError
from oxide_components.settings.policy import never_failing

LOOKUP_TIMEOUT = 5.0
"""Timeout of one request to the service that reports the public IP address, in seconds."""

ADDRESS_WAIT = 3.0
"""
How long `warn_of_new_address` may delay the end of a run to look up the IP address, in seconds.
"""

_IPV4_SERVICE = "https://ipv4.icanhazip.com"
_IPV6_SERVICE = "https://ipv6.icanhazip.com"
_NO_ANSWER = (OSError, ValueError, http.client.HTTPException)


def _fetch(url: str) -> str:
    return download(url, max_bytes=64, timeout=LOOKUP_TIMEOUT).decode("ascii", errors="replace")


def _public_cidr(url: str, prefix: int, fetch: Callable[[str], str]) -> str:
    try:
        address = ipaddress.ip_address(fetch(url).strip())
    except _NO_ANSWER as error:
        raise OxideError(f"{url}: {error}") from None
    version = 4 if url == _IPV4_SERVICE else 6
    if not address.is_global or address.version != version:
        raise OxideError(f"{url}: {address} is not a public IPv{version} address")
    return str(ipaddress.ip_network(f"{address}/{prefix}", strict=False))


def detect_admin_cidrs(fetch: Callable[[str], str] = _fetch) -> list[str]:
    """Return the operator's public IPv4 address as a /32, and their IPv6 /64 if there is one."""
    try:
        # Nodes are reached over IPv4, so an IPv6 address alone would lock the operator out.
        cidrs = [_public_cidr(_IPV4_SERVICE, 32, fetch)]
    except OxideError as error:
        raise OxideError(
            "your own public IPv4 address could not be found "
            f"({error}); set the addresses that are allowed to reach the cluster: "
            "`pulumi config set --path 'adminCidrs[0]' <address>/32`"
        ) from None
    with contextlib.suppress(OxideError):
        cidrs.append(_public_cidr(_IPV6_SERVICE, 64, fetch))
    return cidrs


def own_address() -> str:
    """Return this machine's public IPv4 address. A failed lookup is repeated once."""
    try:
        cidr = _public_cidr(_IPV4_SERVICE, 32, _fetch)
    except OxideError:
        cidr = _public_cidr(_IPV4_SERVICE, 32, _fetch)
    return cidr.removesuffix("/32")


def current_cidr() -> str:
    """
    Return this machine's public IPv4 address as a /32. It is the value of the entry `current` in
    the setting `adminCidrs`.
    """
    if is_offline():
        return ADDRESS
    try:
        return _public_cidr(_IPV4_SERVICE, 32, _fetch)
    except OxideError as error:
        raise OxideError(
            f"adminCidrs: {CURRENT}: your public IPv4 address could not be found ({error}); try "
            f"again, or replace {CURRENT} with that address"
        ) from None


def closed_firewall_warning(project: Project, temporary: Sequence[str]) -> str | None:
    """
    Return a warning if the control planes' firewall blocks this machine from the Talos API. None if
    it does not, or if the check fails.

    Used during a refresh of a cluster whose `adminCidrs` has the entry `current`.
    """
    with never_failing():
        name = f"{project.cluster}-{ROLE_CONTROL_PLANE}"
        firewalls = [firewall for firewall in project.all("firewall") if firewall.name == name]
        for firewall in firewalls:
            rules = (
                rule for rule in firewall.rules if covers_port(rule.port or "", TALOS_API_PORT)
            )
            allowed = [cidr for rule in rules for cidr in rule.source_ips or ()]
            if address := stranger_address([*allowed, *temporary], _fetch):
                return (
                    f"the firewall does not allow your address {address} yet, and a refresh cannot "
                    f"change firewall rules. Run `{OPEN_FIREWALL}`, or if a chart fails its preview, "
                    f"`{OPEN_FIREWALL_WITH_CHARTS}`. Then refresh again"
                )
    return None


def stranger_address(cidrs: Iterable[str], fetch: Callable[[str], str] = _fetch) -> str | None:
    """
    Return this machine's public IPv4 address if none of `cidrs` contains it. Return None if one
    does, or if the lookup fails.
    """
    try:
        address = ipaddress.ip_address(fetch(_IPV4_SERVICE).strip())
        networks = [ipaddress.ip_network(cidr) for cidr in cidrs]
    except _NO_ANSWER:
        return None
    return None if any(address in network for network in networks) else str(address)


def warn_of_new_address(
    recorded: pulumi.Output[list[str]],
    temporary: Callable[[], list[str]] = list,
    form: Form = "stack",
) -> None:
    """
    Warn if this machine's public IPv4 address is not in `recorded`, the admin CIDRs that were
    detected when the cluster was created, and has no `temporary` access.
    """

    async def compare(cidrs: list[str]) -> None:
        if not cidrs or is_offline():
            return
        looked_up = asyncio.to_thread(stranger_address, cidrs)
        with never_failing():
            address = await asyncio.wait_for(looked_up, ADDRESS_WAIT)
            if address and f"{address}/32" not in await asyncio.to_thread(temporary):
                text = (
                    f"the firewall allows {', '.join(cidrs)}, but your address is {address}; "
                    "if the cluster is unreachable, set adminCidrs, or run `oxide firewall open`"
                )
                pulumi.log.warn(worded(text, form=form))

    # `apply` also accepts an async function, although the Pulumi SDK's type hints do not say so.
    recorded.apply(compare)  # type: ignore[arg-type]
