"""Creates the Hetzner API client, and defines which requests are retried and for how long."""

import time
from collections.abc import Callable
from typing import Any, Final, Protocol

from hcloud import APIException, Client
from hcloud.actions import ActionException, ActionFailedException
from requests import RequestException, Response

from oxide_components.clients.downloads import internet_session, is_untrusted
from oxide_components.common.private_names import require
from oxide_components.common.process.progress import delay_notice

from .clock import set_clock
from .responses import MISSING_FIELD, add_servers_of_volumes, payload_of, require_fields

ERRORS: Final = (APIException, ActionException, RequestException)
"""The exceptions that a Hetzner request, or waiting for its action, can raise."""

_ENDPOINT: Final = "https://api.hetzner.cloud/v1"

_PERMANENT_CODES: Final = """
    unauthorized forbidden token_readonly not_found method_not_allowed invalid_input json_error
    protected uniqueness_error unsupported_error deprecated_api_endpoint resource_limit_exceeded
    resource_unavailable resource_in_use resource_locked invalid_server_type server_not_stopped
    placement_error placement_group_member_limit_reached ip_not_available no_subnet_available
    networks_overlap server_already_attached server_already_added server_not_attached_to_network
    target_already_defined load_balancer_already_attached load_balancer_not_attached_to_network
    volume_already_attached firewall_already_applied primary_ip_assigned private_net_only_server
    server_is_load_balancer_target
"""
"""
The error codes that are never retried, whatever their HTTP status. See hcloud/error.go in
hetznercloud/hcloud-go.
"""

_TEMPORARY_CODES: Final = ("service_error", "unavailable", "maintenance", "timeout")
"""
The error codes that are always retried. Hetzner answers 422 `service_error` to the deletion of a
volume that it is still detaching.
"""

_RETRIED_STATUS: Final = frozenset({408, 409, 423, 425, 429})
"""The 4xx HTTP status codes that are retried."""

ACTION_TIMEOUT: Final = 900
"""Seconds to wait for a Hetzner action, such as creating or starting a server."""

_AFTER_GIVING_UP: Final = 120
"""Seconds after which the wait for an action ends if the user has pressed Ctrl-C."""

_FIRST_PAUSE = 0.5
_LONGEST_PAUSE = 10.0


def is_permanent(error: Exception) -> bool:
    """
    Return whether a Hetzner error is permanent, so that retrying the request cannot help. A timeout
    is not permanent.
    """
    code = getattr(error, "code", None)
    if isinstance(error, ActionFailedException):
        code = error.action.error.get("code") if error.action.error else None
    if code in (*_PERMANENT_CODES.split(), MISSING_FIELD):
        return True
    if code in _TEMPORARY_CODES:
        return False
    # Most operations have error codes of their own, and Hetzner adds new ones.
    status = code if isinstance(code, int) else getattr(error, "http_status", 0)
    return 400 <= status < 500 and status not in _RETRIED_STATUS


def suggested_fix(error: Exception) -> str:
    """Return the fix to suggest for a failed Hetzner request."""
    if getattr(error, "code", None) == "rate_limit_exceeded":
        return "wait ten minutes, then try again"
    return access_fix(error) or "check hcloud:token and the connection"


def access_fix(error: Exception) -> str | None:
    """Return the fix for a rejected token or certificate, with which every run would fail."""
    if getattr(error, "code", None) in ("unauthorized", "forbidden", "token_readonly"):
        return (
            "check hcloud:token, HCLOUD_TOKEN or the token of your hcloud provider: Oxide needs a "
            "valid Read & Write token"
        )
    if is_untrusted(error):
        return "if a proxy inspects TLS, add its CA to the system's store or to SSL_CERT_FILE"
    return None


class _ObjectsClient[T](Protocol):
    def get_by_id(self, id_: int, /) -> T: ...


def by_id[T](part: _ObjectsClient[T], id_: int | str | None) -> T | None:
    """
    Get a Hetzner object by its ID. `part` is the client for its type, such as `client.servers`.

    Return None if `id_` is None or the object does not exist.
    """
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
    timeout: float,
    in_all: bool = False,
    given_up: Callable[[], bool] = lambda: False,
) -> Client:
    """
    Return a client that retries each request until it succeeds, fails permanently or times out.

    Args:
        timeout: The timeout in seconds for one request, including retries.
        in_all: If true, `timeout` starts now and covers all requests of the client together.
        given_up: A callback that returns true to stop the retries, for example after Ctrl-C.
    """

    def pause_between_polls(retries: int) -> float:
        if retries >= _AFTER_GIVING_UP and given_up():
            raise APIException("timeout", "interrupted while waiting for an action", None)
        return 1.0

    endpoint = endpoint or _ENDPOINT
    client = Client(
        token=token,
        api_endpoint=endpoint,
        poll_interval=pause_between_polls,
        poll_max_retries=ACTION_TIMEOUT,
    )
    session = internet_session()
    session.headers.update({"Authorization": f"Bearer {token}", "User-Agent": "oxide"})
    common_end = time.monotonic() + timeout

    def request(method: str, url: str, **options: Any) -> Any:
        if not (token.isascii() and token.isprintable()):
            # Reject the token here, because the error that `requests` raises for an invalid header
            # would show the token.
            reason = "the token contains a line break or another invalid character"
            raise APIException("unauthorized", reason, None)
        end = common_end if in_all else time.monotonic() + timeout
        pause = _FIRST_PAUSE
        with delay_notice() as report:
            while True:
                left = max(end - time.monotonic(), 0.1)
                try:
                    limited = {"timeout": min(left, 30.0), **options}
                    return _answer(session.request(method, f"{endpoint}{url}", **limited), client)
                except (APIException, RequestException) as error:
                    if is_permanent(error) or given_up() or time.monotonic() + pause >= end:
                        raise
                    report(_delay_reason(error))
                time.sleep(pause)
                pause = min(2 * pause, _LONGEST_PAUSE)

    # hcloud has no public way to set the retry policy or the CAs, or to wrap all requests.
    require("hcloud", client, "_client")
    require("hcloud", client._client, "request")
    client._client.request = request  # type: ignore[method-assign]
    return client


def _delay_reason(error: Exception) -> str:
    # The error's own text can differ with each attempt.
    code = getattr(error, "code", None)
    if code == "rate_limit_exceeded":
        return "waiting for Hetzner's rate limit"
    if code == "locked":
        return "waiting for Hetzner to finish another action on the same object"
    return f"retrying after Hetzner's error {code}" if code else "waiting for Hetzner to respond"


def _answer(response: Response, client: Client) -> Any:
    set_clock(response.headers.get("Date", ""))
    answer = payload_of(response)
    if response.request.method == "GET":
        require_fields(answer)
        add_servers_of_volumes(answer, client)
    return answer
