config:
  # The control planes keep their quorum if one location fails.
  production:controlPlanes: 3
  production:controlPlaneLocations: [nbg1, fsn1, hel1]
  production:workers: 3
  production:workerServerType: cx43
  production:fallbackServerTypes: [cpx32, cpx42]
  production:talosVersion: v1.15.1
  production:kubernetesVersion: 1.36.8
  production:podCidr: 10.0.128.0/17 # room for 100 nodes; it cannot change later
  # Replace `current` with the CIDRs of your office or VPN.
  production:adminCidrs: [current]
  production:cilium:
    version: 1.20.6
  production:backup:
    schedule: 0 3 * * *
    bucket: # replace it with yours
      endpoint: https://fsn1.your-objectstorage.com
      bucket: my-backups
  production:addons:
    cloudController: true
    csi: true
