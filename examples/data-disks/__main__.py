"""A cluster with a pool whose workers each mount a Hetzner volume at /var/mnt/data."""

import json

import pulumi
import pulumi_hcloud as hcloud

import oxide_components as oxide

LOCATION = "nbg1"

config = pulumi.Config()
workers = config.get_int("storageWorkers", 2)
volumes = [
    hcloud.Volume(
        f"data-{number}",
        name=f"{pulumi.get_stack()}-data-{number}",
        location=LOCATION,
        size=config.get_int("volumeSize", 10),
        # Pulumi rejects every update or destroy that would delete the volume.
        opts=pulumi.ResourceOptions(protect=True),
    )
    for number in range(1, max(workers, config.get_int("volumes", 0)) + 1)
]


def user_volume(ids: list[str]) -> str:
    """Return one patch for the whole pool. Each worker finds only the volume that it has."""
    links = [f"/dev/disk/by-id/scsi-0HC_Volume_{id_}" for id_ in ids]
    selector = {"match": f"disk.symlinks.exists(link, link in {links})"}
    provisioning = {"diskSelector": selector, "minSize": "1GB", "grow": True}
    document = {"apiVersion": "v1alpha1", "kind": "UserVolumeConfig", "name": "data"}
    return json.dumps({**document, "provisioning": provisioning})


patch = pulumi.Output.all(*(volume.id for volume in volumes)).apply(user_volume)
cluster = oxide.Cluster(
    "cluster",
    cluster_name=pulumi.get_stack(),
    location=LOCATION,
    workers=0,
    worker_pools=[{"name": "storage", "count": workers, "config_patches": [patch]}],
    **config.get_object("settings", {}),
)

pool = [node for node in cluster.nodes if node["pool"] == "storage"]
for node, volume in zip(pool, volumes, strict=False):
    hcloud.VolumeAttachment(
        f"{node['resource_name']}-data",
        server_id=node["server"].id.apply(int),
        volume_id=volume.id.apply(int),
        # Otherwise, deleting the old attachment would detach the volume from a new server.
        opts=pulumi.ResourceOptions(delete_before_replace=True),
    )

for name, value in cluster.outputs.items():
    pulumi.export(name, value)
