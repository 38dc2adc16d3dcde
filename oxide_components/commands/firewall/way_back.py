"""The commands with which a locked-out user opens the firewalls."""

from oxide_components.cluster.state.clusters import preview_needs_api
from oxide_components.cluster.state.state import State
from oxide_components.common.facts.firewall_rules import OPEN_FIREWALL, OPEN_FIREWALL_WITH_CHARTS
from oxide_components.messages.config_commands import set_command


def firewall_update(state: State) -> str:
    """Return the command that updates only the firewalls, in backticks."""
    return f"`{OPEN_FIREWALL_WITH_CHARTS if preview_needs_api(state) else OPEN_FIREWALL}`"


def way_back(state: State, *, has_control_planes: bool = True) -> str:
    """Return how to leave `api.access: private`. That needs only Hetzner's API."""
    if not has_control_planes:
        return "set api.access to public in the cluster's stack, and update both stacks"
    public = set_command("api.access", "public")
    return f"run {public}, then {firewall_update(state)}, then `pulumi up`"
