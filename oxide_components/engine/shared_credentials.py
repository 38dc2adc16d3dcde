"""
Stores the kubeconfig and talosconfig in the state once per cluster instead of once per node.

The program passes these credentials to each node's resources in every run. In `Check`, the plugin
caches them in memory and removes them from the inputs, so they are not saved. A refresh does not
run the program, so during a refresh the node resources get the credentials from the state of the
cluster-level resources.
"""

import threading
from collections.abc import Set
from dataclasses import replace
from typing import Any, Final

from oxide_components.common.facts.certificates import has_expired

from .properties import Properties

CREDENTIALS: Final = frozenset({"kubeconfig", "talosconfig"})
"""
The names of the properties that hold the cluster's credentials. Node resources need them even
during a refresh.
"""

NOT_RECORDED: Final = CREDENTIALS | {"etcd_snapshot_bucket"}
"""The names of all secret properties that node resources receive but do not save in the state."""

WAIT_TIMEOUT: Final = 10.0
"""
The number of seconds for which the refresh of a node resource waits for credentials from a
cluster-level resource. The engine refreshes resources in parallel, so the credentials can arrive
late. With `--target`, they may never arrive.
"""


class SharedCredentials:
    """An in-memory cache of the clusters' credentials for one run."""

    def __init__(self) -> None:
        self._given: dict[str | None, Properties] = {}
        self._found: dict[str, dict[str, Any]] = {}
        self._change = threading.Condition()

    def keep(self, inputs: Properties) -> None:
        """Cache a resource's inputs, so that `restored` can later put their credentials back."""
        self._given[inputs.urn] = inputs

    def restored[P: Properties](self, inputs: P) -> P:
        """
        Return a resource's inputs with their credentials put back from the cache. The plugin's
        `Check` method removes the credentials to keep them out of the state.
        """
        cached = self._given.get(inputs.urn)
        if cached is None:
            return inputs
        return replace(inputs, **{name: getattr(cached, name) for name in NOT_RECORDED})

    def find(self, recorded: Properties) -> None:
        """
        Cache the unexpired credentials from one resource's state, so that other resources of the
        same cluster can use them during a refresh.
        """
        valid = CREDENTIALS - expired(recorded)
        known = {name: text for name in valid if (text := getattr(recorded, name, None))}
        if known and (cluster := getattr(recorded, "cluster_name", None)):
            with self._change:
                self._found.setdefault(cluster, {}).update(known)
                self._change.notify_all()

    def with_credentials[P: Properties](self, props: P, names: Set[str]) -> P:
        """
        Return `props` with the credentials in `names` filled in from the cache.

        Wait up to `WAIT_TIMEOUT` seconds for another resource to supply them. A credential that
        does not arrive in time is left unchanged.
        """
        with self._change:
            known = self._found.setdefault(getattr(props, "cluster_name", ""), {})
            self._change.wait_for(lambda: known.keys() >= names, WAIT_TIMEOUT)
            return replace(props, **{name: known[name] for name in known.keys() & names})


def expired(props: Properties) -> set[str]:
    """
    Return the names of a resource's credentials that have expired.

    After a failed run, some resources can have renewed credentials while others still have old
    ones.
    """
    return {name for name in CREDENTIALS if has_expired(getattr(props, name, None) or "")}
