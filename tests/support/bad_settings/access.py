"""Mistakes in the access to the APIs, and in public addresses."""

from tests.support.bad_settings.builders import Bad, rules

ROWS = [
    # access
    Bad({"adminCidrs": []}, "adminCidrs", "[]", "blocks all access", "remove the key"),
    Bad(
        {"adminCidrs": ["203.0.113.7/24"]},
        "adminCidrs[0]",
        "203.0.113.7/24",
        "host bits",
        "203.0.113.7/32",
    ),
    Bad(
        {"adminCidrs": ["2001:db8::1/64"]},
        "adminCidrs[0]",
        "2001:db8::1/64",
        "host bits",
        "2001:db8::/64",
    ),
    *(
        Bad({"adminCidrs": [text]}, "adminCidrs[0]", text, "has an interface", "2001:db8::/64")
        for text in ("fe80::1%eth0", "fe80::%eth0/64")
    ),
    Bad({"adminCidrs": ["home"]}, "adminCidrs[0]", "home", "not a valid CIDR", "203.0.113.7/32"),
    Bad(
        {"adminCidrs": [7]},
        "adminCidrs[0]",
        "7",
        "is not a valid CIDR",
        "write one like 203.0.113.7/32 or",
    ),
    Bad(
        {"adminCidrs": ["0.0.0.0/0"]},
        "adminCidrs",
        "0.0.0.0/0",
        "the whole internet",
        "api.allowPublic",
    ),
    Bad({"adminCidrs": ["::/0"]}, "adminCidrs", "::/0", "the whole internet", "api.allowPublic"),
    Bad(
        {"adminCidrs": ["2001:db8::/64", "2001:db8:1::7"]},
        "adminCidrs",
        "2001:db8::/64, 2001:db8:1::7/128",
        "blocks all access to the APIs, including Pulumi's, because nodes are reached over IPv4",
        "add your public IPv4 address",
    ),
    Bad(
        {"adminCidrs": ["::/0"], "api.allowPublic": True},
        "adminCidrs",
        "::/0",
        "over IPv4",
        "add your public IPv4 address",
    ),
    Bad(
        {
            "network.publicNodes": "none",
            "network.natGateway": "10.0.2.2",
            "adminCidrs": ["2001:db8::/64"],
        },
        "adminCidrs",
        "a value",
        "no node has a public IP address",
        "set network.publicNodes to all",
    ),
    Bad(
        {"adminCidrs": ["0.0.0.0/1", "128.0.0.0/1"]},
        "adminCidrs",
        "0.0.0.0/1, 128.0.0.0/1",
        "the whole internet",
        "api.allowPublic",
    ),
    Bad(
        {"adminCidrs": [f"203.0.113.{n}/32" for n in range(101)]},
        "adminCidrs",
        "101 CIDRs",
        "100",
        "merge them",
    ),
    Bad(
        {"backup.movedFrom": ["203.0.113.7", "203.0.113.777"]},
        "backup.movedFrom[1]",
        "203.0.113.777",
        "neither an IP address nor a DNS name",
        "203.0.113.7 or",
    ),
    Bad(
        {"apiHostname": "203.0.113.7"},
        "apiHostname",
        "203.0.113.7",
        "not a DNS name",
        "api.example.com",
    ),
    # exposure
    Bad(
        {"api.loadBalancer": "public"},
        "api.loadBalancer",
        "public",
        "Hetzner firewalls do not apply to load balancers",
        "api.allowPublic to true, or use private",
    ),
    Bad(
        {"api.loadBalancer": "yes"},
        "api.loadBalancer",
        "yes",
        "not a supported value",
        "none, private or public",
    ),
    Bad(
        {"api.loadBalancer": "private", "api.loadBalancerType": "big"},
        "api.loadBalancerType",
        "big",
        "not a Hetzner load balancer type",
        "lb11",
    ),
    Bad(
        {"network.publicNodes": "vpn"},
        "network.publicNodes",
        "vpn",
        "not a supported value",
        "all, controlPlanes or none",
    ),
    Bad(
        {"network.publicNodes": "none"},
        "network.publicNodes",
        "none",
        "without internet access",
        "network.natGateway",
    ),
    Bad(
        {"network.publicNodes": "controlPlanes"},
        "network.publicNodes",
        "controlPlanes",
        "without internet access",
        "network.id",
    ),
    Bad(
        {
            "network.publicNodes": "none",
            "network.natGateway": "10.0.2.2",
            "adminCidrs": ["203.0.113.7"],
        },
        "adminCidrs",
        "a value",
        "no node has a public IP address",
        "set network.publicNodes to all",
    ),
    Bad(
        {
            "network.publicNodes": "none",
            "network.natGateway": "10.0.2.2",
            "network.rdns": "{name}.example.com",
        },
        "network.rdns",
        "a value",
        "has a public IP address",
        "remove it",
    ),
    Bad(
        {
            "network.publicNodes": "none",
            "network.natGateway": "10.0.2.2",
            "firewall.workerPorts": [443],
        },
        "firewall.workerPorts",
        "a value",
        "has a public IP address",
        "remove it",
    ),
    Bad(
        {
            "network.publicNodes": "controlPlanes",
            "network.natGateway": "10.0.2.2",
            "firewall.workerPorts": [443, 8080],
        },
        "firewall.workerPorts",
        "443, 8080",
        "no worker has a public IP address",
        "set network.publicNodes to all",
    ),
    Bad(
        rules(
            {"role": "all"},
            {"role": "worker", "port": 23},
            network__publicNodes="controlPlanes",
            workers=0,
        ),
        "firewall.rules[1]",
        "role worker",
        "because network.publicNodes is controlPlanes",
        "remove it",
    ),
    Bad(
        {"network.natGateway": "nat"},
        "network.natGateway",
        "nat",
        "not an IPv4 address",
        "10.0.2.2",
    ),
    Bad(
        {"network.natGateway": "10.9.0.1"},
        "network.natGateway",
        "10.9.0.1",
        "not in network.cidr",
        "gateway's IP address",
    ),
    Bad(
        {"network.natGateway": "10.0.0.1"},
        "network.natGateway",
        "10.0.0.1",
        "gateway of the network",
        "own",
    ),
    Bad(
        {"network.natGateway": "10.0.0.13"},
        "network.natGateway",
        "10.0.0.13",
        "of a control plane",
        "own",
    ),
    *(
        Bad(
            {"network.natGateway": address},
            "network.natGateway",
            address,
            reason,
            "an address of its own",
        )
        for address, reason in (
            ("10.0.0.0", "is the first address of"),
            ("10.0.0.255", "is the last address of network.controlPlaneSubnet"),
            ("10.0.7.255", "is the last address of network.cidr"),
        )
    ),
    Bad(
        {"network.natGateway": "10.0.0.254"},
        "network.natGateway",
        "10.0.0.254",
        "load balancer",
        "own",
    ),
    Bad({"network.id": 0}, "network.id", "0", "less than 1", "1 to"),
    Bad({"network.id": "net"}, "network.id", "net", "whole number", "1 to"),
    Bad(
        {"network.rdns": "node.example.com"},
        "network.rdns",
        "node.example.com",
        "the same name",
        "{name}",
    ),
    Bad(
        {"network.rdns": "{name}"},
        "network.rdns",
        "{name}",
        "does not give a valid DNS name",
        "{name}.example.com",
    ),
]
