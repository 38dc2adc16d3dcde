"""The Oxide program: one stack, one cluster. What a cluster is made of stands in oxide_components/components/cluster.py."""

# ruff: noqa: E402

import atexit
import gc

# This program mostly imports modules. By default, a tenth of that time goes to collections.
gc.set_threshold(200_000)
# Pulumi waits for this process to exit, which is faster without a last collection.
atexit.register(gc.freeze)

import pulumi

from oxide_components.programs.program import cluster_of_stack

# The name is the same in every stack: resources that had a stack's own name would not survive its renaming.
cluster = cluster_of_stack("cluster")
for name, value in cluster.outputs.items():
    pulumi.export(name, value)
