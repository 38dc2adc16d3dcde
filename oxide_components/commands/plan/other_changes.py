"""
Describes, for `oxide plan`, the planned changes to resources other than nodes, such as firewalls
and Helm releases.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from oxide_components.clients.hetzner.api import SERVER
from oxide_components.cluster.state.preview import Step
from oxide_components.cluster.state.records import AutoscaledPoolRecord, BootstrapRecord
from oxide_components.cluster.state.resource_types import RELEASE_TYPE, ResourceType

_NOUNS: Final = {
    ResourceType.GATEWAY_API: "Gateway API CRDs",
    ResourceType.IPSEC_KEY: "IPsec key",
    ResourceType.PASSPHRASE: "passphrase for volumes",
    ResourceType.SSH_KEY: "SSH key",
    ResourceType.TALOS_IMAGE: "Talos image",
    "talos:machine/secrets:Secrets": "cluster secrets",
    "talos:cluster/kubeconfig:Kubeconfig": "kubeconfig",
    RELEASE_TYPE: "Helm release",
    "hcloud:index/primaryIp:PrimaryIp": "primary IP",
    "hcloud:index/rdns:Rdns": "reverse DNS record",
    "hcloud:index/networkSubnet:NetworkSubnet": "subnet",
}
"""
The display name of each resource type in `oxide plan`. Oxide's other resource types only order or
validate changes, so the plan does not list them.
"""


@dataclass(frozen=True)
class OtherChange:
    text: str
    is_creation: bool = False


def other_changes(changed: Mapping[str, Step], nodes: Collection[str]) -> list[OtherChange]:
    """
    Return a phrase such as "update firewall prod-worker" for each preview step in `changed`, which
    is keyed by URN. Oxide's internal resources are left out. So are the new and deleted servers of
    `nodes`, which the plan's table shows.
    """
    others = {urn: step for urn, step in changed.items() if not _is_in_table(step, nodes)}
    return list(dict.fromkeys(_changes(others)))


def _is_in_table(step: Step, nodes: Collection[str]) -> bool:
    return step.kind == SERVER and step.op != "update" and step.object_name in nodes


def with_creations_counted(changes: Sequence[OtherChange]) -> list[str]:
    """Return the phrases, with a number in place of more than three new resources."""
    kept = [change.text for change in changes if not change.is_creation]
    created = len(changes) - len(kept)
    if created > 3:
        return [*kept, f"create {created} resources"]
    return [change.text for change in changes]


def _changes(changed: Mapping[str, Step]) -> Iterator[OtherChange]:
    for urn, step in changed.items():
        if step.kind == ResourceType.BOOTSTRAP and step.new(BootstrapRecord).restore_from:
            yield OtherChange("restore etcd from the snapshot if etcd has no data")
        elif (step.kind, step.op) == (ResourceType.RELEASE_DRIFT, "update"):
            yield OtherChange("repair Helm releases that were changed outside Pulumi")
        elif step.kind == ResourceType.AUTHORITIES and step.op != "delete":
            yield OtherChange(
                "update the credentials (CA rotation or renewal of client certificates)"
            )
        elif (step.kind, step.op) == (ResourceType.AUTOSCALED_POOL, "delete"):
            pool = step.old(AutoscaledPoolRecord).pool
            yield OtherChange(f"delete autoscaled pool {pool} with its nodes")
        elif step.unknown_with and step.op == "delete":
            yield OtherChange(f"unknown changes of {step.unknown_with}")
        elif noun := noun_of(step.kind):
            text = f"{_verb(step)} {noun} {_name(urn, step)}".rstrip()
            yield OtherChange(text, is_creation=step.op == "create")


def _verb(step: Step) -> str:
    if step.op == "delete" and step.is_retained:
        return "stop managing"
    return "replace" if step.is_replacement else step.op


def noun_of(kind: str) -> str:
    """
    Return the display name of a resource type, or "" if `oxide plan` does not list changes to
    resources of that type.
    """
    package, _, name = kind.split(":")
    if kind in _NOUNS:
        return _NOUNS[kind]
    if package == "oxide":
        return ""
    return re.sub(r"(?<=.)([A-Z])", r" \1", name).lower() if package == "hcloud" else name


def _name(urn: str, step: Step) -> str:
    """
    Return the name that a resource has at Hetzner or in Kubernetes.

    If that name is missing or unknown, return the Pulumi name for a resource that the user
    declared, and "" for a resource inside an Oxide component.
    """
    if step.object_name:
        return step.object_name
    _, _, types, resource_name = urn.split("::", 3)
    return "" if "oxide:index:" in types else resource_name
