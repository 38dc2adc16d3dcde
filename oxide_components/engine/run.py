"""The context of one Pulumi operation (a run), which all life cycles share."""

from dataclasses import dataclass, field
from typing import Any, TypeVar

from oxide_components.clients.hetzner.account import Account

_T = TypeVar("_T")


@dataclass
class Run:
    """One preview, update, refresh or destroy, available as `Properties.run`."""

    account: Account = field(default_factory=Account)
    """The provider's token and endpoint. Pulumi starts one plugin process for each provider."""
    has_program: bool = False
    """
    Whether Pulumi has checked a resource, as in each preview and update. It is also true in a
    refresh or destroy with `--run-program`, so use `NodeProps.is_refresh` where that matters.
    """
    is_protected: bool = False
    """Whether the provider's cluster has the setting `deletionProtection`."""
    _instances: dict[tuple[type, str], Any] = field(default_factory=dict, repr=False)

    def shared(self, kind: type[_T], cluster: str = "") -> _T:
        """Return the run's only instance of a class for a cluster. See `provider/run_data`."""
        instance: _T = self._instances.setdefault((kind, cluster), kind())
        return instance
