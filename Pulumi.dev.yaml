# A small real cluster: one control plane and one worker at Hetzner.
#
#   pulumi stack init dev
#   pulumi config set --secret hcloud:token
#   pulumi up
#
# The first `pulumi up` builds the Talos image. The Talos and Kubernetes APIs allow only the IP address
# that runs it, unless you set oxide:adminCidrs.
config:
  oxide:clusterName: dev
  oxide:controlPlanes: 1
  oxide:controlPlaneServerType: cx23
  oxide:workers: 1
  oxide:workerServerType: cx23
  # Allows `pulumi destroy` for this test cluster.
  oxide:deletionProtection: false
