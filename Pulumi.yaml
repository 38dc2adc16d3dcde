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
    description: 'Name of the cluster and prefix of all its names at Hetzner: lower-case letters, digits, inner hyphens. Unique in the Hetzner project. Default: the stack''s name. Fixed.'
  location:
    default: nbg1
    description: 'Hetzner location of control planes, load balancers and pools that name no other: nbg1, fsn1, hel1, ash, hil or sin. For new nodes only.'
  controlPlanes:
    default: 3
    description: 'Number of control planes: 1, 3, 5, 7 or 9. Even numbers are refused: four survive as many failures as three.'
  controlPlaneLocations:
    default: []
    description: 'Locations that the control planes take in turn, all in one network zone, such as [nbg1, fsn1, hel1]. Default: location for all. For new nodes only.'
  controlPlaneServerType:
    default: cx33
    description: Hetzner server type of the control planes. cax types are Arm, all others x86. A change drains the nodes.
  workers:
    default: 2
    description: Nodes of the default pool, which is named worker.
  workersWithout:
    default: []
    description: 'Numbers of the nodes to remove from the default pool: workers: 3 with [2] keeps workers 1 and 3.'
  workerServerType:
    default: cx33
    description: Server type of the default pool, and of pools that name no other. A change drains the nodes.
  fallbackServerTypes:
    default: []
    description: Server types that a new server takes, in this order, if its own is sold out, such as [cpx32]. Each pool uses those with its architecture and at least its memory. A node on a listed type keeps it.
  workerPools:
    default: []
    description: More pools.
  placementGroups:
    default: true
    description: Whether servers join a placement group, which puts up to ten of a pool on different hosts. Without, Hetzner has more hosts to choose from, and one host's failure can stop several nodes. For new nodes only.
  talosVersion:
    default: ''
    description: 'Talos version, 1.13 or 1.14. Default: the cluster''s. A change drains the nodes.'
  kubernetesVersion:
    default: ''
    description: 'Kubernetes version. Default: the cluster''s.'
  podCidr:
    default: 10.0.16.0/20
    description: Range of all pods. Fixed.
  serviceCidr:
    default: 10.0.8.0/21
    description: Range of Kubernetes services, /12 to /28. Fixed.
  adminCidrs:
    default: ''
    description: 'Addresses and ranges that reach the Kubernetes API (port 6443 of the control planes) and the Talos API (port 50000 of all nodes). Needs an IPv4 one for yourself, or current: the public IPv4 address of whoever runs pulumi up. Default: your own public address when the cluster was created.'
  apiHostname:
    default: ''
    description: DNS name of the Kubernetes API for people, such as api.example.com; it goes into the certificates and the kubeconfig.
  addons:
    default: {}
    description: 'Add-ons of the cluster. Each is true, false, or a mapping, which switches it on. Without a setting it is off; projects from bin/new switch cloudController and csi on. Its keys: cloudController, csi, metricsServer.'
  deletionProtection:
    default: true
    description: While true, a destroy is refused. Set it to false and run pulumi up before pulumi destroy.
  deleteVolumes:
    default: false
    description: A destroy also deletes the volumes of claims. Run pulumi up before it.
  cilium:
    default: {}
    description: 'Cilium, the cluster''s network. Its keys: version, values, chart, repository, routingMode, encryption, hubble, gatewayApi, egressGateway, bandwidthManager, nodeIpam, timeout, ipsecKeyId, gatewayApiManifest.'
  network:
    default: {}
    description: 'Addresses of the nodes. Its keys: id, cidr, controlPlaneSubnet, workerSubnet, nodeCidrMaskSize, publicNodes, natGateway, ipv6, rdns.'
  api:
    default: {}
    description: 'How clients outside reach the Kubernetes API. Its keys: loadBalancer, loadBalancerType, allowPublic.'
  firewall:
    default: {}
    description: 'What is open beside the APIs. Its keys: workerPorts, rules, metadataAccess.'
  talos:
    default: {}
    description: 'Image and machine configs of the nodes. Its keys: image, extensions, schematicId, diskEncryption, workloadIsolation, filesystemTrim, signedKubeletCertificates, patches.'
  rollout:
    default: {}
    description: 'How changes reach existing nodes. Its keys: maxUnavailable, skipNodes, canary, pause, drainTimeout, nodeTimeout, waitFor, untestedVersions, workersGeneration.'
  backup:
    default: {}
    description: 'Snapshots of etcd. Its keys: directory, bucket, schedule, restoreFrom, ageKeyFile, secretsFile, movedFrom.'
