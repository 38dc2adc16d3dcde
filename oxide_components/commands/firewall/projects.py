"""Finds a stack's clusters and Hetzner projects without its program, its settings or its lock."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.clients.pulumi_errors import PulumiError
from oxide_components.cluster.hetzner.ownership import stack_label_for, stack_label_in
from oxide_components.cluster.hetzner.temporary_access import TemporaryFirewalls
from oxide_components.cluster.state.lost_resources import View
from oxide_components.commands.state.accounts import (
    Accounts,
    recorded_account,
    stack_account,
    token_fix,
    token_source,
)
from oxide_components.commands.state.deployment import of_type, resources_of, unwrapped
from oxide_components.commands.state.stack import PulumiCli, initial_state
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
    deployment = initial_state(pulumi)
    accounts = Accounts(pulumi, deployment, _default_account(pulumi, deployment))
    stack = _stack_label(pulumi, deployment)
    sources = of_type(resources_of(deployment), "ClusterIdentity", "Roster")
    projects = []
    for account in accounts.of_clusters:
        client = api.client(account)
        own = accounts.resources_in(account, sources)
        clusters = {unwrapped(resource["inputs"]["cluster_name"]) for resource in own}
        view = accounts.view(account, deployment, client)
        projects.append(StackProject(account, view, TemporaryFirewalls(client, stack, clusters)))
    return projects


def _default_account(pulumi: PulumiCli, deployment: Mapping[str, Any]) -> Account:
    """Fall back to the token of the last update if Pulumi cannot read the stack's config."""
    try:
        return stack_account(pulumi)
    except PulumiError:
        account = recorded_account(deployment)
        if account is None:
            raise
        return account


def _stack_label(pulumi: PulumiCli, deployment: Mapping[str, Any]) -> str:
    if resources := resources_of(deployment):
        return stack_label_in(resources[-1]["urn"])
    path, _, stack = pulumi.stack_name().rpartition("/")
    return stack_label_for(path.rpartition("/")[2], stack)
