"""Reads the custom labels of a cluster's resources at Hetzner."""

from oxide_components.common.facts.naming import is_reserved_label
from tests.lab.helpers.stacks import Stack

KINDS = (
    "servers",
    "networks",
    "firewalls",
    "primary_ips",
    "placement_groups",
    "load_balancers",
    "ssh_keys",
    "images",
)

DISRUPTIONS = ("reboot-begin", "power-off", "cordon")
"""The kinds of node events that a change of labels must not cause."""


def custom_labels(stack: Stack, *kinds: str, selector: str = "") -> dict[str, dict[str, str]]:
    """The labels that are not Oxide's, by kind and name of the resource."""
    selector = ",".join(filter(None, (f"cluster={stack.name}", selector)))
    return {
        f"{kind} {resource.name or resource.id}": {
            key: value for key, value in resource.labels.items() if not is_reserved_label(key)
        }
        for kind in kinds or KINDS
        for resource in getattr(stack.cloud, kind).get_all(label_selector=selector)
    }
