# A pull-through cache in the private network, a private registry, and Spegel.
config:
  prod:talos:
    patches:
      all:
        - machine:
            registries:
              mirrors:
                docker.io:
                  endpoints: ["http://10.0.2.5:5000", https://mirror.gcr.io]
                ghcr.io:
                  endpoints: [https://harbor.example.com/v2/ghcr]
                  overridePath: true
              config:
                harbor.example.com:
                  auth: {username: robot, password: example-password}
            files:
              - path: /etc/cri/conf.d/20-customization.part
                op: create
                content: |
                  [plugins."io.containerd.cri.v1.images"]
                    discard_unpacked_layers = false
