"""
Decides what keeps a node: data on its own disk, which would be erased with it.

A node is kept by:

- a bound PVC whose volume is on its disk, even if no pod uses it (`LocalDisk.holds`);
- the `hostPath` of a pod in a user volume, unless it is a DaemonSet's (`LocalDisk.host_paths`).

An ephemeral PVC and a user volume on a Hetzner volume keep no node, and replicated storage only
causes a warning. Each action that erases a disk, or may lock it, gets `local_data` from the
forecast of a removal in `scheduling/forecast`.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import running_pods_in
from oxide_components.clients.kubernetes.nodes import KubeNode
from oxide_components.clients.kubernetes.pods import Pod
from oxide_components.clients.kubernetes.scheduling import Place, listed_values, lists_hostnames
from oxide_components.clients.kubernetes.volumes import PersistentVolume
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.addons.addon_guard import CSI_DRIVER
from oxide_components.cluster.machine_config.config_diff import documents_by_name
from oxide_components.common.facts.nodes import Endpoint

type ConfigReader = Callable[[KubeNode], str]
"""Returns a node's machine config, or "" if that is not known."""

type Volumes = Mapping[str, PersistentVolume]
"""The volume of each bound PVC, by the PVC's `namespace/name`."""

_USER_VOLUME: Final = re.compile(r"/var/mnt/([^/]+)")

_ATTACHED_DISK: Final = re.compile(r"Volume|!\s*system_disk|/dev/sd[b-z]")
"""Matches a disk selector for a Hetzner volume: its ID or model, or a disk besides the first."""


@dataclass(frozen=True, kw_only=True)
class LocalData:
    """What is lost if the disks of some nodes are erased."""

    claims: Mapping[str, str]
    """The node of each PVC, by its `namespace/name`."""
    host_paths: Mapping[str, str] = frozendict()
    """The node of each `hostPath` volume, by a description."""
    doubtful_claims: Sequence[str] = ()
    """
    PVCs that only cause a warning. Replicated storage such as Longhorn keeps its data on the nodes'
    disks, and its volumes do not show on which. A local PVC can match these nodes, but be in use on
    others.
    """

    @property
    def volumes(self) -> dict[str, str]:
        """The node of each volume that keeps it, by a description."""
        return {**{f"PVC {claim}": node for claim, node in self.claims.items()}, **self.host_paths}


def local_data(
    api: KubernetesApi, disks: Sequence[LocalDisk], volumes: Volumes, others: Sequence[Place]
) -> LocalData:
    """Find the data that is on these disks, and on none of the nodes in `others`."""
    by_name, anywhere = _candidates(volumes)
    claims = {}
    doubtful = {claim for claim in volumes if volumes[claim].driver not in ("", CSI_DRIVER)}
    for disk in disks:
        for claim in sorted(by_name.get(disk.place.name, set()) | anywhere):
            volume = volumes[claim]
            if not disk.holds(claim, volume):
                continue
            if not any(place.suits(volume.node_terms) for place in others):
                claims[claim] = disk.name
            # A directory is never replicated: each node that matches has one of its own.
            elif volume.directory and disk.is_used_elsewhere(api, claim):
                doubtful.add(claim)
            elif volume.directory:
                claims[claim] = disk.name
    return LocalData(
        claims=claims,
        host_paths={path: disk.name for disk in disks for path in disk.host_paths()},
        doubtful_claims=sorted(doubtful - claims.keys()),
    )


