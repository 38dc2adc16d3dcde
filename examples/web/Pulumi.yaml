name: web
description: A cluster that serves web apps from Git, with TLS, DNS and a fixed IP address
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
  # Cilium implements the Gateway, and the cloud controller creates its load balancer.
  cilium.gatewayApi: true
  addons.cloudController: true
