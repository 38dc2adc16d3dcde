# Defaults of the official chart, as far as this chart reads them. Any other value of the official
# chart may be given too; it shows in the ConfigMap's values.yaml.

image:
  repository: quay.io/cilium/cilium
  tag: v1.20.6
  pullPolicy: IfNotPresent
priorityClassName: system-node-critical
rollOutCiliumPods: false
updateStrategy:
  type: RollingUpdate
  rollingUpdate:
    maxUnavailable: 2
tolerations:
  - operator: Exists
podAnnotations: {}
podLabels: {}
extraArgs: []
extraEnv: []
extraConfig: {}
commonLabels: {}
resources: {}

debug:
  enabled: false
cluster:
  name: default
  id: 0
k8sServiceHost: ""
k8sServicePort: ""
k8s:
  requireIPv4PodCIDR: false
  requireIPv6PodCIDR: false
k8sNetworkPolicy:
  enabled: true
k8sClientRateLimit:
  qps:
  burst:

ipv4:
  enabled: true
ipv6:
  enabled: false
ipam:
  mode: cluster-pool
  ciliumNodeUpdateRate: 15s
  operator:
    clusterPoolIPv4PodCIDRList: ["10.0.0.0/8"]
    clusterPoolIPv4MaskSize: 24
    clusterPoolIPv6PodCIDRList: ["fd00::/104"]
    clusterPoolIPv6MaskSize: 120
routingMode: ""
tunnelProtocol: ""
tunnelPort: 0
autoDirectNodeRoutes: false
directRoutingSkipUnreachable: false
ipv4NativeRoutingCIDR: ""
ipv6NativeRoutingCIDR: ""
enableIPv4Masquerade: true
enableIPv6Masquerade: true
enableMasqueradeRouteSource: false
ipMasqAgent:
  enabled: false
MTU: 0
kubeProxyReplacement: "false"
kubeProxyReplacementHealthzBindAddr: ""
socketLB:
  enabled: false
nodePort:
  enableHealthCheck: true
  enableHealthCheckLoadBalancerIP: false
  bindProtection: true
  autoProtectPortRange: true
loadBalancer:
  acceleration: disabled
  l7:
    backend: disabled
nodeIPAM:
  enabled: false
defaultLBServiceIPAM: lbipam
l2announcements:
  enabled: false
bgpControlPlane:
  enabled: false
egressGateway:
  enabled: false
bandwidthManager:
  enabled: false
  bbr: false
  bbrHostNamespaceOnly: false
hostFirewall:
  enabled: false
policyEnforcementMode: default
policyAuditMode: false
bpf:
  masquerade:
  hostLegacyRouting:
  monitorAggregation: medium
  monitorInterval: 5s
  monitorFlags: all
  preallocateMaps: false
  datapathMode: veth
  enableTCX: true
  lbExternalClusterIP: false
  mapDynamicSizeRatio: 0.0025
  root: /sys/fs/bpf
cgroup:
  autoMount:
    enabled: true
  hostRoot: /run/cilium/cgroupv2
cni:
  install: true
  uninstall: false
  exclusive: true
  customConf: false
  hostConfDirMountPath: /host/etc/cni/net.d
  confPath: /etc/cni/net.d
  binPath: /opt/cni/bin
  logFile: /var/run/cilium/cilium-cni.log
encryption:
  enabled: false
  type: ipsec
  nodeEncryption: false
  ipsec:
    secretName: cilium-ipsec-keys
    keyFile: keys
    mountPath: /etc/ipsec
    keyWatcher: true
    keyRotationDuration: 5m
    encryptedOverlay: false
  wireguard:
    persistentKeepalive: 0s
endpointHealthChecking:
  enabled: true
endpointRoutes:
  enabled: false
healthChecking: true
healthPort: 9879
identityAllocationMode: crd
l7Proxy: true
envoyConfig:
  retryInterval: 15s
gatewayAPI:
  enabled: false
  gatewayClass:
    create: auto
  secretsNamespace:
    name: cilium-secrets
    sync: true
  enableProxyProtocol: false
  enableAppProtocol: false
  enableAlpn: false
  xffNumTrustedHops: 0
  externalTrafficPolicy: Cluster
  hostNetwork:
    enabled: false
    nodes:
      matchLabels: {}
ingressController:
  enabled: false
sctp:
  enabled: false
securityContext:
  privileged: false
  capabilities:
    ciliumAgent:
      - CHOWN
      - KILL
      - NET_ADMIN
      - NET_RAW
      - IPC_LOCK
      - SYS_MODULE
      - SYS_ADMIN
      - SYS_RESOURCE
      - DAC_OVERRIDE
      - FOWNER
      - SETGID
      - SETUID
      - SYSLOG
    mountCgroup:
      - SYS_ADMIN
      - SYS_CHROOT
      - SYS_PTRACE
    cleanCiliumState:
      - NET_ADMIN
      - SYS_MODULE
      - SYS_ADMIN
      - SYS_RESOURCE
prometheus:
  enabled: false
  port: 9962

serviceAccounts:
  cilium:
    create: true
    name: cilium
  operator:
    create: true
    name: cilium-operator
  relay:
    create: true
    name: hubble-relay
  ui:
    create: true
    name: hubble-ui
rbac:
  create: true

operator:
  enabled: true
  replicas: 2
  rollOutPods: false
  image:
    repository: quay.io/cilium/operator-generic
    tag: v1.20.6
  priorityClassName: system-cluster-critical
  hostNetwork: true
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 25%
      maxUnavailable: 50%
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              io.cilium/app: operator
  nodeSelector:
    kubernetes.io/os: linux
  tolerations:
    - operator: Exists
  podAnnotations: {}
  podLabels: {}
  resources: {}
  removeNodeTaints: true
  setNodeNetworkStatus: true
  skipCRDCreation: false
  unmanagedPodWatcher:
    restart: true
    intervalSeconds: 15
  prometheus:
    enabled: true
    port: 9963

envoy:
  enabled:
  rollOutPods: false
  image:
    repository: quay.io/cilium/cilium-envoy
    tag: v1.39.6
  tolerations:
    - operator: Exists

certgen:
  image:
    repository: quay.io/cilium/certgen
    tag: v0.4.6
  tolerations: []

hubble:
  enabled: true
  socketPath: /var/run/cilium/hubble.sock
  listenAddress: ":4244"
  tls:
    enabled: true
    auto:
      enabled: true
      method: helm
      certValidityDuration: 365
      schedule: "0 0 1 */4 *"
  metrics:
    enabled:
    enableOpenMetrics: false
    port: 9965
  relay:
    enabled: false
    rollOutPods: false
    replicas: 1
    image:
      repository: quay.io/cilium/hubble-relay
      tag: v1.20.6
    nodeSelector:
      kubernetes.io/os: linux
    tolerations: []
    affinity: {}
    resources: {}
  ui:
    enabled: false
    rollOutPods: false
    replicas: 1
    frontend:
      image:
        repository: quay.io/cilium/hubble-ui
        tag: v0.13.3
    backend:
      image:
        repository: quay.io/cilium/hubble-ui-backend
        tag: v0.13.3
    nodeSelector:
      kubernetes.io/os: linux
    tolerations: []
    affinity: {}
