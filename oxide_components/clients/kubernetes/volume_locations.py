"""Read where Hetzner's CSI driver has created a volume."""

from .scheduling import LOCATION
from .volumes import PersistentVolume


def locations_of(volume: PersistentVolume) -> set[str]:
    demands = [*term.get("matchExpressions", ()) for term in volume.node_terms]
    return {*demand["values"] for demand in demands if demand["key"] == LOCATION}
