"""Writes the commands that bind a volume to its PVC again. None of them deletes a volume."""

import json
import shlex
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from hcloud.volumes import BoundVolume

from oxide_components.clients.kubernetes.objects import qualified_name
from oxide_components.clients.kubernetes.scheduling import LOCATION
from oxide_components.commands.survey.inventory import KubernetesInventory, Manifest
from oxide_components.common.formats.paths import value_at
from oxide_components.provider.addons.addon_guard import CSI_DRIVER

PAGE: Final = "docs/restore.md#a-volume-has-lost-its-pvc"
_SECRET_PARAMETER: Final = "csi.storage.k8s.io/node-publish-secret-"
_BINDING_PREFIXES: Final = (
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "volume.beta.kubernetes.io/",
)
_RETAIN: Final = {"spec": {"persistentVolumeReclaimPolicy": "Retain"}}


@dataclass(frozen=True, kw_only=True)
class UnboundVolume:
    volume: BoundVolume
    claim: str
    """The `namespace/name` of the PVC whose data it has."""
    live_claim: Manifest | None
    """The PVC that has this name now."""
    recorded_claim: Manifest | None
    """The original PVC, if the state has it."""
    reservation: Manifest | None
    """Its PV, if it has one that waits for the PVC."""

    @property
    def claim_spec(self) -> Manifest:
        """What is known of its StorageClass and modes. Those of an earlier PVC can differ."""
        created = value_at(self.live_claim, "metadata.creationTimestamp")
        is_later = created and datetime.fromisoformat(created) >= self.volume.created
        later_claim = self.live_claim if is_later else None
        return value_at(self.reservation or self.recorded_claim or later_claim, "spec") or {}

    @property
    def pv_name(self) -> str:
        return self.volume.labels["pv-name"]

    @property
    def other_pv(self) -> str | None:
        name: str | None = value_at(self.live_claim, "spec.volumeName")
        return None if name == self.pv_name else name


def binding_advice(kubernetes: KubernetesInventory, unbound: UnboundVolume) -> str:
    if unbound.reservation and not unbound.other_pv:
        return _reservation_advice(unbound)
    classes = kubernetes.storage_classes
    class_name = unbound.claim_spec.get("storageClassName")
    if not classes or (class_name and class_name not in classes):
        return f"create its StorageClass, then run `oxide diagnose` again ({PAGE})"

    commands = {name: _command(kubernetes, unbound, classes[name]) for name in classes}
    if class_name:
        step = f"run `{commands[class_name]}`"
    else:
        # Hetzner does not know whether a volume is encrypted.
        choices = ". ".join(f"For {name}: `{command}`" for name, command in commands.items())
        step = f"run the command for the StorageClass that it was created with. {choices}"
    if unbound.other_pv:
        step += ". This recreates the PVC, deletes its pods, and keeps its current volume"
    return f"if this volume has the data that the PVC needs, {step}. Otherwise see {PAGE}"


def _reservation_advice(unbound: UnboundVolume) -> str:
    advice = "a PV reserves it for a PVC of exactly that name"
    annotations = value_at(unbound.recorded_claim, "metadata.annotations") or {}
    if "pulumi.com/autonamed" in annotations:
        advice += ". Pulumi would generate another, so set it as metadata.name in your program"
    return f"{advice} ({PAGE})"


def claim_deletion(kubernetes: KubernetesInventory, claim: str) -> str:
    """Delete the pods too, because Kubernetes keeps a PVC while they exist."""
    namespace, _, name = claim.partition("/")
    pods = [f"pod/{pod}" for pod in kubernetes.consumers.get(claim, ())]
    return shlex.join(
        ["kubectl", "-n", namespace, "delete", f"pvc/{name}", *pods, "--ignore-not-found"]
    )


def _command(
    kubernetes: KubernetesInventory, unbound: UnboundVolume, storage_class: Manifest
) -> str:
    commands = []
    if unbound.volume.server:
        commands.append(f"hcloud volume detach {unbound.volume.id}")
    if not unbound.reservation:
        commands.append(f"echo {_argument(_pv(unbound, storage_class))} | kubectl create -f -")
    if unbound.other_pv:
        commands += _claim_replacement(kubernetes, unbound, qualified_name(storage_class))
    return " && ".join(commands)


def _claim_replacement(
    kubernetes: KubernetesInventory, unbound: UnboundVolume, class_name: str
) -> list[str]:
    """A bound PVC cannot change its PV. Save a copy, because Helm would not create it again."""
    namespace, _, name = unbound.claim.partition("/")
    annotations = value_at(unbound.live_claim, "metadata.annotations") or {}
    of_binding = (key for key in annotations if key.startswith(_BINDING_PREFIXES))
    metadata = {"uid": None, "resourceVersion": None, "annotations": dict.fromkeys(of_binding)}
    patch = _argument(
        {"metadata": metadata, "spec": {"volumeName": None, "storageClassName": class_name}}
    )
    file = f"pvc-{unbound.volume.id}.yaml"
    return [
        f"kubectl patch pv {shlex.quote(str(unbound.other_pv))} -p {_argument(_RETAIN)}",
        f"kubectl -n {namespace} patch pvc {name} --type=merge -p {patch} "
        f"--dry-run=client --show-managed-fields -o yaml > {file}",
        claim_deletion(kubernetes, unbound.claim),
        f"kubectl apply -f {file}",
        # Return the fields to their managers, whose next change would otherwise conflict.
        f"kubectl patch -f {file} --type=merge --patch-file {file}",
        f"rm {file}",
    ]


def _pv(unbound: UnboundVolume, storage_class: Manifest) -> Manifest:
    volume = unbound.volume
    namespace, _, name = unbound.claim.partition("/")
    location = {"key": LOCATION, "operator": "In", "values": [volume.location.name]}
    annotations = {"pv.kubernetes.io/provisioned-by": CSI_DRIVER}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": unbound.pv_name, "annotations": annotations},
        "spec": {
            "claimRef": {"namespace": namespace, "name": name},
            "storageClassName": qualified_name(storage_class),
            "persistentVolumeReclaimPolicy": "Retain",
            "capacity": {"storage": f"{volume.size}Gi"},
            "accessModes": unbound.claim_spec.get("accessModes", ["ReadWriteOnce"]),
            "volumeMode": unbound.claim_spec.get("volumeMode", "Filesystem"),
            "mountOptions": storage_class.get("mountOptions", []),
            "csi": _csi_source(unbound, storage_class.get("parameters") or {}),
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [location]}]}},
        },
    }


def _csi_source(unbound: UnboundVolume, parameters: Manifest) -> Manifest:
    source: dict[str, Any] = {
        "driver": CSI_DRIVER,
        "volumeHandle": str(unbound.volume.id),
        "fsType": parameters.get("csi.storage.k8s.io/fstype") or parameters.get("fsType", "ext4"),
    }
    if f"{_SECRET_PARAMETER}name" in parameters:
        source["nodePublishSecretRef"] = {
            key: _expanded(parameters.get(_SECRET_PARAMETER + key, ""), unbound)
            for key in ("namespace", "name")
        }
    return source


def _expanded(template: str, unbound: UnboundVolume) -> str:
    """A StorageClass can name a different Secret for each PVC."""
    namespace, _, name = unbound.claim.partition("/")
    text = template.replace("${pvc.namespace}", namespace).replace("${pvc.name}", name)
    return text.replace("${pv.name}", unbound.pv_name)


def _argument(value: Manifest) -> str:
    """Keep the spaces: the filter of the output omits compact JSON as a quoted object."""
    return shlex.quote(json.dumps(value))
