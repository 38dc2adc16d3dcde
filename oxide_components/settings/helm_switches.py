"""The switches, Helm values such as `hubble.ui.enabled`, that belong to each mode of Cilium."""

from collections.abc import Mapping
from typing import Final

type Switches = Mapping[str, object]
"""Helm values by their dotted paths."""

POD_ROUTES: Final = "HCLOUD_NETWORK_ROUTES_ENABLED"
"""The cloud controller's environment variable that enables a pod route for each node."""


def _on_or_off(path: str) -> dict[object, Switches]:
    return {False: {path: False}, True: {path: True}}


def _hubble(*, agent: bool = True, relay: bool = False, ui: bool = False) -> Switches:
    return {"hubble.enabled": agent, "hubble.relay.enabled": relay, "hubble.ui.enabled": ui}


MODES: Final[Mapping[str, Mapping[object, Switches]]] = {
    "routingMode": {"tunnel": {"routingMode": "tunnel"}, "native": {"routingMode": "native"}},
    "encryption": {
        "none": {"encryption.enabled": False},
        # IPsec precedes WireGuard, because it is the chart's default type.
        "ipsec": {"encryption.enabled": True, "encryption.type": "ipsec"},
        "wireguard": {"encryption.enabled": True, "encryption.type": "wireguard"},
    },
    "hubble": {
        "off": _hubble(agent=False),
        "metrics": _hubble(),
        "relay": _hubble(relay=True),
        "ui": _hubble(relay=True, ui=True),
    },
    "gatewayApi": _on_or_off("gatewayAPI.enabled"),
    "egressGateway": _on_or_off("egressGateway.enabled"),
    "bandwidthManager": _on_or_off("bandwidthManager.enabled"),
    "nodeIpam": _on_or_off("nodeIPAM.enabled"),
}
"""For each key under `cilium`, its possible values and the switches that each of them sets."""


def switch_paths(key: str) -> list[str]:
    return list(dict.fromkeys([*switches for switches in MODES[key].values()]))
