# One Arm server for side projects, which runs the workloads too.
config:
  prod:controlPlanes: 1
  prod:workers: 0
  prod:location: hel1
  prod:controlPlaneServerType: cax21
  prod:addons:
    cloudController: true
    metricsServer: true
    csi:
      values:
        controller:
          tolerations: [{key: CriticalAddonsOnly, operator: Exists}]
  prod:cilium:
    hubble: "off"
    values:
      operator: {replicas: 1}
