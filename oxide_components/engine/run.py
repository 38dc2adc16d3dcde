"""The context of one Pulumi operation (a run), which all life cycles share."""

from dataclasses import dataclass, field
from typing import Any

from oxide_components.clients.hetzner.account import Account
from oxide_components.errors import Form


@dataclass
class Run:
    """One preview, update, refresh or destroy, available as `Properties.run`."""

    account: Account = field(default_factory=Account)
    """The provider's token and endpoint. Pulumi starts one plugin process for each provider."""
    is_update: bool = False
    """
    Whether this is an update or its preview, rather than a refresh or a destroy.

    Pulumi does not tell a provider, but only an update checks resources. `pulumi up --refresh
    --run-program` refreshes each resource just before its check, so that counts as an update.
    """
    is_protected: bool = False
    """Whether the provider's cluster has the setting `deletionProtection`."""
    form: Form = "stack"
    """How the program gives the cluster its settings."""
    _instances: dict[tuple[type, str], Any] = field(default_factory=dict, repr=False)

    def shared[T](self, kind: type[T], cluster: str = "") -> T:
        """Return the run's only instance of a class for a cluster. See `cluster/run_data`."""
        instance: T = self._instances.setdefault((kind, cluster), kind())
        return instance
