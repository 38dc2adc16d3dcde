"""
Keeps gRPC's fork handlers out of child processes such as talosctl.

On macOS, Python starts a child with `fork()`. The handlers then write to the child's stderr, and
can abort it.
"""

import os
import sys
from typing import Final

_VARIABLE: Final = "GRPC_ENABLE_FORK_SUPPORT"


def disable_fork_handlers() -> None:
    """Call this at the start of Oxide's own processes. It has no effect once gRPC is imported."""
    if "grpc" not in sys.modules:
        os.environ.setdefault(_VARIABLE, "0")


def has_fork_handlers() -> bool:
    return os.environ.get(_VARIABLE) != "0"
