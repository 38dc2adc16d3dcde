# A /8 with native routing, and a /24 of pod addresses for each node.
config:
  prod:controlPlanes: 5
  prod:workers: 12
  prod:podCidr: 10.244.0.0/16
  prod:serviceCidr: 10.96.0.0/12
  prod:network:
    cidr: 10.0.0.0/8
    controlPlaneSubnet: 10.0.64.0/24
    workerSubnet: 10.0.68.0/22
    nodeCidrMaskSize: 24
  prod:cilium: {routingMode: native}
  prod:addons: {cloudController: true}
  prod:rollout: {maxUnavailable: 3}
  prod:talos:
    patches:
      workers:
        - machine:
            kubelet:
              extraConfig: {maxPods: 220}
