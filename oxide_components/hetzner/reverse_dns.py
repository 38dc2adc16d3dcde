"""Reverse DNS entries of a node's public addresses."""

import pulumi
import pulumi_hcloud as hcloud

from oxide_components.engine.component import child_options, computed

NAME = "{name}"
"""What a template has in place of the server's name."""


def reverse_dns(
    logical_name: str,
    *,
    template: str,
    server_name: pulumi.Input[str],
    server: hcloud.Server,
    primary_ip: hcloud.PrimaryIp | None,
    ipv6: bool,
    parent: pulumi.Resource,
    parent_opts: pulumi.ResourceOptions | None,
) -> list[pulumi.Resource]:
    """
    Name a public server's addresses after it.

    Args:
        template: DNS name with {name} for the server's name.
        primary_ip: Its IPv4 address, where that outlives the server.
        ipv6: Whether it has an IPv6 network; the entry is for the network's first address, which Talos takes.
    """
    dns_ptr = computed(template.replace, NAME, server_name)
    name = f"{logical_name}-rdns"

    def entry(name: str, address: pulumi.Output[str], **owner: pulumi.Output[int]) -> hcloud.Rdns:
        return hcloud.Rdns(
            name,
            ip_address=address,
            dns_ptr=dns_ptr,
            opts=child_options(parent, parent_opts),
            **owner,
        )

    if primary_ip is None:
        entries = [entry(name, server.ipv4_address, server_id=server.id.apply(int))]
    else:
        entries = [entry(name, primary_ip.ip_address, primary_ip_id=primary_ip.id.apply(int))]
    if ipv6:
        entries.append(entry(f"{name}-ipv6", server.ipv6_address, server_id=server.id.apply(int)))
    return entries
