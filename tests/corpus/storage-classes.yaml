# The CSI chart creates the team's own classes, one of which is the default.
config:
  prod:addons:
    cloudController: true
    csi:
      values:
        storageClasses:
          - {name: retained, defaultStorageClass: true, reclaimPolicy: Retain}
          - name: scratch-xfs
            defaultStorageClass: false
            reclaimPolicy: Delete
            extraParameters: {csi.storage.k8s.io/fstype: xfs}
        controller:
          replicaCount: 2
          tolerations: [{operator: Exists}]
