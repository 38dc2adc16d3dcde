# kube-prometheus-stack scrapes the control plane, and Vector receives the nodes' logs.
config:
  prod:addons: {metricsServer: true}
  prod:cilium:
    hubble: ui
    values:
      prometheus: {enabled: true}
      hubble:
        metrics:
          enabled: ["dns:query", drop, tcp, httpV2]
  prod:talos:
    patches:
      all:
        - machine:
            logging:
              destinations: [{endpoint: "tcp://127.0.0.1:6051", format: json_lines}]
      controlPlanes:
        - cluster:
            etcd:
              extraArgs: {listen-metrics-urls: "http://0.0.0.0:2381"}
            controllerManager:
              extraArgs: {bind-address: 0.0.0.0}
            scheduler:
              extraArgs: {bind-address: 0.0.0.0}
