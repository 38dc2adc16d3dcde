"""The labels with which Hetzner's driver records a volume's cluster and PVC."""

from dataclasses import dataclass
from typing import Final, Self

from hcloud.volumes import BoundVolume

from oxide_components.cluster.hetzner.verify_objects import is_test_volume
from oxide_components.common.facts.naming import LABEL_CLUSTER, LABEL_NETWORK

GENERATED_SUFFIX: Final = "-[0-9a-f]{8}"
"""The pattern of what Pulumi appends to a resource's name to name its object."""

_LABEL_LENGTH: Final = 63
_SHORTEST_SHORTENED: Final = 61
"""The driver labels a volume with the last 63 characters of a name, without leading dashes."""

_DRIVER_LABELS: Final = frozenset({"pv-name", "pvc-name", "pvc-namespace"})


@dataclass(frozen=True, order=True)
class OwnerLabels:
    """The cluster that a volume's labels name."""

    cluster: str
    network_id: str

    @classmethod
    def of(cls, volume: BoundVolume) -> Self | None:
        """Only Oxide's driver adds the network's ID. A user's own can add a label `cluster`."""
        network_id = volume.labels.get(LABEL_NETWORK, "")
        if LABEL_CLUSTER in volume.labels and network_id.isdigit():
            return cls(volume.labels[LABEL_CLUSTER], network_id)
        return None

    @property
    def labels(self) -> dict[str, str]:
        return {LABEL_CLUSTER: self.cluster, LABEL_NETWORK: self.network_id}


def is_of_driver(volume: BoundVolume) -> bool:
    """Return whether it was created for a PVC. Removing the label `pvc-name` gives that up."""
    return volume.labels.keys() >= _DRIVER_LABELS and not is_test_volume(volume)


def labelled_pv(volume: BoundVolume) -> str:
    return str(volume.labels.get("pv-name", ""))


def labelled_claim(volume: BoundVolume) -> str:
    return f"{volume.labels['pvc-namespace']}/{volume.labels['pvc-name']}"


def claim_uid(volume: BoundVolume) -> str:
    return labelled_pv(volume).removeprefix("pvc-")


def may_be_shortened(volume: BoundVolume) -> bool:
    """Return whether the label may have only the end of the PVC's name."""
    return len(volume.labels["pvc-name"]) >= _SHORTEST_SHORTENED


def as_labelled(claim: str) -> str:
    """Return the `labelled_claim` of a volume of the PVC `namespace/name`."""
    namespace, _, name = claim.partition("/")
    return f"{namespace}/{name[-_LABEL_LENGTH:].lstrip('-.')}"
