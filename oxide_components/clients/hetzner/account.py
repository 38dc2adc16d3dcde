"""Looks up the Hetzner token and endpoint of a cluster. No other module reads the token."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, Self

lazy import pulumi
lazy from pulumi.output import Unknown
lazy from pulumi.runtime.rpc import UNKNOWN

_SERVER: Final = "hcloud:index/server:Server"


@dataclass(frozen=True, kw_only=True)
class Account:
    """The API token and endpoint of one Hetzner project. The repr hides the token."""

    token: str = field(default="", repr=False)
    endpoint: str = ""
    """The URL of the Hetzner Cloud API. Empty for the default."""
    provider: str = field(default="", compare=False)
    """The URN of the explicit hcloud provider. Empty if the values come from the stack config."""

    @property
    def is_known(self) -> bool:
        """
        Whether the token and endpoint are known. In a preview, they can be unresolved outputs.
        """
        return UNKNOWN not in (self.token, self.endpoint)

    @property
    def provider_name(self) -> str:
        """The Pulumi name of the explicit hcloud provider. Empty if there is none."""
        return self.provider.rpartition("::")[2]

    @property
    def token_setting(self) -> str:
        """A phrase for error messages that says where the user sets this account's token."""
        if self.provider:
            return f"the `token` of the provider {self.provider_name}"
        return "`pulumi config set --secret hcloud:token`, or HCLOUD_TOKEN"

    @property
    def missing_token(self) -> str:
        """The error for an account without a token."""
        return f"no Hetzner Cloud token: set it with {self.token_setting}"

    def with_environment(self) -> Self:
        """Fill in missing values from the environment, as the hcloud provider does."""
        return replace(
            self,
            token=self.token or os.environ.get("HCLOUD_TOKEN", ""),
            endpoint=self.endpoint or os.environ.get("HCLOUD_ENDPOINT", ""),
        )


def account_of(opts: pulumi.ResourceOptions | None) -> Account:
    """
    Return the Hetzner token and endpoint for a component with these resource options.

    They come from the component's hcloud provider, or else from the stack config. Environment
    variables are not read, so that their values do not end up in the state. A token or endpoint
    that a preview does not know yet is returned as Pulumi's placeholder for unknown values.
    """
    provider = hcloud_provider(opts) or (opts and opts.parent and opts.parent.get_provider(_SERVER))
    if not provider:
        config = pulumi.Config("hcloud")
        return Account(token=config.get("token") or "", endpoint=config.get("endpoint") or "")
    # Read the provider's properties with a blocking call, because Oxide validates the settings
    # before the provider's Outputs resolve.
    recorded: Any = pulumi.runtime.invoke("pulumi:pulumi:getResource", {"urn": provider.urn}).value
    token, endpoint = (
        UNKNOWN if isinstance(value := recorded["state"].get(key), Unknown) else value or ""
        for key in ("token", "endpoint")
    )
    return Account(token=token, endpoint=endpoint, provider=recorded["urn"])


def hcloud_provider(opts: pulumi.ResourceOptions | None) -> pulumi.ProviderResource | None:
    """Return the hcloud provider set in these options, ignoring the parent's providers."""
    if opts is None:
        return None
    providers = opts.providers or ()
    if isinstance(providers, Mapping):
        providers = list(providers.values())
    # Pulumi's order of precedence: the last entry of `providers`, then `provider`.
    candidates = [*reversed(providers), opts.provider]
    return next(
        (provider for provider in candidates if provider and provider.package == "hcloud"), None
    )
