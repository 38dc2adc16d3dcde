"""Decides whether a forecast stops a removal, and waits for nodes that may be back soon."""

from collections.abc import Collection

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.common.process.progress import comes_true, log_progress
from oxide_components.errors import UntouchedError, listed

from . import advice
from .forecast import Forecast, Removal
from .room import removal_shortage

PLACE_TIMEOUT = 60.0
"""Seconds to wait for a node to become available, or for the scheduler to place a pod."""


class LeftBehindError(UntouchedError):
    """Nodes cannot be removed or restarted: their pods cannot move, or data would be lost."""


def removal_refusal(api: KubernetesApi, removal: Removal) -> str | None:
    """Return the most serious reason against a removal."""
    return _obstacle(removal) or advice.no_room_reason(removal, removal_shortage(api, removal))


def wait_for_removal(forecast: Forecast, names: Collection[str], urn: str | None) -> Removal:
    """Wait up to `PLACE_TIMEOUT` until each pod of the nodes has an available node that accepts it.

    Raises:
        LeftBehindError: Some pods cannot be rescheduled, or local volumes would be erased.
        ApiUnavailableError: The API did not respond in that time.
    """
    removal: Removal

    def is_decided() -> bool:
        nonlocal removal
        removal = forecast.removal(names)
        is_final = removal.local_data.volumes or removal.homeless
        if is_final or not (reason := advice.unavailable_reason(removal)):
            return True
        log_progress(urn, reason)
        return False

    comes_true(is_decided, PLACE_TIMEOUT, silence=(ApiUnavailableError,))
    if reason := _obstacle(removal):
        raise LeftBehindError(reason)
    return removal


def refuse_left_behind(forecast: Forecast, names: Collection[str], urn: str | None) -> Removal:
    """
    Like `wait_for_removal`, but before any node is changed, and with the check for room.

    Each error is an UntouchedError, also if the Kubernetes API is unreachable.
    """
    try:
        removal = wait_for_removal(forecast, names, urn)
        reason = removal_refusal(forecast.api, removal)
    except LeftBehindError as error:
        raise LeftBehindError(f"{error}. Nothing was touched") from None
    except ApiUnavailableError as silent:
        raise UntouchedError(
            f"Cannot check with the Kubernetes API whether the pods of {listed(sorted(names))} "
            f"can be rescheduled: {silent}. Nothing was touched; run `pulumi up` again"
        ) from None
    if reason:
        raise LeftBehindError(f"{reason}. Nothing was touched")
    return removal


def _obstacle(removal: Removal) -> str | None:
    return (
        advice.erasure_reason(removal)
        or advice.homeless_reason(removal)
        or advice.unavailable_reason(removal)
    )
