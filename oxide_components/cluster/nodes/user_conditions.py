"""Wait for the user-defined `rollout.waitFor` conditions before a node is drained."""

import time
from contextlib import suppress

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.cluster.run_data.caches import Reported
from oxide_components.common.process.lock import keep_others_waiting
from oxide_components.common.process.progress import log_warning, wait_until
from oxide_components.engine.properties import is_known
from oxide_components.errors import OxideError

from .condition_status import ConditionCheck, NoMatchError, unmet_conditions
from .inputs import DrainInputs

NO_MATCH_TIMEOUT = 120.0
"""Seconds after which a condition that matches no object fails, because it probably has a typo."""

OF_REMOVED_POOL = (
    "Changes to rollout.waitFor do not apply to a pool that is being removed. To apply them, add "
    "the pool back, run `pulumi up`, then remove the pool again"
)


class UnmetConditionError(OxideError):
    """A condition of `rollout.waitFor` was not met in time."""


def wait_for_conditions(api: KubernetesApi, cluster: DrainInputs, node_name: str) -> None:
    """
    Wait until all `rollout.waitFor` conditions hold at once, each for its `stableFor` duration.

    Call this before the cordon: a storage system does not rebuild replicas on a cordoned node.
    """
    if not cluster.wait_for:
        return
    start = time.monotonic()
    watches = [_Watch(ConditionCheck(api, condition), start) for condition in cluster.wait_for]

    def reason() -> str | None:
        keep_others_waiting()
        with suppress(ApiUnavailableError):
            # The node's outage may be why a condition is unmet, and a drain does no further harm.
            if not ((node := api.node(node_name)) and node.is_ready):
                return None
        reasons = [(index, watch.reason()) for index, watch in enumerate(watches)]
        for index, why in reasons:
            if why and (limit := watches[index].exceeded_limit()):
                raise _unmet(node_name, f"rollout.waitFor[{index}]", f"{limit:.0f} s: {why}")
        return "; ".join(why for _, why in reasons if why) or None

    # No overall timeout: each condition has its own.
    wait_until(f"rollout.waitFor before {node_name}", cluster.urn, float("inf"), reason, interval=5)


def warn_of_conditions(api: KubernetesApi, cluster: DrainInputs) -> None:
    """In a preview, warn of each unmet `rollout.waitFor` condition, once per cluster."""
    reported = Reported.of(cluster)
    if reported.has_wait_conditions or not (cluster.wait_for and is_known(cluster.wait_for)):
        return
    reported.has_wait_conditions = True
    with suppress(ApiUnavailableError):
        for line in unmet_conditions(api, cluster.wait_for):
            log_warning(cluster.urn, f"Drains will wait for {line}")


class _Watch:
    """Tracks how long one `rollout.waitFor` condition has been met, or has matched no object."""

    def __init__(self, check: ConditionCheck, start: float) -> None:
        self._check = check
        self._start = start
        self._met_since: float | None = None
        self._empty_since: float | None = None

    def reason(self) -> str | None:
        """Evaluate the condition. Return a reason to wait until it has held for `stableFor`."""
        now = time.monotonic()
        condition = self._check.condition
        empty_since, self._empty_since = self._empty_since, None
        try:
            reason = self._check.unmet_reason()
        except ApiUnavailableError as error:
            reason = str(error)
            if isinstance(error, NoMatchError):
                self._empty_since = now if empty_since is None else empty_since
        if reason:
            self._met_since = None
            return reason
        if self._met_since is None:
            self._met_since = now
        if now - self._met_since < condition.stable_for:
            return f"{condition.resource} must stay {condition.value} for {condition.stable_for} s"
        return None

    def exceeded_limit(self) -> float | None:
        """Return the exceeded timeout in seconds, if any. A met condition never times out."""
        now = time.monotonic()
        timeout = self._check.condition.timeout
        if self._empty_since is not None and now - self._empty_since >= NO_MATCH_TIMEOUT:
            return NO_MATCH_TIMEOUT
        return timeout if self._met_since is None and now - self._start >= timeout else None


def _unmet(node_name: str, setting: str, reason: str) -> UnmetConditionError:
    return UnmetConditionError(
        f"{node_name} is not drained: {setting} is not met after {reason}. Wait until the "
        f"Kubernetes objects meet the condition, or correct or remove {setting}"
    )
