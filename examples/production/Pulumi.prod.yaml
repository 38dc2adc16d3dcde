config:
  # The control planes keep their quorum if one location fails.
  production:controlPlanes: 3
  production:controlPlaneLocations: [nbg1, fsn1, hel1]
  production:workers: 3
  production:workerServerType: cx43
  production:fallbackServerTypes: [cpx32, cpx42]
  # Replace `current` with the CIDRs of your office or VPN.
  production:adminCidrs: [current]
  production:talos:
    diskEncryption: true
    workloadIsolation: true
    filesystemTrim: true
  production:cilium:
    encryption: wireguard
  production:addons:
    cloudController: true
    csi:
      encryptedStorageClass: true
      defaultStorageClass: hcloud-volumes-encrypted
