"""The Oxide program: one cluster for each stack. See oxide_components/components for its parts."""

# ruff: noqa: E402

import atexit
import gc

# This program mostly imports modules. By default, a tenth of that time goes to collections.
gc.set_threshold(200_000)
# Pulumi waits for this process to exit, which is faster without a last collection.
atexit.register(gc.freeze)

import pulumi

from oxide_components.programs.program import cluster_of_stack

# Every stack uses the same name, so that renaming a stack does not replace its resources.
cluster = cluster_of_stack("cluster")
for name, value in cluster.outputs.items():
    pulumi.export(name, value)
