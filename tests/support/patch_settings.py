"""Builders for the settings of machine config patches and firewall rules."""

from typing import Any

EVERYWHERE = ["0.0.0.0/0", "::/0"]
OLDER_TALOS = {"talosVersion": "v1.13.13"}


def patches(*entries: Any, place: str = "all") -> dict[str, Any]:
    return {f"talos.patches.{place}": list(entries)}


def exempt(**lists: Any) -> dict[str, Any]:
    plugin = {"name": "PodSecurity", "configuration": {"exemptions": lists}}
    return {"cluster": {"apiServer": {"admissionControl": [plugin]}}}


def document(kind: str, **fields: Any) -> dict[str, Any]:
    return {"apiVersion": "v1alpha1", "kind": kind, **fields}


def volume(name: str) -> dict[str, Any]:
    return document("VolumeConfig", name=name, provisioning={"maxSize": "10GB"})


def outbound(*traffic: str, **overrides: Any) -> dict[str, Any]:
    rules = [
        dict(zip(("protocol", "port"), protocol_port.split(), strict=True))
        for protocol_port in traffic
    ]
    common = {"direction": "out", "destinationCidrs": EVERYWHERE, **overrides}
    return {"firewall.rules": [{**rule, **common} for rule in rules]}


def inbound(protocol: str, port: str, sources: list[str] = EVERYWHERE) -> dict[str, Any]:
    return {"firewall.rules": [{"protocol": protocol, "port": port, "sourceCidrs": sources}]}


WEB = ("tcp 443", "tcp 53", "udp 53")

TAINT = {"key": "a", "effect": "NoSchedule"}
TAINTS = {"machine": {"kubelet": {"extraConfig": {"registerWithTaints": [TAINT]}}}}
