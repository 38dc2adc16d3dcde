"""Determine which Hetzner token and endpoint each resource in a stack uses."""

import shlex
from collections.abc import Callable, Iterable
from functools import cached_property

from hcloud import Client

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.common.formats.urns import is_in_oxide

from .edits import with_secret
from .lost_resources import View
from .records import HcloudProviderRecord, OxideProviderRecord
from .resource import RecordedResource
from .resource_types import TYPE_PREFIX
from .state import State


class Accounts:
    """
    Finds the Hetzner token and endpoint (the `Account`) that each resource of a stack uses.

    The state must have been exported with `--show-secrets`. For a resource with an explicit hcloud
    provider, the token is the one that the last run saved in the state. For a resource with the
    default provider, it is the token in the stack's config, which can be newer.
    """

    def __init__(self, state: State, read_stack_account: Callable[[], Account]) -> None:
        self._state = state
        self._read_stack_account = read_stack_account

    @cached_property
    def of_stack(self) -> Account:
        """The Hetzner account from the stack's config, which is read only if a resource uses it."""
        return self._read_stack_account()

    @cached_property
    def of_clusters(self) -> list[Account]:
        """The Hetzner accounts that Oxide's components use, one per distinct token."""
        return list(dict.fromkeys(self.by_provider))

    @cached_property
    def by_provider(self) -> list[Account]:
        """The account of each hcloud provider that Oxide's components use."""
        own = [
            resource for resource in _at_hetzner(self._state.resources) if is_in_oxide(resource.urn)
        ]
        accounts = {account.provider: account for account in map(self.of, own)}
        return list(accounts.values()) or [self.of_stack]

    def of(self, resource: RecordedResource | None) -> Account:
        """Return the Hetzner account of an hcloud or Oxide resource."""
        return self._of_provider(resource.provider_urn if resource else "")

    def resources_in(
        self, account: Account, resources: Iterable[RecordedResource]
    ) -> list[RecordedResource]:
        """Return the hcloud and Oxide resources that use the given account."""
        return [resource for resource in _at_hetzner(resources) if self.of(resource) == account]

    def view(self, account: Account, state: State, client: Client | None = None) -> View:
        """
        Return a `View`, which compares the resources in the state that use this account with the
        objects that exist in the account's Hetzner project.
        """
        resources = self.resources_in(account, state.resources)
        own = [resource for resource in resources if self.of(resource).provider == account.provider]
        client = client or api.client(account)
        # First check only the resources of this account's own provider. The token may have been set
        # by mistake to that of another cluster in the stack. A check of all resources with that
        # token would then find the other cluster's objects, and hide the mistake.
        if len(own) < len(resources) and (view := View(State(own), client)).is_elsewhere:
            return view
        return View(State(resources), client)

    def with_current_tokens(self) -> State:
        """
        Return the state, with the current Hetzner tokens in place of its providers' outdated ones.

        `pulumi refresh` uses the token in the state. If that token belongs to a different Hetzner
        project, the refresh finds nothing and removes the whole cluster from the state.
        """
        state = self._state
        providers: list[HcloudProviderRecord | OxideProviderRecord] = [
            *state.of(HcloudProviderRecord),
            *state.of(OxideProviderRecord),
        ]
        for provider in providers:
            account = self._of_provider(provider.urn)
            if provider.token and account in self.of_clusters and provider.token != account.token:
                state = with_secret(state, provider, provider.token_key, account.token)
        return state

    def _of_provider(self, urn: str) -> Account:
        if oxide := self._state.get(urn, OxideProviderRecord):
            urn = oxide.hcloud_provider
        provider = self._state.get(urn, HcloudProviderRecord)
        if provider is None or provider.is_default:
            return self.of_stack
        account = Account(token=provider.token, endpoint=provider.endpoint, provider=provider.urn)
        return account.with_environment()


def recorded_account(state: State) -> Account | None:
    """Return the account of the default hcloud provider in the last update."""
    for provider in state.of(HcloudProviderRecord):
        if provider.is_default:
            return Account(token=provider.token, endpoint=provider.endpoint).with_environment()
    return None


def token_source(account: Account) -> str:
    """Describe where an account's token is set, for use in a message."""
    name = account.provider_name
    return f"the token of the provider {name}" if name else "hcloud:token"


def token_fix(account: Account) -> str:
    """
    Return advice for a user whose token belongs to the wrong Hetzner project.

    The result completes a sentence that starts with "Set", as in "Set the correct token ...".
    """
    if not account.provider:
        return "the correct token with `pulumi config set --secret hcloud:token`"
    record = f"pulumi up --target {shlex.quote(account.provider)}"
    return f"the correct token in the program, and save it in the state with `{record}`"


def _at_hetzner(resources: Iterable[RecordedResource]) -> list[RecordedResource]:
    """Return the custom resources of the hcloud and Oxide providers. Components are left out."""
    return [
        resource
        for resource in resources
        if resource.type.startswith(("hcloud:", TYPE_PREFIX)) and not resource.is_component
    ]
