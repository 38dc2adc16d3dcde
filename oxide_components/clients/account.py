"""The Hetzner account of a cluster. This is the only module that looks up a token."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final, Self

if TYPE_CHECKING:
    import pulumi

_SERVER: Final = "hcloud:index/server:Server"


@dataclass(frozen=True, kw_only=True)
class Account:
    """Access to one Hetzner project. The repr hides the token."""

    token: str = field(default="", repr=False)
    endpoint: str = ""
    """URL of the API. Empty for Hetzner's own."""
    provider: str = field(default="", compare=False)
    """URN of the explicit hcloud provider with these values. Empty for the stack's settings."""

    @property
    def is_known(self) -> bool:
        """False in a preview if the provider's token comes from a resource that does not exist yet."""
        from pulumi.runtime.rpc import UNKNOWN

        return UNKNOWN not in (self.token, self.endpoint)

    @property
    def provider_name(self) -> str:
        """The name that the program gives the explicit provider. Empty if there is none."""
        return self.provider.rpartition("::")[2]

    @property
    def token_setting(self) -> str:
        """Where the user sets the token, for an error message."""
        if self.provider:
            return f"the `token` of the provider {self.provider_name}"
        return "`pulumi config set --secret hcloud:token`, or HCLOUD_TOKEN"

    def with_environment(self) -> Self:
        """Fill in missing values from the environment, as the hcloud provider does."""
        return replace(
            self,
            token=self.token or os.environ.get("HCLOUD_TOKEN", ""),
            endpoint=self.endpoint or os.environ.get("HCLOUD_ENDPOINT", ""),
        )


def account_of(opts: "pulumi.ResourceOptions | None") -> Account:
    """
    Return the account in which the hcloud resources of a component with these options are created.

    The result has no values from the environment, so that they stay out of the state. A value that
    a preview does not know is Pulumi's placeholder for unknown values.
    """
    import pulumi
    from pulumi.output import Unknown
    from pulumi.runtime.rpc import UNKNOWN

    provider = hcloud_provider(opts) or (opts and opts.parent and opts.parent.get_provider(_SERVER))
    if not provider:
        config = pulumi.Config("hcloud")
        return Account(token=config.get("token") or "", endpoint=config.get("endpoint") or "")
    # The settings are checked before anything is declared, so outputs would come too late.
    recorded: Any = pulumi.runtime.invoke("pulumi:pulumi:getResource", {"urn": provider.urn}).value
    token, endpoint = (
        UNKNOWN if isinstance(value := recorded["state"].get(key), Unknown) else value or ""
        for key in ("token", "endpoint")
    )
    return Account(token=token, endpoint=endpoint, provider=recorded["urn"])


def hcloud_provider(opts: "pulumi.ResourceOptions | None") -> "pulumi.ProviderResource | None":
    """Return the hcloud provider that the options name themselves, without that of the parent."""
    if opts is None:
        return None
    providers = opts.providers or ()
    if isinstance(providers, Mapping):
        providers = list(providers.values())
    # Pulumi's order of precedence: the last entry of `providers`, then `provider`.
    candidates = [*reversed(providers), opts.provider]
    return next((one for one in candidates if one and one.package == "hcloud"), None)
