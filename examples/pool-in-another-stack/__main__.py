"""Workers for the cluster of another stack."""

import pulumi

import oxide_components as oxide

config = pulumi.Config()
cluster = pulumi.StackReference(config.require("cluster"))
oxide.WorkerPool("batch", join=cluster.require_output("join"), count=config.get_int("count", 2))
