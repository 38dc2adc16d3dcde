name: oxide-yaml
description: A cluster and a second worker pool
runtime: yaml
packages:
  oxide: ../../plugin
config:
  # An object without a provider would go to the cluster of the shell's kubeconfig.
  pulumi:disable-default-providers:
    value: [kubernetes]
  workers: { type: integer, default: 2 }
  podCidr: { type: string, default: 10.0.16.0/20 }
  deletionProtection: { type: boolean, default: true }
resources:
  cluster:
    type: oxide:Cluster
    properties:
      clusterName: ${pulumi.stack}
      workers: ${workers}
      podCidr: ${podCidr}
      deletionProtection: ${deletionProtection}
  batch:
    type: oxide:WorkerPool
    properties:
      join: ${cluster.join}
      count: 1
# The command `oxide` reads these outputs.
outputs:
  kubeconfig: ${cluster.kubeconfig}
  talosconfig: ${cluster.talosconfig}
  nodes: ${cluster.nodes}
  adminCidrs: ${cluster.adminCidrs}
  join: ${cluster.join}
