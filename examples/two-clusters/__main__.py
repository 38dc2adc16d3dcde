"""Two clusters with the same settings. `green` is in a second Hetzner project."""

import pulumi
import pulumi_hcloud as hcloud

import oxide_components as oxide

config = pulumi.Config()
settings = config.get_object("settings", {})
second = hcloud.Provider("second", token=config.require_secret("secondToken"))

blue = oxide.Cluster("blue", **settings)
green = oxide.Cluster("green", **settings, opts=pulumi.ResourceOptions(providers=[second]))

pulumi.export("blue", blue.outputs)
pulumi.export("green", green.outputs)
