"""Determine which Hetzner token and endpoint each resource in a stack uses."""

import json
import shlex
from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import Any, Final

from hcloud import Client

from oxide_components.clients.hetzner import api
from oxide_components.clients.hetzner.account import Account
from oxide_components.cluster.state.lost_resources import View
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.engine.resource import HCLOUD_PROVIDER, PACKAGE, TOKEN

from .deployment import Resource, of_type, resources_of, secret_value
from .stack import PulumiCli, stack_config

_HCLOUD: Final = "pulumi:providers:hcloud"
_OXIDE: Final = f"pulumi:providers:{PACKAGE}"


class Accounts:
    """
    Finds the Hetzner token and endpoint (the `Account`) that each resource of a stack uses.

    The state must have been exported with `--show-secrets`. For a resource with an explicit hcloud
    provider, the token is the one that the last run saved in the state. For a resource with the
    default provider, it is the token in the stack's config, which can be newer.
    """

    def __init__(
        self, pulumi: PulumiCli, deployment: Mapping[str, Any], of_stack: Account | None = None
    ) -> None:
        """`of_stack` takes the place of the account in the stack's config."""
        self._pulumi = pulumi
        self._resources = resources_of(deployment)
        self._of_stack = of_stack
        providers = of_type(self._resources, _HCLOUD, _OXIDE)
        self._providers = {provider["urn"]: provider for provider in providers}

    @cached_property
    def of_stack(self) -> Account:
        """The Hetzner account from the stack's config."""
        return self._of_stack or stack_account(self._pulumi)

    @cached_property
    def of_clusters(self) -> list[Account]:
        """The Hetzner accounts that Oxide's components use, one per distinct token."""
        return list(dict.fromkeys(self.by_provider))

    @cached_property
    def by_provider(self) -> list[Account]:
        """The account of each hcloud provider that Oxide's components use."""
        own = [
            resource
            for resource in _at_hetzner(self._resources)
            if f"{PACKAGE}:index:" in resource["urn"]
        ]
        accounts = {account.provider: account for account in map(self.of, own)}
        return list(accounts.values()) or [self.of_stack]

    def of(self, resource: Resource) -> Account:
        """Return the Hetzner account of an hcloud or Oxide resource."""
        urn, _, _id = (resource.get("provider") or "").rpartition("::")
        return self._of_provider(self._providers.get(urn))

    def resources_in(self, account: Account, resources: Iterable[Resource]) -> list[Resource]:
        """Return the hcloud and Oxide resources that use the given account."""
        return [resource for resource in _at_hetzner(resources) if self.of(resource) == account]

    def view(
        self, account: Account, deployment: Mapping[str, Any], client: Client | None = None
    ) -> View:
        """
        Return a `View`, which compares the resources in the state that use this account with the
        objects that exist in the account's Hetzner project.
        """
        resources = self.resources_in(account, resources_of(deployment))
        own = [resource for resource in resources if self.of(resource).provider == account.provider]
        client = client or api.client(account)
        # First check only the resources of this account's own provider. The token may have been set
        # by mistake to that of another cluster in the stack. A check of all resources with that
        # token would then find the other cluster's objects, and hide the mistake.
        if len(own) < len(resources) and (view := View(own, client)).is_elsewhere:
            return view
        return View(resources, client)

    def renew_tokens(self) -> bool:
        """
        Replace outdated Hetzner tokens in the exported state's providers with the current tokens,
        in place. Return whether any token was replaced.

        `pulumi refresh` uses the token in the state. If that token belongs to a different Hetzner
        project, the refresh finds nothing and removes the whole cluster from the state.
        """
        renewed = False
        for provider in self._providers.values():
            account = self._of_provider(provider)
            key = TOKEN if provider["type"] == _OXIDE else "token"
            recorded = _plain(provider, key)
            if recorded and account in self.of_clusters and recorded != account.token:
                for properties in (provider["inputs"], provider.get("outputs") or {}):
                    properties[key] = {**SECRET_SIGNATURE, "plaintext": json.dumps(account.token)}
                renewed = True
        return renewed

    def _of_provider(self, provider: Resource | None) -> Account:
        if provider and provider["type"] == _OXIDE:
            provider = self._providers.get(_plain(provider, HCLOUD_PROVIDER))
        if provider is None or _is_default(provider):
            return self.of_stack
        token = _plain(provider, "token")
        endpoint = _plain(provider, "endpoint")
        return Account(token=token, endpoint=endpoint, provider=provider["urn"]).with_environment()


def stack_account(pulumi: PulumiCli) -> Account:
    """Return the Hetzner account from the stack's config or the environment."""
    settings = stack_config(pulumi)
    token, endpoint = (
        settings.get(f"hcloud:{key}", {}).get("value") or "" for key in ("token", "endpoint")
    )
    return Account(token=token, endpoint=endpoint).with_environment()


def recorded_account(deployment: Mapping[str, Any]) -> Account | None:
    """Return the account of the default hcloud provider in the last update."""
    for provider in filter(_is_default, of_type(resources_of(deployment), _HCLOUD)):
        account = Account(token=_plain(provider, "token"), endpoint=_plain(provider, "endpoint"))
        return account.with_environment()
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


def _at_hetzner(resources: Iterable[Resource]) -> list[Resource]:
    """Return the custom resources of the hcloud and Oxide providers. Components are left out."""
    types = ("hcloud:", f"{PACKAGE}:index:")
    return [
        resource
        for resource in resources
        if resource["type"].startswith(types) and resource.get("custom", True)
    ]


def _is_default(provider: Resource) -> bool:
    # Pulumi reserves names that start with "default" for default providers.
    return str(provider["urn"]).rpartition("::")[2].startswith("default")


def _plain(provider: Resource, key: str) -> str:
    value = (provider.get("inputs") or {}).get(key) or ""
    return str(secret_value(value) if isinstance(value, Mapping) else value)
