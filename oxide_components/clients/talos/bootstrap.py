"""Run `talosctl bootstrap`, and interpret its errors."""

import re

from oxide_components.common.facts.nodes import Endpoint

from .talosctl import Talosctl, TalosError, ask

_ALREADY_DONE = re.compile(r"AlreadyExists|already bootstrapped|etcd data directory is not empty")

_STILL_BOOTING = re.compile(r"FailedPrecondition|Unavailable")
"""Errors from a node that is still booting: its clock is not synced, or containerd is not up."""


class StillBootingError(TalosError):
    """A node cannot be bootstrapped yet."""


def bootstrap_etcd(talosctl: Talosctl, node: Endpoint, *flags: str, timeout: float) -> None:
    try:
        ask(talosctl, node, "bootstrap", *flags, timeout=timeout)
    except TalosError as error:
        output = str(error) + error.output
        # An earlier call succeeded, but its response was lost.
        if _ALREADY_DONE.search(output):
            return
        if _STILL_BOOTING.search(output):
            raise StillBootingError(str(error)) from error
        raise