@dataclass(frozen=True, kw_only=True)
class LocalDisk:
    """The disk of one node. The node's config is read only if a user volume is in use."""

    name: str
    place: Place
    node: KubeNode | None
    pods: Sequence[Pod]
    config_of: ConfigReader | None

    @cached_property
    def moving_pods(self) -> list[Pod]:
        """The pods that a drain still has to evict."""
        return [pod for pod in self.pods if pod.is_evictable and not pod.is_terminating]

    def holds(self, claim: str, volume: PersistentVolume) -> bool:
        """Return whether the data of a PVC may be on this disk."""
        # Kubernetes deletes an ephemeral PVC together with its pod.
        if any(claim in pod.ephemeral_claims for pod in self.pods):
            return False
        terms = volume.node_terms
        # Look for the node's name under any label key: CSI drivers for local disks use their own.
        is_named = self.place.name in listed_values(terms)
        is_used = any(claim in pod.claims for pod in self.pods)
        is_reachable = self.place.suits(terms) if terms else is_used
        is_here = is_named or (bool(volume.directory) and is_reachable)
        return is_here and not self._is_on_hetzner_volume(volume.directory)

    def is_used_elsewhere(self, api: KubernetesApi, claim: str) -> bool:
        """Return whether the PVC's pods all run on other nodes, and so have their data there."""
        if not (self.node and self.node.is_ready):
            # The pods may have moved away because this node is down.
            return False
        pods = running_pods_in(api, claim.partition("/")[0])
        nodes = {pod.node_name for pod in pods if claim in pod.claims}
        return bool(nodes) and self.name not in nodes

    def host_paths(self) -> Iterator[str]:
        """Describe each `hostPath` that keeps the node."""
        # The pods of a node that is down soon count as terminating, but their data is there.
        is_down = self.node is not None and not self.node.is_ready
        # The pod of a DaemonSet, such as a log collector, keeps only data about its node.
        evictable = [pod for pod in self.pods if pod.is_evictable]
        for pod in evictable if is_down else self.moving_pods:
            for volume in pod.volumes:
                if self._is_in_local_user_volume(volume.host_path):
                    yield f"hostPath {volume.host_path} of pod {pod.qualified_name}"

    def written_volumes(self, pod: Pod, volumes: Volumes) -> Iterator[str]:
        """Describe each volume on this disk that the pod can write to."""
        for volume in pod.writable_volumes:
            if self._is_in_local_user_volume(volume.host_path):
                yield f"hostPath {volume.host_path}"
            claim = f"{pod.namespace}/{volume.claim_name}"
            directory = volumes[claim].directory if claim in volumes else ""
            if directory and not self._is_on_hetzner_volume(directory):
                yield f"PVC {claim}"

    def _is_in_local_user_volume(self, path: str) -> bool:
        return bool(_USER_VOLUME.match(path)) and not self._is_on_hetzner_volume(path)

    def _is_on_hetzner_volume(self, path: str) -> bool:
        if not (mount := _USER_VOLUME.match(path)):
            return False
        if f"ExistingVolumeConfig/{mount[1]}" in self._documents:
            return True
        volume = self._documents.get(f"UserVolumeConfig/{mount[1]}", {})
        selector = volume.get("provisioning", {}).get("diskSelector", {}).get("match", "")
        return bool(_ATTACHED_DISK.search(str(selector)))

    @cached_property
    def _documents(self) -> dict[str, Any]:
        return documents_by_name(self.config_of(self.node) if self.config_of and self.node else "")


def bound_volumes(api: KubernetesApi) -> Volumes:
    volumes = [volume for volume in api.all(PersistentVolume) if volume.phase == "Bound"]
    return {volume.claim.qualified_name: volume for volume in volumes if volume.claim}


def config_reader(
    talosctl: Talosctl, control_planes: Sequence[Endpoint], known: str | None = None
) -> ConfigReader:
    """Prefer a `known` config, because the node may be down. Without one, ask the node."""

    def read(node: KubeNode) -> str:
        if known or not node.internal_address:
            return known or ""
        with suppress(TalosError):
            return TalosNode(talosctl, node.name, node.internal_address, control_planes).config()
        return ""

    return read


def _candidates(volumes: Volumes) -> tuple[Mapping[str, set[str]], set[str]]:
    """
    Return the PVCs by each name in their node affinity, and those that may be on any node's disk.

    With these, no disk is compared with all volumes.
    """
    by_name = defaultdict[str, set[str]](set)
    anywhere = set()
    for claim, volume in volumes.items():
        for name in listed_values(volume.node_terms):
            by_name[name].add(claim)
        if volume.directory and not lists_hostnames(volume.node_terms):
            anywhere.add(claim)
    return by_name, anywhere
