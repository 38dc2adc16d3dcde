# Argo CD manages the storage classes, so the chart creates none.
config:
  prod:addons:
    cloudController:
      values:
        additionalTolerations: [{operator: Exists}]
    csi:
      values:
        storageClasses: []
        node:
          tolerations:
            - {operator: Exists, effect: NoSchedule}
            - {operator: Exists, effect: NoExecute}
