"""Finds the data that pods keep on a node's own disk, which is erased with the node."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import running_pods_in
from oxide_components.clients.kubernetes.objects import (
    KubeNode,
    claims_of,
    ephemeral_claims_of,
    qualified_name,
)
from oxide_components.clients.kubernetes.scheduling import Place, Pod, demands, volume_terms
from oxide_components.clients.talos.node_api import TalosNode
from oxide_components.clients.talos.talosctl import Talosctl, TalosError
from oxide_components.cluster.machine_config.config_diff import documents_by_name
from oxide_components.common.facts.nodes import Endpoint

Claim = tuple[str, str]
"""Namespace and name of a PVC."""

ConfigReader = Callable[[KubeNode], str]
"""Returns a node's machine config, or "" if that is not known."""

_USER_VOLUME: Final = re.compile(r"/var/mnt/([^/]+)")

_ATTACHED_DISK: Final = re.compile(r"Volume|!\s*system_disk|/dev/sd[b-z]")
"""Matches a disk selector for a Hetzner volume: its ID or model, or a disk besides the first."""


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


@dataclass(frozen=True, kw_only=True)
class LocalDisk:
    """The disk of one node. The node's config is read only if a user volume is in use."""

    place: Place
    node: KubeNode | None
    config_of: ConfigReader | None

    def claims(
        self, pods: Sequence[Pod], volumes: Mapping[Claim, Any], others: Sequence[Place]
    ) -> Iterator[Claim]:
        """Yield the PVCs whose data may be on this disk and on no other node's."""
        used = {claim for pod in pods for claim in claims_of(pod)}
        # Exclude ephemeral PVCs: Kubernetes deletes them together with their pods.
        ephemeral = {claim for pod in pods for claim in ephemeral_claims_of(pod)}
        for claim in sorted(volumes.keys() - ephemeral):
            terms = volume_terms(volumes[claim])
            # Look for the node's name in the volume's node affinity under any label key, because
            # CSI drivers for local disks use their own labels.
            is_named = any(
                demand["operator"] == "In" and self.place.name in demand["values"]
                for term in terms
                for demand in demands(term)
            )
            path = _path_of(volumes[claim])
            is_reachable = self.place.suits(terms) if terms else claim in used
            is_here = is_named or (path is not None and is_reachable)
            # A path is never replicated: each node that matches has a directory of its own.
            is_replicated = path is None and any(place.suits(terms) for place in others)
            if is_here and not (is_replicated or self._is_on_hetzner_volume(path or "")):
                yield claim

    def is_used_elsewhere(self, api: KubernetesApi, claim: Claim) -> bool:
        """Return whether the PVC's pods all run on other nodes, and so have their data there."""
        if not (self.node and self.node.is_ready):
            # The pods may have moved away because this node is down.
            return False
        pods = running_pods_in(api, claim[0])
        nodes = {pod["spec"]["nodeName"] for pod in pods if claim in claims_of(pod)}
        return bool(nodes) and self.node.name not in nodes

    def host_paths(self, pods: Sequence[Pod]) -> Iterator[str]:
        """Describe each `hostPath` of these pods that is in a user volume on this disk."""
        for pod in pods:
            for volume in pod.get("spec", {}).get("volumes") or ():
                path = volume.get("hostPath", {}).get("path", "")
                if self._is_in_local_user_volume(path):
                    yield f"hostPath {path} of pod {qualified_name(pod)}"

    def written_volumes(self, pod: Pod, volumes: Mapping[Claim, Any]) -> Iterator[str]:
        """Describe each volume on this disk that the pod can write to."""
        for volume in _writable_volumes(pod):
            if self._is_in_local_user_volume(path := volume.get("hostPath", {}).get("path", "")):
                yield f"hostPath {path}"
            source = volume.get("persistentVolumeClaim", {})
            claim = pod["metadata"]["namespace"], source.get("claimName", "")
            if claim in volumes and not source.get("readOnly"):
                path = _path_of(volumes[claim])
                if path is not None and not self._is_on_hetzner_volume(path):
                    yield f"PVC {'/'.join(claim)}"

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


def _path_of(volume: Mapping[str, Any]) -> str | None:
    """Return the directory of a `local` or `hostPath` PersistentVolume, and None for others."""
    source = volume["spec"].get("local", volume["spec"].get("hostPath"))
    return None if source is None else str(source.get("path", ""))


def _writable_volumes(pod: Pod) -> list[Any]:
    spec = pod.get("spec", {})
    names = {
        mount["name"]
        for container in [*spec.get("initContainers", ()), *spec.get("containers", ())]
        for mount in container.get("volumeMounts") or ()
        if not mount.get("readOnly")
    }
    return [volume for volume in spec.get("volumes") or () if volume.get("name") in names]
