"""Mistakes in keys, names, counts, locations and server types."""

from tests.support.bad_settings.builders import Bad, pools
from tests.support.stack_values import pool

ROWS = [
    # keys
    Bad({"wokers": 5}, "wokers", "5", "does not exist", "did you mean workers?"),
    Bad({"control_planes": 3}, "control_planes", "3", "does not exist", "controlPlanes"),
    Bad({"zzzzzz": "x"}, "zzzzzz", "x", "does not exist", "docs/configuration.md"),
    Bad(pools(serverTyp="cx33"), "workerPools[0].serverTyp", "cx33", "exist", "serverType?"),
    Bad(
        pools(taints=[{"key": "a", "efect": "NoSchedule", "effect": "NoSchedule"}]),
        "workerPools[0].taints[0].efect",
        "NoSchedule",
        "exist",
        "effect?",
    ),
    # names
    Bad({"clusterName": "a_b"}, "clusterName", "a_b", "not a valid DNS label", "write a-b"),
    Bad({"clusterName": "-a"}, "clusterName", "-a", "not a valid DNS label", "write a"),
    Bad({"clusterName": "a" * 60}, "clusterName", "aaa", "longer than 63", "shorter clusterName"),
    Bad(
        {"clusterName": "c" * 30, **pools(name="p" * 40)},
        "workerPools[0].name",
        "ppp",
        "longer than 63",
        "shorter",
    ),
    # counts
    Bad({"controlPlanes": 2}, "controlPlanes", "2", "is even", "use 1 or 3"),
    Bad({"controlPlanes": 0}, "controlPlanes", "0", "less than 1", "1 to 9"),
    Bad({"controlPlanes": 11}, "controlPlanes", "11", "more than 9", "1 to 9"),
    Bad({"controlPlanes": "three"}, "controlPlanes", "three", "whole number", "1 to 9"),
    Bad(
        {"workers": "9" * 5000},
        "workers",
        "99999999999999999999999999999999999999999999999999999999999999999999999999999...",
        "is more than 100",
        "use 0 to 100",
    ),
    Bad(
        {"workerPools": "[" * 100_000},
        "workerPools",
        "[[[",
        "nested more than 100 levels deep",
        "make it smaller",
    ),
    Bad(
        {"cilium.values": '{"a":' * 150 + "1" + "}" * 150},
        "cilium.values",
        '{\\"a\\":',
        "nested more than 100 levels deep",
        "make it smaller",
    ),
    Bad({"workers": "5_"}, "workers", "5_", "is not a whole number", "use 0 to 100"),
    Bad({"workers": "5\u00b2"}, "workers", "5\u00b2", "is not a whole number", "use 0 to 100"),
    Bad({"cilium.timeout": "1.000"}, "cilium.timeout", "1.000", "whole number", "use 1 to 86400"),
    Bad(
        {"cilium.timeout": f"{'9' * 5000}m"},
        "cilium.timeout",
        "999...",
        "is not a whole number",
        "use 1 to 86400",
    ),
    Bad(
        {"talos": f'{{"image": "{"9" * 5000}"}}'},
        "talos.image",
        "999...",
        "is neither an id nor a label selector",
        "write one like 12345678",
    ),
    Bad(
        {"cilium.values": '{"a": "\\ud800"}'},
        "cilium.values",
        "ud800",
        "contains NaN, infinity or invalid Unicode",
        "correct it",
    ),
    Bad({"location": " "}, "location", '" "', "is empty", "set a value, or remove the key to use"),
    Bad({"workers": -1}, "workers", "-1", "less than 0", "0 to 100"),
    Bad({"workers": "true"}, "workers", "true", "whole number", "0 to 100"),
    Bad({"workers": 98, "podCidr": "10.64.0.0/16"}, "workers", "101 servers", "100", "fewer"),
    Bad(
        {
            "workers": 0,
            "podCidr": "10.64.0.0/16",
            "workerPools": [pool(name=f"p{n}") for n in range(50)],
        },
        "workerPools",
        "51 placement groups",
        "50",
        "fewer pools",
    ),
    # locations and server types
    Bad({"location": "nbg2"}, "location", "nbg2", "not a location", "fsn1, hel1"),
    Bad({"location": "nbg 2"}, "location", "nbg2", "not a location", "fsn1, hel1"),
    Bad({"location": "Falkenstein 2"}, "location", "Falkenstein 2", "not a location", "fsn1, hel1"),
    Bad(pools(location="ash"), "workerPools[0].location", "ash", "us-east", "one zone"),
    Bad({"controlPlaneLocations": [""]}, "controlPlaneLocations[0]", '""', "no", "fsn1, hel1"),
    Bad(
        {"controlPlaneLocations": [1]},
        "controlPlaneLocations[0]",
        "1",
        "is not a location",
        "use one of ash, fsn1, hel1, hil, nbg1,",
    ),
    Bad(
        {"controlPlaneLocations": ["nbg1", "nbg2"]},
        "controlPlaneLocations[1]",
        "nbg2",
        "not a location",
        "fsn1, hel1",
    ),
    Bad(
        {"controlPlaneLocations": ["nbg1", "ash"]},
        "controlPlaneLocations[1]",
        "ash",
        "us-east",
        "one zone",
    ),
    Bad(
        {"fallbackServerTypes": ["cax21"]}, "fallbackServerTypes[0]", "cax21", "an arm type", "x86"
    ),
    Bad({"location": ""}, "location", '""', "is empty", "nbg1"),
    Bad(
        {"controlPlaneServerType": "t3.large"},
        "controlPlaneServerType",
        "t3.large",
        "not a Hetzner server type",
        "cx33",
    ),
]
