"""Mistakes in firewall rules."""

from tests.support.bad_settings.builders import EVERYBODY, Bad, rules

_RANGES = [f"203.0.{number}.7/32" for number in range(100)]

ROWS = [
    Bad({"firewall.rules": [22]}, "firewall.rules[0]", "22", "not a mapping", "protocol"),
    Bad(rules({"proto": "tcp"}), "firewall.rules[0].proto", "tcp", "exist", "protocol?"),
    Bad(
        rules({"protocol": "sctp"}),
        "firewall.rules[0].protocol",
        "sctp",
        "not a supported value",
        "tcp, udp, icmp, esp or gre",
    ),
    Bad(rules({"protocol": None}), "firewall.rules[0].protocol", "null", "missing", "tcp"),
    Bad(
        rules({"role": "cp"}),
        "firewall.rules[0].role",
        "cp",
        "not a supported value",
        "controlPlane, worker",
    ),
    Bad(
        rules({"direction": "up"}),
        "firewall.rules[0].direction",
        "up",
        "not a supported value",
        "in or out",
    ),
    Bad(
        rules({"protocol": "icmp"}),
        "firewall.rules[0].port",
        "22",
        "icmp has no ports",
        "remove it",
    ),
    Bad(rules({"port": None}), "firewall.rules[0].port", "null", "is missing", "8000-8100"),
    Bad(
        rules({"port": "http"}),
        "firewall.rules[0].port",
        "http",
        "not a port or a port range",
        "1 to 65535",
    ),
    Bad(
        rules({"port": 0}),
        "firewall.rules[0].port",
        "0",
        "not a port or a port range",
        "1 to 65535",
    ),
    Bad(
        rules({"port": True}),
        "firewall.rules[0].port",
        "true",
        "not a port or a port range",
        "1 to 65535",
    ),
    Bad(
        rules({"port": "90-80"}),
        "firewall.rules[0].port",
        "90-80",
        "not a port or a port range",
        "8000-8100",
    ),
    Bad(
        rules({"port": "80-65536"}),
        "firewall.rules[0].port",
        "80-65536",
        "not a port or a port range",
        "1 to 65535",
    ),
    Bad(
        rules({"sourceCidrs": None}),
        "firewall.rules[0].sourceCidrs",
        "null",
        "is missing",
        "0.0.0.0/0",
    ),
    Bad(
        rules({"sourceCidrs": ["203.0.113.7/24"]}),
        "firewall.rules[0].sourceCidrs[0]",
        "203.0.113.7/24",
        "host bits",
        "203.0.113.0/24",
    ),
    Bad(
        rules({"sourceCidrs": [f"203.0.113.{n}" for n in range(101)]}),
        "firewall.rules[0].sourceCidrs",
        "101 CIDRs",
        "more than the 100",
        "larger CIDRs",
    ),
    Bad(
        rules({"destinationCidrs": EVERYBODY}),
        "firewall.rules[0].destinationCidrs",
        "0.0.0.0/0",
        "not apply to direction in",
        "use sourceCidrs",
    ),
    Bad(
        rules({"description": "x" * 256}),
        "firewall.rules[0].description",
        "xxx",
        "longer than 255",
        "shorten",
    ),
    Bad(
        rules({"role": "worker"}, {"description": "again", "role": "all"}),
        "firewall.rules[1]",
        "again",
        "the same traffic as firewall.rules[0]",
        "remove one",
    ),
    Bad(
        rules({"port": 80, "sourceCidrs": EVERYBODY, "role": "worker"}),
        "firewall.rules[0]",
        "tcp 80",
        "the same traffic as firewall.workerPorts[0]",
        "remove one",
    ),
    Bad(
        rules({"port": 6443, "sourceCidrs": ["::/0"]}),
        "firewall.rules[0]",
        "6443",
        "opens port 6443, the Kubernetes API, to the whole internet",
        "api.allowPublic",
    ),
    Bad(
        rules({"port": "49000-50000", "sourceCidrs": EVERYBODY, "role": "worker"}),
        "firewall.rules[0]",
        "49000-50000",
        "opens port 50000, the Talos API, to the whole internet",
        "api.allowPublic",
    ),
    Bad(
        rules(
            {"port": 6443, "sourceCidrs": ["0.0.0.0/1"]},
            {"port": 6443, "sourceCidrs": ["128.0.0.0/1"]},
        ),
        "firewall.rules[0]",
        "6443",
        "to the whole internet",
        "list only the CIDRs",
    ),
    Bad(
        rules({"port": 6443, "sourceCidrs": ["128.0.0.0/1"]}, adminCidrs=["0.0.0.0/1"]),
        "firewall.rules[0]",
        "6443",
        "to the whole internet",
        "list only the CIDRs",
    ),
    Bad(
        rules({"port": "2379-2380", "sourceCidrs": ["0.0.0.0/0"]}, api__allowPublic=True),
        "firewall.rules[0]",
        "2379-2380",
        "opens port 2379, etcd, to the whole internet",
        "leave the port out",
    ),
    Bad(
        rules({"port": 2383, "sourceCidrs": EVERYBODY}),
        "firewall.rules[0]",
        "2383",
        "opens port 2383, etcd, to the whole internet",
        "list only the CIDRs",
    ),
    Bad(
        {"firewall.workerPorts": [2383]},
        "firewall.workerPorts[0]",
        "2383",
        "opens port 2383, etcd, to the whole internet",
        "remove it",
    ),
    Bad(
        rules(*({"port": port, "role": "worker"} for port in range(1000, 1048))),
        "firewall.rules",
        "51 rules",
        "Oxide's own, are more than the 50",
        "port ranges",
    ),
    Bad({"firewall.workerPorts": [0]}, "firewall.workerPorts[0]", "0", "not a port", "1 to 65535"),
    Bad(
        {"firewall.workerPorts": [50000]},
        "firewall.workerPorts[0]",
        "50000",
        "Talos API",
        "adminCidrs",
    ),
    Bad(
        {"firewall.workerPorts": list(range(1000, 1050))},
        "firewall.workerPorts",
        "51 rules",
        "more than the 50",
        "fewer ports",
    ),
    Bad(
        {"firewall.metadataAccess": [{}]},
        "firewall.metadataAccess[0].namespace",
        "null",
        "is missing",
        "set a namespace, such as kube-system",
    ),
    Bad(
        {"firewall.metadataAccess": [{"namespace": "Kube System"}]},
        "firewall.metadataAccess[0].namespace",
        '"Kube System"',
        "is not a valid DNS label",
        "write kube-system",
    ),
    Bad(
        {"firewall.metadataAccess": [{"namespace": "a", "labels": {"app": "/"}}]},
        "firewall.metadataAccess[0].labels.app",
        "/",
        "is not a label value: at most 63",
        "change the value, or use an annotation",
    ),
    Bad(
        {
            "firewall.metadataAccess": [
                {"namespace": f"n{n}", "labels": {"app": "a"}} for n in range(6)
            ]
        },
        "firewall.metadataAccess",
        "6 entries",
        "32 policy rules",
        "whole namespaces",
    ),
    Bad(
        # 4 rules with 100 CIDRs, both APIs for 50 administrators, and one more.
        rules(
            *(
                {"role": "controlPlane", "port": str(port), "sourceCidrs": _RANGES[:count]}
                for port, count in ((8001, 100), (8002, 100), (8003, 100), (8004, 100), (8005, 1))
            ),
            adminCidrs=_RANGES[:50],
        ),
        "firewall.rules",
        "501 effective rules",
        "more than the 500 that a Hetzner firewall allows",
        "merge CIDRs",
    ),
]
