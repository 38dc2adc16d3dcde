# Three locations, both architectures, dedicated CPUs, and a pool that is parked at zero.
config:
  prod:controlPlaneLocations: [nbg1, fsn1, hel1]
  prod:workers: 0
  prod:fallbackServerTypes: [cpx32]
  prod:hetznerLabels: {team: platform}
  prod:addons: {cloudController: true, csi: true}
  prod:workerPools:
    - {name: web, count: 3, without: [2], location: fsn1}
    - name: arm
      count: 2
      serverType: cax31
      location: hel1
      taints: ["arch=arm64:PreferNoSchedule"]
    - name: db
      count: 2
      serverType: ccx23
      fallbackServerTypes: []
      labels: {workload: postgres}
      taints: [{key: dedicated, value: postgres, effect: NoSchedule}]
    - {name: import, count: 0, serverType: cx53}
