name: oxide-typescript
description: A cluster and a second worker pool
runtime: nodejs
packages:
  oxide: ../../plugin
config:
  # An object without a provider would go to the cluster of the shell's kubeconfig.
  pulumi:disable-default-providers:
    value: [kubernetes]
