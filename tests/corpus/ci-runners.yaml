# An autoscaled pool for sandboxed CI jobs.
config:
  prod:workers: 1
  prod:addons: {cloudController: true, metricsServer: true}
  prod:talos:
    extensions: [siderolabs/gvisor]
  prod:workerPools:
    - name: ci
      serverType: cpx42
      autoscale: {min: 0, max: 10}
      taints: ["ci=true:NoSchedule"]
      configPatches:
        - machine:
            sysctls: {user.max_user_namespaces: "11255"}
            kubelet:
              extraConfig: {imageGCHighThresholdPercent: 70, imageGCLowThresholdPercent: 50}
