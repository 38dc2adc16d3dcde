# A small real cluster: one control plane and one worker at Hetzner.
#
#   pulumi stack init dev
#   pulumi config set --secret hcloud:token ...
#   pulumi up
#
# The first `pulumi up` makes the Talos image that the servers boot from. The Talos and Kubernetes APIs admit the address from which the first `pulumi up` runs; set oxide:adminCidrs to
# admit others.
config:
  oxide:clusterName: dev
  oxide:controlPlanes: 1
  oxide:controlPlaneServerType: cx23
  oxide:workers: 1
  oxide:workerServerType: cx23
  # A cluster for trying things out may be destroyed without a second thought.
  oxide:deletionProtection: false
