"""One stack, one cluster. `pulumi config set` changes it."""

import pulumi

import oxide_components as oxide

cluster = oxide.Cluster("cluster", oxide.load_config())
for name, value in cluster.outputs.items():
    pulumi.export(name, value)

# Give your own Kubernetes objects and Helm charts the cluster's options:
#
#     import pulumi_kubernetes as kubernetes
#
#     kubernetes.core.v1.Namespace("shop", opts=cluster.kubernetes_options)
