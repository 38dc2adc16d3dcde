# Cilium's features are enabled with Helm values, as its guides do it.
config:
  prod:addons: {cloudController: true}
  prod:cilium:
    values:
      k8sServiceHost: localhost
      k8sServicePort: 7445
      encryption: {enabled: true, type: wireguard}
      bandwidthManager: {enabled: true, bbr: true}
      gatewayAPI: {enabled: true, enableAlpn: true}
      hubble:
        relay: {enabled: true}
        ui: {enabled: true}
