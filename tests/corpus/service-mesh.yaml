# Istio on top of Cilium.
config:
  prod:addons: {cloudController: true}
  prod:firewall: {workerPorts: []}
  prod:cilium:
    values:
      cni: {exclusive: false}
      socketLB: {hostNamespaceOnly: true}
      bpf: {masquerade: false}
      l7Proxy: false
      envoy: {enabled: false}
      resources:
        requests: {cpu: 100m, memory: 256Mi}
