# Workers have no public addresses, and reach the internet through a NAT gateway.
config:
  prod:network:
    publicNodes: controlPlanes
    natGateway: 10.0.0.250
    ipv6: false
  prod:firewall: {workerPorts: []}
  prod:addons:
    cloudController:
      values:
        env:
          HCLOUD_LOAD_BALANCERS_USE_PRIVATE_IP: {value: "true"}
          HCLOUD_LOAD_BALANCERS_DISABLE_IPV6: {value: "true"}
