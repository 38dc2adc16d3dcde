"""
A mypy plugin that gives the objects of Hetzner's responses their real field types.

hcloud uses one class for requests and responses, so it declares every field as optional. It also
accepts any attribute name, because `__getattr__` loads an incomplete object. All other types and
signatures are hcloud's own.
"""

from collections.abc import Callable
from functools import partial

from mypy.plugin import AttributeContext, Plugin
from mypy.typeops import make_simplified_union
from mypy.types import Instance, NoneType, Type, UnionType, get_proper_type

NEVER_NULL = {
    "BoundFirewall": ("id", "name", "labels", "rules"),
    "BoundImage": ("id", "labels", "architecture", "disk_size", "status"),
    "BoundLoadBalancer": (
        "id",
        "name",
        "labels",
        "created",
        "load_balancer_type",
        "location",
        "private_net",
        "protection",
        "public_net",
    ),
    "BoundLoadBalancerType": ("name",),
    "BoundLocation": ("name", "network_zone"),
    "BoundNetwork": ("id", "name", "labels", "ip_range", "protection", "routes", "subnets"),
    "BoundPlacementGroup": ("id", "name", "labels"),
    "BoundPrimaryIP": ("id", "name", "labels", "ip", "location", "protection"),
    "BoundServer": (
        "id",
        "name",
        "labels",
        "location",
        "primary_disk_size",
        "private_net",
        "protection",
        "public_net",
        "server_type",
    ),
    "BoundServerType": ("name", "architecture", "cores", "disk", "memory"),
    "BoundSSHKey": ("id", "name", "labels", "public_key"),
    "BoundVolume": ("id", "name", "labels", "created", "location", "protection", "size"),
    "FirewallResourceLabelSelector": ("selector",),
}
"""Add only fields that https://docs.hetzner.cloud lists as required and not nullable."""


class HcloudPlugin(Plugin):
    def get_attribute_hook(self, fullname: str) -> Callable[[AttributeContext], Type] | None:
        if not fullname.startswith("hcloud."):
            return None
        return partial(_field_type, fullname.rpartition(".")[2])


def _field_type(field: str, context: AttributeContext) -> Type:
    declared = get_proper_type(context.default_attr_type)
    owners = context.type.items if isinstance(context.type, UnionType) else [context.type]
    classes = [owner.type for owner in map(get_proper_type, owners) if isinstance(owner, Instance)]
    for owner in classes:
        if owner.get(field) is None:
            context.api.fail(f'"{owner.name}" has no attribute "{field}"', context.context)
    is_never_null = all(field in NEVER_NULL.get(owner.name, ()) for owner in classes)
    if not (classes and is_never_null and isinstance(declared, UnionType)):
        return declared
    kept = [item for item in declared.items if not isinstance(get_proper_type(item), NoneType)]
    return make_simplified_union(kept)


def plugin(_version: str) -> type[Plugin]:
    return HcloudPlugin
