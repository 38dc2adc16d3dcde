"""Checks that a node has put its machine config into effect."""

import time
from contextlib import suppress

from oxide_components.clients.talos.controllers import UNKNOWN_FORMAT, Failure, FailureWatch
from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.cluster.nodes.polling import wait_for
from oxide_components.cluster.nodes.steps import config_changes
from oxide_components.common.process.progress import log_warning
from oxide_components.errors import OxideError

from . import machine_config
from .managed_node import ManagedNode


class ConfigEffect(FailureWatch):
    """Stops an update only for a failure that the change has caused, and warns of the others."""

    def __init__(self, node: ManagedNode) -> None:
        super().__init__(node.machine)
        self._managed = node

    def pending_reason(self) -> str | None:
        """Return None once each failing controller has tried the current config."""
        self.poll()
        for failure in self.failures:
            may_end = self._is_caused(failure) or failure.concerns(self._managed.applied_keys)
            if may_end and not self.is_lasting(failure):
                return f"Talos has not applied {failure.section.title} yet"
        return None

    def wait(self) -> None:
        """Wait out a controller's back-off, so that health checks do not see the old config."""
        node = self._managed
        with suppress(TalosError):
            if self.pending_reason():
                wait_for(node.name, node.urn, node.props.node_timeout, self.pending_reason)
                time.sleep(machine_config.SETTLE)

    def refuse_caused(self) -> None:
        caused = list(filter(self._is_caused, self.failures))
        self.refuse_lasting(caused)
        # After a boot, an old mistake looks like a new one.
        if not self._managed.view.was_configured_in_this_boot:
            return
        for failure in caused:
            if failure.section.stops_change and self.is_lasting(failure):
                raise OxideError(self.message(failure))

    def report(self) -> None:
        self.refuse_caused()
        if self.has_unknown_format:
            log_warning(self._managed.urn, f"{self._managed.name}: {UNKNOWN_FORMAT}")
        for failure in self.failures:
            log_warning(self._managed.urn, self.message(failure))

    def _is_caused(self, failure: Failure) -> bool:
        view = self._managed.view
        if view.journal and view.was_configured_in_this_boot:
            return failure.tag not in view.journal.old_failures
        return view.may_be_booted_by_oxide


def refuse_fatal_restart(node: ManagedNode) -> None:
    """Raise if the node works only until its next boot, and the new config cannot change that."""
    keys = config_changes(node.view, node.wanted)
    watch = FailureWatch(node.machine)

    def reason() -> str | None:
        watch.poll()
        fatal = [failure for failure in watch.failures if failure.section.is_needed_at_boot]
        unchanged = [failure for failure in fatal if not failure.concerns(keys)]
        watch.refuse_lasting(unchanged)
        return f"Talos has not applied {unchanged[0].section.title} yet" if unchanged else None

    wait_for(node.name, node.urn, node.props.node_timeout, reason)
