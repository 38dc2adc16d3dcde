"""The client of Hetzner's API: it alone decides what is asked again, and for how long."""

import time
from collections.abc import Callable
from typing import Any, Final

from hcloud import APIException, Client
from hcloud.actions import ActionException, ActionFailedException
from requests import RequestException

from oxide_components.private_names import require

ERRORS: Final = (APIException, ActionException, RequestException)
"""All that a request to Hetzner, or the action that it starts, may raise."""

_REFUSALS: Final = """
    unauthorized forbidden token_readonly not_found method_not_allowed invalid_input json_error protected uniqueness_error
    unsupported_error deprecated_api_endpoint resource_limit_exceeded resource_unavailable resource_in_use resource_locked
    invalid_server_type server_not_stopped placement_error placement_group_member_limit_reached ip_not_available no_subnet_available
    networks_overlap server_already_attached server_already_added server_not_attached_to_network target_already_defined
    load_balancer_already_attached load_balancer_not_attached_to_network volume_already_attached firewall_already_applied
    primary_ip_assigned private_net_only_server
"""
"""Codes with which the same request fails again (hcloud/error.go of hetznercloud/hcloud-go explains them). All others may pass."""

_PASSING_STATUS: Final = frozenset({408, 409, 423, 425, 429})
"""HTTP statuses below 500 that may pass. Answers of proxies have no code but their status."""

_FIRST_PAUSE = 0.5
_LONGEST_PAUSE = 10.0


def is_refusal(error: Exception) -> bool:
    """Whether Hetzner refuses for good. Everything else, a silent Hetzner included, may pass."""
    code = getattr(error, "code", None)
    if isinstance(error, ActionFailedException):
        code = (error.action.error or {}).get("code")
    if isinstance(code, int):
        return 400 <= code < 500 and code not in _PASSING_STATUS
    return code in _REFUSALS.split()


def way_out(error: Exception) -> str:
    """What the user can do about a request that failed."""
    if getattr(error, "code", None) == "rate_limit_exceeded":
        return "wait ten minutes, then try again"
    return "check hcloud:token and the connection"


def by_id(part: Any, id_: int | str | None) -> Any:
    """The object with this id, from a part of the client; None without an id, or if Hetzner says that there is none."""
    try:
        return None if id_ is None else part.get_by_id(int(id_))
    except APIException as error:
        if error.code != "not_found":
            raise
        return None


def hetzner_client(
    token: str,
    endpoint: str | None,
    *,
    patience: float,
    in_all: bool = False,
    given_up: Callable[[], bool] = lambda: False,
) -> Client:
    """A client that repeats a request until Hetzner carries it out, refuses it for good, or time is up.

    `patience` is the seconds for one request with its repetitions, or with `in_all` for all requests together. `given_up` tells that nobody waits any more.
    """
    client = Client(token=token, **({"api_endpoint": endpoint} if endpoint else {}))
    # hcloud has no public way to set the retry policy or to wrap the requests of all its clients.
    require("hcloud", client, "_client")
    base = client._client
    require("hcloud", base, "_retry_max_retries", "request")
    # Its own repetitions would know nothing of the deadline.
    base._retry_max_retries = 0
    ask, common_end = base.request, time.monotonic() + patience

    def request(method: str, url: str, **options: Any) -> Any:
        if not (token.isascii() and token.isprintable()):
            # The error of `requests` would show the token.
            reason = "the token has a line break, or another character that no token has"
            raise APIException("unauthorized", reason, None)
        end, pause = (common_end if in_all else time.monotonic() + patience), _FIRST_PAUSE
        while True:
            left = max(end - time.monotonic(), 0.1)
            try:
                return ask(method, url, **{"timeout": min(left, 30.0), **options})
            except (APIException, RequestException) as error:
                if is_refusal(error) or given_up() or time.monotonic() + pause >= end:
                    raise
            time.sleep(pause)
            pause = min(2 * pause, _LONGEST_PAUSE)

    base.request = request
    return client
