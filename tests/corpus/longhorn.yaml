# Longhorn has its own pool and the default class. Hetzner's volumes are for backups.
config:
  prod:workerPools:
    - name: storage
      count: 3
      serverType: cpx42
      labels: {node.longhorn.io/create-default-disk: "true"}
      taints: ["storage=longhorn:NoSchedule"]
      configPatches:
        - machine:
            sysctls: {vm.nr_hugepages: "1024"}
            kernel:
              modules: [{name: nvme_tcp}, {name: vfio_pci}]
  prod:addons:
    cloudController: true
    csi:
      defaultStorageClass: none
      values:
        storageClasses: [{name: backups, defaultStorageClass: false, reclaimPolicy: Retain}]
  prod:talos:
    extensions: [siderolabs/iscsi-tools, siderolabs/util-linux-tools]
    patches:
      workers:
        - machine:
            kubelet:
              extraMounts:
                - destination: /var/lib/longhorn
                  source: /var/lib/longhorn
                  type: bind
                  options: [bind, rshared, rw]
  prod:rollout:
    waitFor:
      - resource: volumes.longhorn.io
        jsonPath: .status.robustness
        value: healthy
        otherValues: [unknown]
