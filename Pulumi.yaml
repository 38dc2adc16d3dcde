name: oxide
description: Talos Linux Kubernetes clusters on Hetzner Cloud
runtime:
  name: python
  options:
    toolchain: pip
    virtualenv: .venv

plugins:
  providers:
    # What runs the lives of Oxide's own resources.
    - name: oxide
      path: bin

# Every setting of a stack, written by `python -m scripts.settings_reference`; docs/configuration.md explains them. An empty text
# means "not set" where it is the default below, and is refused for the others. The program checks all values itself.
config:
  clusterName:
    default: ''
    description: 'Name of the cluster, and prefix of its resources'' names at Hetzner: lowercase letters, digits and inner hyphens. Must be unique in the Hetzner project. Default: the stack''s name. Cannot be changed later.'
  location:
    default: nbg1
    description: 'Hetzner location of the control planes and load balancers, and default location of the pools: nbg1, fsn1, hel1, ash, hil or sin. A change that would move an existing node is rejected. For new nodes only.'
  controlPlanes:
    default: 3
    description: 'Number of control planes: 1, 3, 5, 7 or 9. Even numbers are rejected, because four etcd members tolerate no more failures than three.'
  controlPlaneLocations:
    default: []
    description: 'Locations over which the control planes are spread round-robin, such as [nbg1, fsn1, hel1]. All must be in one network zone. Default: location. A change that would move an existing node is rejected. For new nodes only.'
  controlPlaneServerType:
    default: cx33
    description: Hetzner server type of the control planes. cax types are Arm, all others x86. A change drains the nodes.
  workers:
    default: 2
    description: Number of workers in the default pool, which is named worker.
  workersWithout:
    default: []
    description: 'Workers to remove from the default pool, by the number at the end of their names. For example, workers: 3 with [2] in this setting keeps workers 1 and 3.'
  workerServerType:
    default: cx33
    description: Hetzner server type of the default pool, and default type of the other pools. A change drains the nodes.
  fallbackServerTypes:
    default: []
    description: Server types to try, in order, if the type of a new server is sold out, such as [cpx32]. Each pool uses only the types with the same architecture as its own type and at least as much memory. A node keeps its fallback type as long as that type is in this list.
  workerPools:
    default: []
    description: Additional worker pools.
  placementGroups:
    default: true
    description: Whether servers join a placement group, which spreads up to ten servers of a pool over different hosts. If false, Hetzner has more hosts to choose from, but one host failure can stop several nodes. For new nodes only.
  hetznerLabels:
    default: {}
    description: 'Labels for the cluster''s resources at Hetzner, such as {cost-center: shop} (docs/operations.md).'
  talosVersion:
    default: ''
    description: 'Talos version, a release of 1.13 or 1.14. Default: new clusters get the version that this release of Oxide recommends, and existing clusters keep their version. A change drains the nodes.'
  kubernetesVersion:
    default: ''
    description: 'Kubernetes version. Default: new clusters get the version that this release of Oxide recommends, and existing clusters keep their version.'
  podCidr:
    default: 10.0.16.0/20
    description: CIDR of the pods' IP addresses. Cannot be changed later.
  serviceCidr:
    default: 10.0.8.0/21
    description: CIDR of the cluster IPs of Kubernetes Services, /12 to /28. Cannot be changed later.
  adminCidrs:
    default: ''
    description: 'IP addresses and CIDRs that are allowed to reach the Kubernetes API (port 6443 of the control planes) and the Talos API (port 50000 of all nodes). Include your own IPv4 address, or current for the public IPv4 address of the machine that runs pulumi up. Default: your public IP address at the time the cluster was created.'
  apiHostname:
    default: ''
    description: DNS name of the Kubernetes API for external clients, such as api.example.com. It is added to the certificates and used in the kubeconfig.
  addons:
    default: {}
    description: 'Cluster add-ons. Each is true, false, or a mapping of options, which also enables it. Add-ons are disabled by default; projects from oxide new enable cloudController and csi. Its keys: cloudController, csi, metricsServer.'
  deletionProtection:
    default: true
    description: Blocks pulumi destroy while true. To destroy the cluster, set it to false and run pulumi up first.
  deleteVolumes:
    default: false
    description: Whether pulumi destroy also deletes the Hetzner volumes of PVCs. Run pulumi up after you change it and before the destroy.
  cilium:
    default: {}
    description: 'Cilium, the cluster''s network plugin (CNI). Its keys: version, values, chart, repository, routingMode, encryption, hubble, gatewayApi, egressGateway, bandwidthManager, nodeIpam, timeout, ipsecKeyId, gatewayApiManifest.'
  network:
    default: {}
    description: 'The private network, and the public IP addresses of the nodes. Its keys: id, cidr, controlPlaneSubnet, workerSubnet, nodeCidrMaskSize, publicNodes, natGateway, ipv6, rdns.'
  api:
    default: {}
    description: 'Access to the Kubernetes API from outside the cluster. Its keys: loadBalancer, loadBalancerType, allowPublic.'
  firewall:
    default: {}
    description: 'Firewall rules in addition to those for the Kubernetes and Talos APIs. Its keys: workerPorts, rules, metadataAccess.'
  talos:
    default: {}
    description: 'The Talos image, system extensions and machine config patches of the nodes. Its keys: image, extensions, schematicId, diskEncryption, workloadIsolation, filesystemTrim, signedKubeletCertificates, patches.'
  rollout:
    default: {}
    description: 'Settings for rolling updates of existing nodes. Its keys: maxUnavailable, skipNodes, canary, pause, drainTimeout, nodeTimeout, waitFor, untestedVersions, workersGeneration.'
  backup:
    default: {}
    description: 'Backup and restore of etcd. Its keys: directory, bucket, schedule, restoreFrom, ageKeyFile, secretsFile, movedFrom.'
  credentials:
    default: {}
    description: 'Rotation of the cluster''s certificate authorities (CAs). Its keys: generation.'
