"""Rejects two clusters of one program that want the same subnet of an existing network."""

from ipaddress import IPv4Network

import pulumi

from oxide_components.engine.program_data import program_data


def claim_subnet(cluster_name: str, cidr: IPv4Network, network_id: int) -> int:
    """Return `network_id`. Raises RunError if another cluster has claimed a part of `cidr`."""
    owners: dict[IPv4Network, str] = program_data("subnets").setdefault(str(network_id), {})
    for taken, owner in owners.items():
        if owner != cluster_name and taken.overlaps(cidr):
            raise pulumi.RunError(
                f"The subnet {cidr} of the cluster {cluster_name} overlaps {taken} of the cluster "
                f"{owner} in the network {network_id}. Give the new cluster other subnets. If both "
                "are new, create one first, and the preview of the other proposes free CIDRs"
            )
    owners[cidr] = cluster_name
    return network_id
