# Kubernetes is configured with the documents of Talos 1.14, some of which repeat Oxide's values.
config:
  prod:workers: 0
  prod:talos:
    patches:
      all:
        - |
          apiVersion: v1alpha1
          kind: KubeletConfig
          config: {containerLogMaxFiles: 3}
          ---
          apiVersion: v1alpha1
          kind: ResolverConfig
          hostDNS: {enabled: true}
          nameservers: [{address: 192.0.2.53, protocol: DoT, tlsServerName: dns.example.com}]
        - {apiVersion: v1alpha1, kind: KubeFlannelCNIConfig, $patch: delete}
        - {apiVersion: v1alpha1, kind: KubeProxyConfig, enabled: false, mode: nftables}
        - {apiVersion: v1alpha1, kind: DiscoveryServiceConfig, name: office, endpoint: "https://peers.example.com/"}
        - machine:
            network:
              interfaces:
                - {interface: eth1, dhcp: true}
                - {interface: anycast0, dummy: true, addresses: [192.0.2.10/32]}
      controlPlanes:
        - apiVersion: v1alpha1
          kind: KubeNodeConfig
          labels:
            example.com/site: north
            node.kubernetes.io/exclude-from-external-load-balancers: {$patch: delete}
          taints:
            node-role.kubernetes.io/control-plane: {$patch: delete}
        - apiVersion: v1alpha1
          kind: KubeAdmissionControlConfig
          name: PodSecurity
          configuration: {exemptions: {namespaces: [kube-system, builds]}}
