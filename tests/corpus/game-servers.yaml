# Players and mail servers connect to the nodes directly, in the United States.
config:
  prod:location: ash
  prod:controlPlaneServerType: cpx31
  prod:workerServerType: ccx23
  prod:network: {rdns: "{name}.example.com"}
  prod:addons: {cloudController: true}
  prod:cilium: {nodeIpam: true, bandwidthManager: true}
  prod:firewall:
    workerPorts: [25, 80, 443, 993]
    rules:
      - {role: worker, protocol: udp, port: "7000-8000", sourceCidrs: [0.0.0.0/0, "::/0"]}
      - {role: worker, protocol: tcp, port: "30000-32767", sourceCidrs: [0.0.0.0/0]}
      - {protocol: icmp, sourceCidrs: [0.0.0.0/0, "::/0"]}
