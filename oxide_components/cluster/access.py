"""The endpoints and credentials with which Oxide's Pulumi resources connect to a cluster."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Self

from oxide_components.clients.talos.talosctl import Talosctl
from oxide_components.common.facts.nodes import Endpoint, has_private_access, with_access
from oxide_components.common.process.lock import cluster_lock
from oxide_components.engine.properties import Properties, Secret, is_known, record


@record
class ClusterAccess(Properties):
    """
    The control plane endpoints, kubeconfig and talosconfig of one cluster.

    The kubeconfig and talosconfig can be missing during a refresh, and in the preview of a new
    cluster.
    """

    cluster_name: str
    control_planes: Sequence[Endpoint] = ()
    """The names and IP addresses of all control planes that the cluster should have."""
    kubeconfig: Secret = ""
    """Kubeconfig with an entry for each control plane."""
    talosconfig: Secret = ""

    @property
    def id(self) -> str:
        return self.cluster_name

    def with_access_of(self, newer: Self) -> Self:
        """Outputs keep the old `api.access` if their resource needed no update since the switch."""
        if not (newer.control_planes and is_known(newer.control_planes)):
            return self
        is_private = has_private_access(newer.control_planes)
        if is_private == has_private_access(self.control_planes):
            return self
        return replace(self, control_planes=with_access(self.control_planes, is_private=is_private))

    @contextmanager
    def locked(self) -> Iterator[Talosctl]:
        """
        Lock the cluster against other Oxide processes on this machine, and yield a talosctl client
        for the cluster.

        Raises OxideError if another process does not release the lock in time.
        """
        with cluster_lock(self._lock_key), Talosctl(self.talosconfig) as talosctl:
            yield talosctl

    @property
    def _lock_key(self) -> str:
        """
        The key that identifies this cluster's lock.

        The key consists of the cluster's name and the first control plane's IP address. A private
        IP address is not unique, because several clusters can use it. If the address is private,
        the key therefore also includes the Talos CA certificate.
        """
        first = self.control_planes[0]
        key = f"{self.cluster_name} {first.public_address}"
        if first.is_public:
            return key
        authority = re.search(r"\bca: (\S+)", self.talosconfig)
        return f"{key} {authority[1]}" if authority else key
