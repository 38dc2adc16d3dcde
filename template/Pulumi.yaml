name: ${PROJECT}
description: ${DESCRIPTION}
runtime:
  name: python
  options:
    toolchain: uv
    virtualenv: .venv
plugins:
  providers:
    - name: oxide
      path: bin
config:
  # An object without a provider would go to the cluster of the shell's kubeconfig.
  pulumi:disable-default-providers:
    value: [kubernetes]
  # Room for 256 nodes, unless a stack sets its own. It cannot change for an existing cluster.
  podCidr: 10.0.128.0/17
  # Load balancers and volumes, unless a stack says otherwise: `pulumi config set --path addons.csi false`
  addons.cloudController: true
  addons.csi: true
template:
  description: A Talos Linux Kubernetes cluster on Hetzner Cloud
  config:
    controlPlanes:
      description: "Control planes: 3 are highly available, 1 is enough to try it out"
      default: "3"
    workers:
      description: "Workers: 2 or more are highly available"
      default: "2"
    hcloud:token:
      description: Hetzner API token with read and write access
      secret: true
