name: production
description: A highly available cluster with encryption and add-ons
runtime:
  name: python
  options: { toolchain: pip, virtualenv: .venv }
plugins:
  providers:
    - name: oxide
      path: bin
config:
  # An object without a provider would go to the cluster of the shell's kubeconfig.
  pulumi:disable-default-providers:
    value: [kubernetes]
