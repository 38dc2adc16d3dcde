"""Pulumi components that create and operate Talos Linux Kubernetes clusters on Hetzner Cloud."""

from importlib import util
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .exports import *  # noqa: F403  # the list stands there
else:

    def __getattr__(name: str) -> Any:
        """
        An exported name. With the first of them everything that is exported gets imported, and not with the package.

        The engine starts the plugin in every run. It needs some modules of this package and would otherwise wait for all of them,
        and for the SDKs that only a program uses.
        """
        if util.find_spec(f"{__name__}.{name}") is None:
            from . import exports

            if hasattr(exports, name):
                return getattr(exports, name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        """What there is, for people who look around."""
        from . import exports

        return sorted({*globals(), *exports.__all__})
