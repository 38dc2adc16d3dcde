# CoreDNS comes from its Helm chart, and each node has a DNS cache.
config:
  prod:talos:
    patches:
      all:
        - machine:
            kubelet:
              clusterDNS: [169.254.20.10, 10.0.8.10]
      controlPlanes:
        - cluster:
            coreDNS: {disabled: true}
