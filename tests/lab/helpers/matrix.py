"""
A matrix of stacks that together cover every allowed pair of setting values.

The table is a covering array of strength two. It was found by simulated annealing over valid random
rows, with as few large control planes as the four kinds of add-ons permit.
tests/repo/test_lab_matrix.py counts its pairs.
"""

from collections.abc import Mapping
from itertools import combinations
from pathlib import Path
from typing import Any

from tests.lab.helpers import addons

_TABLE = """
id  controlPlanes workers balancer hostname access  network routing encryption hubble  gateway egress bandwidth nodeIpam addons  ipv6 rdns deleteVolumes
m01 1             0       private  yes      private given   tunnel  wireguard  metrics yes     yes    -         -        none    -    -    -
m02 1             0       public   -        public  given   tunnel  none       off     yes     yes    -         -        storage yes  -    -
m03 1             1       public   -        public  own     native  wireguard  relay   -       -      yes       yes      cloud   yes  yes  -
m04 1             1       none     yes      public  given   tunnel  ipsec      metrics -       yes    -         yes      all     yes  yes  yes
m05 1             2       public   yes      private given   native  ipsec      off     -       yes    yes       -        cloud   -    -    -
m06 1             2       private  -        workers given   tunnel  ipsec      relay   yes     yes    yes       -        none    yes  -    -
m07 1             2       none     -        workers given   native  wireguard  ui      -       yes    yes       -        all     -    -    -
m08 3             0       none     yes      private own     tunnel  ipsec      relay   -       yes    -         -        storage -    -    yes
m09 3             1       private  -        private own     tunnel  ipsec      ui      -       yes    yes       -        storage -    -    yes
m10 3             1       public   yes      public  given   tunnel  none       ui      yes     -      -         -        none    yes  -    -
m11 3             2       private  yes      public  own     native  wireguard  off     yes     -      yes       yes      all     -    -    yes
m12 3             2       none     -        workers given   native  none       metrics yes     yes    -         -        cloud   -    yes  -
m13 5             0       public   yes      private given   native  none       relay   yes     -      yes       -        all     -    -    yes
m14 5             0       private  yes      public  own     tunnel  none       ui      -       yes    -         yes      cloud   yes  yes  -
m15 5             1       none     yes      workers own     tunnel  ipsec      off     -       -      -         -        none    yes  yes  -
m16 5             2       public   -        workers own     tunnel  wireguard  metrics yes     -      yes       -        storage -    yes  yes
"""

Row = Mapping[str, str]
"""Value of each axis; `id` is the name of the stack."""

_HEAD, *_LINES = (line.split() for line in _TABLE.strip().splitlines())

ROWS: tuple[Row, ...] = tuple(dict(zip(_HEAD, line, strict=True)) for line in _LINES)

AXES: Mapping[str, tuple[str, ...]] = {
    "controlPlanes": ("1", "3", "5"),
    "workers": ("0", "1", "2"),
    "balancer": ("none", "private", "public"),
    "hostname": ("-", "yes"),
    "access": ("public", "workers", "private"),
    "network": ("own", "given"),
    "routing": ("tunnel", "native"),
    "encryption": ("none", "wireguard", "ipsec"),
    "hubble": ("off", "metrics", "relay", "ui"),
    "gateway": ("-", "yes"),
    "egress": ("-", "yes"),
    "bandwidth": ("-", "yes"),
    "nodeIpam": ("-", "yes"),
    "addons": ("none", "cloud", "storage", "all"),
    "ipv6": ("-", "yes"),
    "rdns": ("-", "yes"),
    "deleteVolumes": ("-", "yes"),
}
"""
Values of each axis. `access` selects the private nodes (`workers`: only the workers). `network`
says whether the network already existed.
"""

ADDONS: Mapping[str, tuple[str, ...]] = {
    "none": (),
    "cloud": ("cloudController",),
    "storage": ("csi", "metricsServer"),
    "all": ("cloudController", "csi", "metricsServer"),
}

IMPOSSIBLE = (
    # Validation rejects these: no controller would create the routes or know the nodes' public IPs.
    ("routing", "native", "addons", ("none", "storage")),
    ("nodeIpam", "yes", "addons", ("none", "storage")),
    ("nodeIpam", "yes", "access", ("workers", "private")),
    # Validation rejects the first pair too. The others would have no effect.
    ("access", "private", "rdns", ("yes",)),
    ("access", "private", "ipv6", ("yes",)),
    ("access", "workers", "workers", ("0",)),
    ("deleteVolumes", "yes", "addons", ("none", "cloud")),
)
"""Excluded pairs: an axis and its value, then another axis and its incompatible values."""

