"""
Stores credentials in the state once per cluster instead of once per node.

The program passes the credentials to each node's resources in every run. In `Check`, the plugin
caches them in memory and removes them from the inputs, so they are not saved. A refresh runs no
program, so it takes the credentials from the state of the cluster-level resources.
"""

import threading
from collections.abc import Set
from dataclasses import replace
from typing import Any, Final

from oxide_components.facts.certificates import has_expired

from .life_cycle import P
from .properties import Properties

CREDENTIALS: Final = frozenset({"kubeconfig", "talosconfig"})
"""The names of the credential properties, which a refresh needs too."""

NOT_RECORDED: Final = CREDENTIALS | {"etcd_snapshot_bucket"}
"""The names of all secret properties that node resources receive but do not save in the state."""

WAIT_TIMEOUT: Final = 10.0
"""
The seconds that a refresh waits for another resource to supply the credentials. It reads resources
in parallel, and with `--target` it may never read that resource.
"""


class SharedCredentials:
    """An in-memory cache of the clusters' credentials for one run."""

    def __init__(self) -> None:
        self._given: dict[str | None, Properties] = {}
        self._found: dict[str, dict[str, Any]] = {}
        self._change = threading.Condition()

    def keep(self, inputs: Properties) -> None:
        """Cache the inputs of a resource, including its credentials."""
        self._given[inputs.urn] = inputs

    def restored(self, inputs: P) -> P:
        """Return a resource's inputs with the cached credentials that `Check` removed from them."""
        given = self._given.get(inputs.urn)
        if given is None:
            return inputs
        return replace(inputs, **{name: getattr(given, name) for name in NOT_RECORDED})

    def find(self, recorded: Properties) -> None:
        """
        Cache the unexpired credentials in a resource's state, for the cluster's other resources.
        """
        valid = CREDENTIALS - expired(recorded)
        known = {name: text for name in valid if (text := getattr(recorded, name, None))}
        if known and (cluster := getattr(recorded, "cluster_name", None)):
            with self._change:
                self._found.setdefault(cluster, {}).update(known)
                self._change.notify_all()

    def with_credentials(self, props: P, names: Set[str]) -> P:
        """
        Return `props` with the named credentials from the cache, waiting up to `WAIT_TIMEOUT`.
        """
        with self._change:
            found = self._found.setdefault(getattr(props, "cluster_name", ""), {})
            self._change.wait_for(lambda: found.keys() >= names, WAIT_TIMEOUT)
            return replace(props, **{name: found[name] for name in found.keys() & names})


def expired(props: Properties) -> set[str]:
    """
    Return the names of a resource's credentials that have expired.

    After a failed run, some resources can have renewed credentials while others still have old
    ones.
    """
    return {name for name in CREDENTIALS if has_expired(getattr(props, name, None) or "")}
