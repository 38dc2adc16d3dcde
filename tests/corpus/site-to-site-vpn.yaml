# A gateway in the cluster's network leads to the office, which has DNS, NTP and a log server.
config:
  prod:api: {loadBalancer: private}
  prod:talos:
    patches:
      all:
        - machine:
            network:
              nameservers: [10.100.0.2, 10.100.0.3]
              extraHostEntries:
                - {ip: 192.168.20.15, aliases: [git.corp.example.com]}
                - {ip: 10.0.1.200, aliases: [vpn.corp.example.com]}
            time:
              servers: [10.100.0.4]
            logging:
              destinations: [{endpoint: "udp://10.100.0.9:5140", format: json_lines}]
        - |
          apiVersion: v1alpha1
          kind: LinkConfig
          name: eth1
          routes:
            - {destination: 10.100.0.0/16, gateway: 10.0.0.1}
            - {destination: 192.168.20.0/24, gateway: 10.0.0.1}
