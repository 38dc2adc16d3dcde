# The tuning that Terraform modules for Hetzner commonly apply.
config:
  prod:talos:
    patches:
      all:
        - machine:
            sysctls:
              net.core.somaxconn: "65535"
              fs.inotify.max_user_watches: "524288"
              vm.max_map_count: "262144"
            time:
              servers: [ntp1.hetzner.de, ntp2.hetzner.com]
            features:
              hostDNS: {enabled: true, forwardKubeDNSToHost: false}
            kubelet:
              nodeIP:
                validSubnets: [10.0.0.0/21]
              extraConfig:
                shutdownGracePeriod: 90s
                shutdownGracePeriodCriticalPods: 15s
                systemReserved: {cpu: 100m, memory: 300Mi}
      controlPlanes:
        - cluster:
            allowSchedulingOnControlPlanes: true
            network:
              cni: {name: none}
            proxy: {disabled: true}
            etcd:
              advertisedSubnets: [10.0.0.0/24]
              extraArgs: {quota-backend-bytes: "4294967296"}
