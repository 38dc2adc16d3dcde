"""Finds a stack's clusters and Hetzner projects without its program, its settings or its lock."""

from dataclasses import dataclass

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.pulumi_errors import PulumiError
from oxide_components.cluster.hetzner.ownership import stack_label_for, stack_label_in
from oxide_components.cluster.hetzner.temporary_access import TemporaryFirewalls
from oxide_components.cluster.state.accounts import (
    Accounts,
    recorded_account,
    token_fix,
    token_source,
)
from oxide_components.cluster.state.lost_resources import View
from oxide_components.cluster.state.resource_types import ResourceType
from oxide_components.cluster.state.state import State
from oxide_components.commands.state.stack import PulumiCli, initial_state, stack_account
from oxide_components.errors import OxideError


@dataclass(frozen=True)
class StackProject:
    """One of the Hetzner projects that a stack uses."""

    account: Account
    view: View
    firewalls: TemporaryFirewalls

    def require_own_token(self) -> None:
        if self.view.is_elsewhere:
            raise OxideError(
                f"{token_source(self.account)} belongs to a Hetzner project that has none of the "
                f"cluster's objects; set {token_fix(self.account)}"
            )


def projects_of(pulumi: PulumiCli) -> list[StackProject]:
    state = initial_state(pulumi)
    default_account = _default_account(pulumi, state)
    accounts = Accounts(state, lambda: default_account)
    stack = _stack_label(pulumi, state)
    sources = state.of(ResourceType.CLUSTER_IDENTITY, ResourceType.ROSTER)
    projects = []
    for account in accounts.of_clusters:
        client = api.client(account)
        own = accounts.resources_in(account, sources)
        clusters = {resource.cluster_name for resource in own}
        view = accounts.view(account, state, client)
        projects.append(StackProject(account, view, TemporaryFirewalls(client, stack, clusters)))
    return projects


def _default_account(pulumi: PulumiCli, state: State) -> Account:
    """Fall back to the token of the last update if Pulumi cannot read the stack's config."""
    try:
        return stack_account(pulumi)
    except PulumiError:
        account = recorded_account(state)
        if account is None:
            raise
        return account


def _stack_label(pulumi: PulumiCli, state: State) -> str:
    if state.resources:
        return stack_label_in(state.resources[-1].urn)
    path, _, stack = pulumi.stack_name().rpartition("/")
    return stack_label_for(path.rpartition("/")[2], stack)
