# Flux installs the cloud controller and the certificate approver.
config:
  prod:talos:
    patches:
      all:
        - machine:
            kubelet:
              extraArgs: {cloud-provider: external, rotate-server-certificates: "true"}
          cluster:
            externalCloudProvider: {enabled: true}
  flux:url: ssh://git@git.example.com/platform/fleet.git
  flux:path: clusters/prod
