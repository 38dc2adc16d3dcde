"""How a life cycle reaches the cluster that it works on."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from oxide_components.engine.lock import cluster_lock
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.facts.nodes import Endpoint

from .talosctl import Talosctl


@record
class ClusterAccess(Properties):
    """The ways into one cluster. A refresh has no credentials, and neither has a preview of a new cluster."""

    cluster_name: str
    control_planes: Sequence[Endpoint] = ()
    """All control planes that the cluster is meant to have."""
    kubeconfig: Secret = ""
    """Kubeconfig with an entry for each control plane."""
    talosconfig: Secret = ""

    @property
    def id(self) -> str:
        return self.cluster_name

    @contextmanager
    def locked(self) -> Iterator[Talosctl]:
        """The cluster's Talos credentials in place, while no other run works on it. OxideError where another run does not end."""
        with cluster_lock(self._lock_key), Talosctl(self.talosconfig) as talosctl:
            yield talosctl

    @property
    def _lock_key(self) -> str:
        """The name and a public address, which no two clusters share; private ones have a certificate authority of their own."""
        first = self.control_planes[0]
        key = f"{self.cluster_name} {first.public_address}"
        if first.is_public:
            return key
        authority = re.search(r"\bca: (\S+)", self.talosconfig)
        return f"{key} {authority[1]}" if authority else key
