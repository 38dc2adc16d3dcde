"""One stack, one cluster. `pulumi config set` changes it."""

import atexit
import gc

import pulumi

import oxide_components as oxide

# Pulumi waits for this process to exit. That is faster without a last garbage collection.
atexit.register(gc.freeze)

cluster = oxide.Cluster("cluster", oxide.load_config())
for name, value in cluster.outputs.items():
    pulumi.export(name, value)
