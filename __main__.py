"""The Oxide program: one cluster for each stack. See oxide_components/components for its parts."""

import pulumi

from oxide_components.programs.program import cluster_of_stack

# Every stack uses the same name, so that renaming a stack does not replace its resources.
cluster = cluster_of_stack("cluster")
for name, value in cluster.outputs.items():
    pulumi.export(name, value)
