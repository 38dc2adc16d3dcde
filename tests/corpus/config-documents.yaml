# Patches in the form of the current Talos manual, with a data partition and its own network.
config:
  prod:network:
    cidr: 172.20.0.0/16
    controlPlaneSubnet: 172.20.0.0/24
    workerSubnet: 172.20.1.0/24
  prod:podCidr: 10.244.0.0/16
  prod:serviceCidr: 10.96.0.0/12
  prod:talos:
    patches:
      all:
        - |
          apiVersion: v1alpha1
          kind: ResolverConfig
          nameservers: [{address: 172.20.1.53}, {address: 9.9.9.9}]
          ---
          apiVersion: v1alpha1
          kind: RegistryMirrorConfig
          name: docker.io
          endpoints: [{url: "https://mirror.gcr.io"}]
      workers:
        - |
          apiVersion: v1alpha1
          kind: VolumeConfig
          name: EPHEMERAL
          provisioning: {maxSize: 30GiB}
          ---
          apiVersion: v1alpha1
          kind: UserVolumeConfig
          name: local-path
          provisioning:
            diskSelector: {match: system_disk}
            minSize: 20GiB
