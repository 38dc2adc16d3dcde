"""
Credentials that stand in the state once per cluster, and not with each of its nodes.

A program hands them to each node's resources in every run. The engine has those inputs checked before anything else, so the
plugin keeps them in memory and gives back inputs without the credentials. A refresh runs no program: it finds them with the
resources that the cluster has once.
"""

import threading
from collections.abc import Set
from dataclasses import replace
from typing import Any, Final

from oxide_components.facts.certificates import has_expired

from .life_cycle import P
from .properties import Properties

CREDENTIALS: Final = frozenset({"kubeconfig", "talosconfig"})
"""Names of the properties that a refresh needs, too."""

NOT_RECORDED: Final = CREDENTIALS | {"etcd_snapshot_bucket"}
"""Names of all properties with secrets that nodes get and do not record."""

PATIENCE: Final = 10.0
"""Seconds that a refresh waits for them: it reads all resources side by side, and none where only some are its targets."""


class SharedCredentials:
    """What the plugin remembers of them during one run."""

    def __init__(self) -> None:
        self._given: dict[str | None, Properties] = {}
        self._found: dict[str, dict[str, Any]] = {}
        self._change = threading.Condition()

    def keep(self, inputs: Properties) -> None:
        """Keep what the program has given to a resource."""
        self._given[inputs.urn] = inputs

    def restored(self, inputs: P) -> P:
        """Checked inputs of a resource with what the program has given to it in this run."""
        given = self._given.get(inputs.urn)
        if given is None:
            return inputs
        return replace(inputs, **{name: getattr(given, name) for name in NOT_RECORDED})

    def find(self, recorded: Properties) -> None:
        """Keep the valid credentials that a resource records of its cluster."""
        valid = CREDENTIALS - expired(recorded)
        known = {name: text for name in valid if (text := getattr(recorded, name, None))}
        if known and (cluster := getattr(recorded, "cluster_name", None)):
            with self._change:
                self._found.setdefault(cluster, {}).update(known)
                self._change.notify_all()

    def with_credentials(self, props: P, names: Set[str]) -> P:
        """Take these credentials from the cluster's other resources. Wait up to `PATIENCE`."""
        with self._change:
            found = self._found.setdefault(getattr(props, "cluster_name", ""), {})
            self._change.wait_for(lambda: found.keys() >= names, PATIENCE)
            return replace(props, **{name: found[name] for name in found.keys() & names})


def expired(props: Properties) -> set[str]:
    """Return the names of expired credentials. A failed run renews them in some resources only."""
    return {name for name in CREDENTIALS if has_expired(getattr(props, name, None) or "")}
