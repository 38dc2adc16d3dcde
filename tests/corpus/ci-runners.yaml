# An autoscaled pool for sandboxed CI jobs.
config:
  prod:workers: 1
  prod:addons: {cloudController: true, metricsServer: true}
  prod:autoscaler:
    extraArgs:
      scale-down-unneeded-time: 30m
      scale-down-utilization-threshold: 0.30
      ignore-daemonsets-utilization: true
      expendable-pods-priority-cutoff: -1
      expander: least-nodes,least-waste
      status-taint: [example.com/busy, example.com/paused]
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
