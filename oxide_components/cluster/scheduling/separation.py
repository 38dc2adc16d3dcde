"""Finds the pods that a drain would move away from their data, and says how to pin them."""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from oxide_components.clients.kubernetes.api import KubernetesApi
from oxide_components.clients.kubernetes.drain import running_pods_in
from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.clients.kubernetes.scheduling import HOST, Place, Pod, Taint, avoids_replicas
from oxide_components.clients.kubernetes.unschedulable import controller_of
from oxide_components.cluster.storage.local_data import Claim, LocalDisk
from oxide_components.errors import listed


@dataclass(frozen=True, kw_only=True)
class Separation:
    """A pod that writes to its node's disk, and whose replacement can start on another node."""

    pod: Pod
    hostname: str
    volumes: Sequence[str]
    has_replicas_elsewhere: bool
    taints: Sequence[Taint]
    """Those of the pod's node that its replacement would not tolerate."""
    needs_uncordon: bool

    def __str__(self) -> str:
        return f"pod {qualified_name(self.pod)} ({', '.join(self.volumes)})"

    @property
    def fix(self) -> str:
        name = qualified_name(self.pod)
        if self.has_replicas_elsewhere:
            # A nodeSelector would move the other replicas away from their data.
            return f"give each replica of {name} a local PersistentVolume (docs/storage.md)"
        if not (workload := _workload_of(self.pod)):
            return f"let {name} finish, or give it the nodeSelector {HOST}: {self.hostname}"
        patch: dict[str, Any] = {"template": {"spec": self._pinned_spec}}
        if workload.startswith("deployment"):
            # A rolling update would start a second writer beside the first.
            patch["strategy"] = {"type": "Recreate", "rollingUpdate": None}
        text = json.dumps({"spec": patch}, separators=(",", ":"))
        command = f"kubectl -n {self.pod['metadata']['namespace']} patch {workload} -p '{text}'"
        if self.needs_uncordon:
            return f"run `kubectl uncordon {self.pod['spec']['nodeName']}`, then `{command}`"
        return f"run `{command}`"

    @property
    def _pinned_spec(self) -> dict[str, Any]:
        spec: dict[str, Any] = {"nodeSelector": {HOST: self.hostname}}
        if self.taints:
            # A patch replaces the whole list.
            added = [{"key": taint["key"], "operator": "Exists"} for taint in self.taints]
            spec["tolerations"] = [*self.pod["spec"].get("tolerations", ()), *added]
        return spec


def separation_of(
    api: KubernetesApi,
    pod: Pod,
    disk: LocalDisk,
    volumes: Mapping[Claim, Any],
    targets: Collection[Place],
) -> Separation | None:
    """Return None if the pod has no data on the disk, or can start on none of the `targets`."""
    if not (targets and (written := [*disk.written_volumes(pod, volumes)])):
        return None
    pods = running_pods_in(api, pod["metadata"]["namespace"])
    replicas = [other for other in pods if controller_of(other) == controller_of(pod)]
    taken = {replica["spec"]["nodeName"] for replica in replicas} - {pod["spec"].get("nodeName")}
    if avoids_replicas(pod) and all(target.name in taken for target in targets):
        return None
    return Separation(
        pod=pod,
        hostname=disk.place.name,
        volumes=written,
        has_replicas_elsewhere=bool(taken),
        taints=disk.place.lasting_taints_for(pod),
        needs_uncordon=bool(disk.node and disk.node.is_cordoned),
    )


def separation_reason(node: str, separations: Sequence[Separation]) -> str:
    fixes = dict.fromkeys(separation.fix for separation in separations)
    return (
        f"{node} cannot be drained: {listed([*map(str, separations)])} would start on another "
        f"node, without the data on the disk of {node}. To keep each pod with its data, "
        f"{', and '.join(fixes)}. Make the same change in the workload's manifest. If the data is "
        "disposable, use an emptyDir instead. If your program declares the workload, apply its "
        "change first, in an update that does not restart the node"
    )


def _workload_of(pod: Pod) -> str | None:
    """Return the kind and name of the pod's Deployment or StatefulSet, as kubectl takes them."""
    metadata = pod["metadata"]
    owner = next(owner for owner in metadata["ownerReferences"] if owner.get("controller"))
    revision = (metadata.get("labels") or {}).get("pod-template-hash")
    if owner["kind"] == "ReplicaSet" and revision:
        return f"deployment {owner['name'].removesuffix(f'-{revision}')}"
    return f"statefulset {owner['name']}" if owner["kind"] == "StatefulSet" else None
