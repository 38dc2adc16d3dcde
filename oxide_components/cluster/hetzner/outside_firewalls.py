"""Applies and deletes firewalls that exist outside the Pulumi state."""

from collections.abc import Iterable
from functools import partial
from typing import Final

from hcloud import APIException
from hcloud.actions import BoundAction
from hcloud.firewalls import BoundFirewall, FirewallResource, FirewallResourceLabelSelector
from hcloud.servers import BoundServer

from oxide_components.clients.hetzner.api import explained, ignoring, unless_gone
from oxide_components.common.facts import naming
from oxide_components.common.process.progress import comes_true
from oxide_components.errors import OxideError

CHANGE_TIMEOUT = 60.0
"""Seconds for which the servers may lag behind a finished action on a label selector."""

CONTROL_PLANES: Final = (
    f"{naming.LABEL_MANAGER}=oxide,{naming.LABEL_ROLE}={naming.ROLE_CONTROL_PLANE}"
)
"""The label selector for the control planes of all clusters."""


def apply_to(firewall: BoundFirewall, selector: str) -> None:
    selection = FirewallResourceLabelSelector(selector)
    target = FirewallResource("label_selector", label_selector=selection)
    with ignoring("firewall_already_applied"):
        finish(firewall.apply_to_resources([target]))


def statuses(server: BoundServer) -> dict[int, str]:
    """Return the status of each of a server's firewalls, by ID."""
    return {link.firewall.id: link.status for link in server.public_net.firewalls or ()}


def remove(firewall: BoundFirewall, allowed: str) -> None:
    """Delete a firewall that admits `allowed`. Another process may be doing the same."""
    with explained(f"firewall {firewall.name}"), unless_gone():
        # End the access first, because Hetzner can refuse the deletion for a long time.
        finish(firewall.set_rules([]))
        for target in firewall.applied_to or ():
            with ignoring("firewall_resource_not_found"):
                finish(firewall.remove_from_resources([target]))
        if not comes_true(partial(_try_deletion, firewall), CHANGE_TIMEOUT):
            raise OxideError(
                f"firewall {firewall.name} no longer allows {allowed}, but Hetzner does not delete "
                "it yet; run the same command again later"
            )


def finish(actions: Iterable[BoundAction]) -> None:
    for action in actions:
        action.wait_until_finished()


def _try_deletion(firewall: BoundFirewall) -> bool:
    try:
        return bool(firewall.delete())
    except APIException as error:
        if error.code != "resource_in_use":
            raise
        return False