FIRST_ROWS = ("m03", "m06")
"""
Small rows that differ in most axes and cover what no other lab test does.

They have native routing, IPv6 and reverse DNS; and private workers in an existing network with the
Gateway API.
"""

NAT = {"own": "10.0.2.2", "given": "10.0.4.2"}
"""IP address of the NAT gateway. In an existing network, it is in the owner's own subnet."""


def pairs(row: Row) -> set[tuple[str, str, str, str]]:
    """Every pair of axes with their values."""
    return {(axis, row[axis], other, row[other]) for axis, other in combinations(AXES, 2)}


def possible_pairs() -> set[tuple[str, str, str, str]]:
    """Pairs of values that some stack could have."""
    return {
        (axis, value, other, other_value)
        for axis, other in combinations(AXES, 2)
        for value in AXES[axis]
        for other_value in AXES[other]
        if not _excluded({axis: value, other: other_value})
    }


def nodes(row: Row) -> list[str]:
    """Names of the nodes, sorted."""
    return [
        *(f"{row['id']}-cp-{index + 1}" for index in range(int(row["controlPlanes"]))),
        *(f"{row['id']}-worker-{index + 1}" for index in range(int(row["workers"]))),
    ]


def network_name(row: Row) -> str:
    """Name of the Hetzner network."""
    return f"{row['id']}-company" if row["network"] == "given" else row["id"]


def hostname(row: Row) -> str:
    """The API's hostname for users. It has no DNS record, so it does not resolve."""
    return f"api.{row['id']}.example.com"


def settings(row: Row, network_id: int | None, gateway_manifest: Path) -> dict[str, Any]:
    """
    Settings of the stack.

    Args:
        network_id: ID of the existing network, if the row uses one.
        gateway_manifest: File with the Gateway API CRDs.
    """
    values: dict[str, Any] = {
        "controlPlanes": row["controlPlanes"],
        "workers": row["workers"],
        "api.loadBalancer": row["balancer"],
        "cilium.routingMode": row["routing"],
        "cilium.encryption": row["encryption"],
        "cilium.hubble": row["hubble"],
        "addons": {name: addons.ADDON_SETTINGS[name] for name in ADDONS[row["addons"]]},
    }
    switches = {
        "api.allowPublic": row["balancer"] == "public",
        "cilium.gatewayApi": row["gateway"] == "yes",
        "cilium.egressGateway": row["egress"] == "yes",
        "cilium.bandwidthManager": row["bandwidth"] == "yes",
        "cilium.nodeIpam": row["nodeIpam"] == "yes",
        "network.ipv6": row["ipv6"] == "yes",
        "deleteVolumes": row["deleteVolumes"] == "yes",
    }
    values |= {key: str(on).lower() for key, on in switches.items()}
    if row["hostname"] == "yes":
        values["apiHostname"] = hostname(row)
    if row["gateway"] == "yes":
        values["cilium.gatewayApiManifest"] = str(gateway_manifest)
    if row["rdns"] == "yes":
        values["network.rdns"] = "{name}.example.com"
    if row["routing"] == "native":
        values |= {
            "network.cidr": network_range(row),
            "podCidr": "10.0.128.0/20",
            "serviceCidr": "10.96.0.0/16",
        }
    if network_id is not None:
        values["network.id"] = str(network_id)
    return values | _exposure(row)


def network_range(row: Row) -> str:
    """The network's CIDR. With native routing, it includes the pod CIDR."""
    return "10.0.0.0/16" if row["routing"] == "native" else "10.0.0.0/21"


def has_existing_route(row: Row) -> bool:
    """Whether the network has a default route before the cluster is created."""
    return row["access"] == "private" and row["network"] == "given"


def needs_gateway(row: Row) -> bool:
    """Whether some nodes get to the internet through a NAT gateway only."""
    return row["access"] != "public"


def _exposure(row: Row) -> dict[str, Any]:
    if row["access"] == "public":
        return {}
    public = {"network.publicNodes": "none" if row["access"] == "private" else "controlPlanes"}
    return (
        public if has_existing_route(row) else {**public, "network.natGateway": NAT[row["network"]]}
    )


def _excluded(values: Row) -> bool:
    return any(
        values.get(axis) == value and values.get(other) in others
        for axis, value, other, others in IMPOSSIBLE
    )
