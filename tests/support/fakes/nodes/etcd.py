"""A fake of etcd's rules for mixed-version clusters, with the output of etcd and Talos."""

from collections.abc import Callable, Iterable, Mapping

from oxide_components.clients.talos.talosctl import TalosError
from oxide_components.common.facts.versions import Minor, etcd_of
from tests.support.fakes.clock import Clock


class FakeEtcd:
    """
    The version state that the members of an etcd cluster share.

    Args:
        clock: The clock, because each step of the leader takes time.
        versions: Talos version of each node.
        members: Returns the names of the control planes that are up.
    """

    def __init__(
        self, clock: Clock, versions: Mapping[str, str], members: Callable[[], Iterable[str]]
    ) -> None:
        self._clock = clock
        self._versions = versions
        self._members = members
        self.cluster_version = Minor(3, 6)
        """The cluster's minor version. An older member does not start."""
        self.target: Minor | None = None
        """The target minor version of an enabled downgrade."""

    def member(self, name: str) -> Minor:
        """The minor version of a control plane's etcd."""
        version = etcd_of(self._versions[name])
        assert version is not None
        return version

    def is_running(self, name: str) -> bool:
        """Whether a control plane's own etcd has started."""
        return self.member(name) >= self.cluster_version

    def follow(self) -> None:
        """Update the cluster version, as the leader does every few seconds."""
        members = [self.member(name) for name in self._members()]
        if not members:
            return
        if self.target is not None:
            self.cluster_version = self.target
            if max(members) <= self.target:
                self.target = None
        elif self.cluster_version < min(members):
            self.cluster_version = min(members)

    def downgrade(self, action: str, *minor: str) -> str:
        """Answer `talosctl etcd downgrade`."""
        if action == "cancel":
            if self.target is None:
                return ""
            self.target = None
            self._clock.after(5, self.follow)
            return ""
        major, _, number = minor[0].partition(".")
        wanted = Minor(int(major), int(number))
        if wanted.successor != self.cluster_version:
            raise _refused("invalid downgrade target version")
        if self.target is not None:
            raise _refused("cluster has a downgrade job in progress")
        if action == "enable":
            self.target = wanted
            self._clock.after(5, self.follow)
        return ""

    def log(self, name: str) -> str:
        """Answer `talosctl logs etcd`."""
        if self.is_running(name):
            return ""
        return f'{{"level":"error","msg":"Failed to validate schema","error":"version \\"{self.cluster_version}.0\\" is not supported"}}\n'


def _refused(reason: str) -> TalosError:
    return TalosError(f"talosctl etcd on node: rpc error: code = Unknown desc = {reason}")
