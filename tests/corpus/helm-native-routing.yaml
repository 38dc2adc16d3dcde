# Native routing from Helm values, without Hubble and encryption.
config:
  prod:addons: {cloudController: true}
  prod:network: {cidr: 10.0.0.0/16}
  prod:podCidr: 10.0.128.0/17
  prod:cilium:
    values:
      routingMode: native
      ipv4NativeRoutingCIDR: 10.0.128.0/17
      installNoConntrackIptablesRules: true
      encryption: {enabled: false, type: wireguard}
      hubble: {enabled: false}
