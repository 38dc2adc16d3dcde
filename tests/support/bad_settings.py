"""Settings with one mistake each, and what the message must say about it."""

import random
import string
from typing import Any, NamedTuple

from oxide_components.common.facts.versions import DEFAULT_CILIUM_VERSION, DEFAULT_TALOS_VERSION
from oxide_components.settings.helm_switches import POD_ROUTES
from tests.support.stack_values import pool


class Bad(NamedTuple):
    """Settings with one mistake, and what the message must say about it."""

    values: dict[str, Any]
    setting: str
    value: str
    reason: str
    fix: str


def pools(**keys: Any) -> dict[str, Any]:
    return {"workerPools": [pool(**keys)]}


def scaled(count: int | None = None, **limits: int) -> dict[str, Any]:
    """An autoscaled pool, and the add-on that it needs."""
    autoscale = {"max": 3, **limits}
    return {
        "workerPools": [{"name": "gpu", "count": count, "autoscale": autoscale}],
        "addons": {"cloudController": True},
    }


def rules(*entries: dict[str, Any], **settings: Any) -> dict[str, Any]:
    """Firewall rules that default to TCP 22 from one CIDR. None removes a key."""
    usual = {"protocol": "tcp", "port": "22", "sourceCidrs": ["203.0.113.7/32"]}
    filled = [{**usual, **entry} for entry in entries]
    kept = [{key: value for key, value in e.items() if value is not None} for e in filled]
    return {"firewall.rules": kept, **settings}


def bucket(**keys: Any) -> dict[str, Any]:
    """A bucket for snapshots, changed by `keys`; None removes a key."""
    entry = {"endpoint": "https://fsn1.your-objectstorage.com", "bucket": "etcd", **keys}
    return {"backup.bucket": {k: value for k, value in entry.items() if value is not None}}


def cilium(path: str, value: Any) -> dict[str, Any]:
    """One Helm value of the user."""
    for part in reversed(path.split(".")):
        value = {part: value}
    return {"cilium.values": value}


EVERYBODY = ["0.0.0.0/0", "::/0"]


def patch(text: Any) -> dict[str, Any]:
    return {"talos.patches.all": [text]}


NOISE = "".join(random.Random(1).choices(string.ascii_letters + string.digits, k=40_000))  # noqa: S311
"""Data that barely compresses."""

_RANGES = [f"203.0.{number}.7/32" for number in range(100)]

BAD = [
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
    # pools
    Bad(
        {"workerPools": "gpu"},
        "workerPools[0]",
        "gpu",
        "is not a mapping",
        "use a mapping with the keys name, count,",
    ),
    Bad(
        {"workerPools": {"name": "a"}},
        "workerPools[0].count",
        "null",
        "is missing",
        "use 0 to 100, or set autoscale",
    ),
    Bad({"workerPools": ["gpu"]}, "workerPools[0]", "gpu", "not a mapping", "name, count"),
    Bad(pools(name=None), "workerPools[0].name", "null", "is missing", "give the pool a name"),
    Bad(pools(name="cp"), "workerPools[0].name", "cp", "control planes", "another name"),
    Bad(pools(name="worker"), "workerPools[0].name", "worker", "already", "workerServerType"),
    Bad(
        {"workerPools": [pool(name="a"), pool(name="a")]},
        "workerPools[1].name",
        "a",
        "already",
        "another name",
    ),
    Bad(pools(count=None), "workerPools[0].count", "null", "is missing", "0 to 100"),
    Bad(pools(count=-1), "workerPools[0].count", "-1", "less than 0", "0 to 100"),
    Bad(pools(count=True), "workerPools[0].count", "true", "whole number", "0 to 100"),
    Bad(scaled(count=2), "workerPools[0].count", "2", "together with autoscale", "remove one"),
    Bad({"placementGroups": "spread"}, "placementGroups", "spread", "true", "false"),
    Bad({"workersWithout": [3]}, "workersWithout[0]", "3", "workers is 2", "remove it"),
    Bad(
        {"workersWithout": "demo-worker-2"}, "workersWithout[0]", "demo-worker-2", "number", "1 to"
    ),
    Bad(pools(count=2, without=[1, 3]), "workerPools[0].without[1]", "3", "count is 2", "remove"),
    Bad(
        {**scaled(), **pools(count=None, autoscale={"max": 3}, without=[1])},
        "workerPools[0].without[0]",
        "1",
        "autoscaled pool",
        "remove it",
    ),
    Bad(scaled(min=4), "workerPools[0].autoscale.min", "4", "more than autoscale.max", "raise max"),
    Bad(scaled(max=0), "workerPools[0].autoscale.max", "0", "less than 1", "1 to 100"),
    Bad(
        {**scaled(), "addons": {}},
        "workerPools[0].autoscale",
        "a mapping",
        "needs the cloud controller",
        "addons.cloudController",
    ),
    Bad(
        {**scaled(), "kubernetesVersion": "1.33.4"},
        "kubernetesVersion",
        "1.33.4",
        "too old for the cluster autoscaler",
        "1.34",
    ),
    Bad(
        {**scaled(min=31, max=31), "workers": 2},
        "podCidr",
        "10.0.16.0/20",
        "36 are requested",
        "fewer",
    ),
    Bad(
        {**scaled(min=60, max=60), "workers": 50, "podCidr": "10.0.64.0/18"},
        "workerPools",
        "113 servers",
        "more than the 100",
        "fewer",
    ),
    Bad(pools(labels=["a"]), "workerPools[0].labels", '["a"]', "not a mapping", "NAME: VALUE"),
    Bad(
        pools(labels={"-a": "b"}),
        'workerPools[0].labels["-a"]',
        "-a",
        "is not a Kubernetes name: its last part",
        "rename the label",
    ),
    Bad(
        pools(labels={"A.io/a/b": "c"}),
        'workerPools[0].labels["A.io/a/b"]',
        "A.io/a/b",
        "is not a Kubernetes name: the part",
        "rename the label",
    ),
    Bad(
        pools(labels={"a": "b c"}),
        "workerPools[0].labels.a",
        '"b c"',
        "is not a label value: at most 63",
        "change the value, or use an annotation",
    ),
    Bad(
        pools(labels={"node-role.kubernetes.io/worker": ""}),
        'workerPools[0].labels["node-role.kubernetes.io/worker"]',
        '""',
        "is reserved: NodeRestriction does not",
        "use a label in your own domain or",
    ),
    Bad(
        pools(labels={"kubernetes.io/hostname": "a"}),
        'workerPools[0].labels["kubernetes.io/hostname"]',
        "a",
        "is set by the kubelet itself",
        "use a label in your own domain or",
    ),
    Bad(
        pools(labels={"oxide/pool": "a"}),
        'workerPools[0].labels["oxide/pool"]',
        "a",
        "is set from the pool's name",
        "remove it",
    ),
    Bad(
        pools(taints={"key": "a"}),
        "workerPools[0].taints[0].effect",
        "null",
        "is missing",
        "use NoSchedule, or another effect",
    ),
    Bad(
        pools(taints=[{"key": "a", "effect": "NoScheduling"}]),
        "workerPools[0].taints[0].effect",
        "NoScheduling",
        "NoSchedule, PreferNoSchedule",
        "use NoSchedule",
    ),
    Bad(
        pools(taints=[{"key": "a b", "effect": "NoSchedule"}]),
        "taints[0].key",
        '"a b"',
        "Kubernetes name",
        "rename",
    ),
    Bad(
        pools(taints=[{"key": "a", "value": "/", "effect": "NoSchedule"}]),
        "taints[0].value",
        "/",
        "label value",
        "change the value",
    ),
    Bad(
        pools(taints=[{"key": "a", "effect": "NoExecute"}, {"key": "a", "effect": "NoExecute"}]),
        "taints[1]",
        "a",
        "same key and effect",
        "remove one",
    ),
    Bad(
        pools(annotations={"a/": "b"}),
        'workerPools[0].annotations["a/"]',
        "a/",
        "is not a Kubernetes name: its last part",
        "rename the annotation",
    ),
    Bad(
        pools(configPatches="x"),
        "workerPools[0].configPatches[0]",
        "x",
        "is not a patch",
        "write the part of the config to change,",
    ),
    # CIDRs
    Bad({"network.cidr": "ten"}, "network.cidr", "ten", "not an IPv4 CIDR", "10.0.0.0/21"),
    Bad({"network.cidr": "fd00::/48"}, "network.cidr", "fd00::/48", "IPv6", "10.0.0.0/21"),
    Bad({"podCidr": "10.0.16.0"}, "podCidr", "10.0.16.0", "no prefix length", "10.0.16.0/20"),
    Bad({"podCidr": "10.0.16.1/20"}, "podCidr", "10.0.16.1/20", "host bits", "10.0.16.0/20"),
    Bad({"podCidr": "10.0.16.0/33"}, "podCidr", "10.0.16.0/33", "not an IPv4", "10.0.16.0/20"),
    Bad(
        {"network.cidr": "10.0.0.0/16", "serviceCidr": "10.1.0.0/21"},
        "podCidr",
        "10.0.16.0/20",
        "overlaps network.cidr",
        "do not overlap",
    ),
    Bad(
        {"podCidr": "10.0.0.0/22"},
        "podCidr",
        "10.0.0.0/22",
        "overlaps network.cidr",
        "do not overlap",
    ),
    Bad(
        {"serviceCidr": "10.0.16.0/24"},
        "serviceCidr",
        "10.0.16.0/24",
        "overlaps podCidr",
        "do not overlap",
    ),
    Bad({"serviceCidr": "10.64.0.0/11"}, "serviceCidr", "10.64.0.0/11", "larger than /12", "/12"),
    Bad({"serviceCidr": "10.0.8.0/29"}, "serviceCidr", "10.0.8.0/29", "too small", "/28"),
    Bad({"podCidr": "8.8.0.0/16"}, "podCidr", "8.8.0.0/16", "not a private CIDR", "10.0.0.0/8"),
    Bad(
        {"podCidr": "172.31.0.0/16"},
        "podCidr",
        "172.31.0.0/16",
        "172.31.1.1",
        "does not contain it",
    ),
    Bad(
        {
            "network.cidr": "11.0.0.0/21",
            "network.controlPlaneSubnet": "11.0.0.0/24",
            "network.workerSubnet": "11.0.1.0/24",
        },
        "network.cidr",
        "11.0.0.0/21",
        "RFC 1918",
        "192.168.0.0/16",
    ),
    Bad(
        {
            "network.cidr": "10.0.0.0/25",
            "network.controlPlaneSubnet": "10.0.0.0/26",
            "network.workerSubnet": "10.0.0.64/26",
        },
        "network.cidr",
        "10.0.0.0/25",
        "smaller than /24",
        "10.0.0.0/21",
    ),
    Bad(
        {"network.controlPlaneSubnet": "10.1.0.0/24"},
        "network.controlPlaneSubnet",
        "10.1.0.0/24",
        "not inside network.cidr",
        "CIDR inside the network",
    ),
    Bad(
        {"network.workerSubnet": "10.0.0.128/25"},
        "network.workerSubnet",
        "10.0.0.128/25",
        "overlaps network.controlPlaneSubnet",
        "do not overlap",
    ),
    Bad(
        {"network.controlPlaneSubnet": "10.0.0.0/28", "controlPlanes": 5},
        "network.controlPlaneSubnet",
        "10.0.0.0/28",
        "room for 3",
        "use a /24",
    ),
    Bad(
        {"network.workerSubnet": "10.0.1.0/28", "workers": 15},
        "network.workerSubnet",
        "10.0.1.0/28",
        "14 IP addresses",
        "larger subnet",
    ),
    Bad(
        {"network.workerSubnet": "10.0.1.0/31", "workers": 0},
        "network.workerSubnet",
        "10.0.1.0/31",
        "smaller than /30",
        "use a /24",
    ),
    Bad({"workers": 30}, "podCidr", "10.0.16.0/20", "32 nodes at /25", "larger podCidr"),
    # rollouts
    Bad({"rollout.maxUnavailable": 0}, "rollout.maxUnavailable", "0", "less than 1", "1 to 10"),
    Bad({"rollout.maxUnavailable": 11}, "rollout.maxUnavailable", "11", "more than 10", "1 to 10"),
    Bad(
        {"rollout.maxUnavailable": "30%"},
        "rollout.maxUnavailable",
        "30%",
        "whole number",
        "1 to 10",
    ),
    Bad(
        {"rollout.skipNodes": "a"},
        "rollout.skipNodes[0]",
        "a",
        "is not a node of this cluster",
        "remove it",
    ),
    Bad(
        {"rollout.skipNodes": [7]},
        "rollout.skipNodes[0]",
        "7",
        "is not a node of this cluster",
        "remove it",
    ),
    Bad(
        {"rollout.skipNodes": ["oxide-worker-1", "oxide-worker-3"]},
        "rollout.skipNodes[1]",
        "oxide-worker-3",
        "not a node of this cluster",
        "oxide-worker-",
    ),
    Bad(
        {"rollout.skipNodes": ["oxide-pc-1"]},
        "rollout.skipNodes[0]",
        "oxide-pc-1",
        "not a node",
        "did you mean oxide-cp-1? If not, remove it",
    ),
    Bad(
        {"rollout.skipNodes": ["unknown"]},
        "rollout.skipNodes[0]",
        "unknown",
        "not a node",
        "remove it",
    ),
    Bad(
        {"rollout.skipNodes": ["oxide-worker-1"], "rollout.workersGeneration": 2},
        "rollout.skipNodes[0]",
        "oxide-worker-1",
        "not a node",
        "oxide-worker-g2-1?",
    ),
    Bad(
        {"rollout.canary": [7]},
        "rollout.canary[0]",
        "7",
        "is not a node or pool of this cluster",
        "remove it",
    ),
    Bad(
        {"rollout.canary": ["cp", "workers"]},
        "rollout.canary[1]",
        "workers",
        "not a node or pool of this cluster",
        "did you mean worker?",
    ),
    Bad(
        {"rollout.canary": ["oxide-worker-1"], "rollout.workersGeneration": 2},
        "rollout.canary[0]",
        "oxide-worker-1",
        "not a node or pool",
        "oxide-worker-g2-1?",
    ),
    Bad({"rollout.canary": ["db"]}, "rollout.canary[0]", "db", "not a node or pool", "remove it"),
    Bad(
        {"backup.directory": "/dev/null"},
        "backup.directory",
        "/dev/null",
        "is not a directory",
        "path that does not exist yet",
    ),
    Bad(
        {"backup.directory": "~nobody-here/etcd"},
        "backup.directory",
        "~nobody-here/etcd",
        "a home directory that does not exist",
        "full path",
    ),
    Bad(
        {"backup.bucket": "b"},
        "backup.bucket",
        "[secret]",
        "is not a mapping",
        "use a mapping with the keys endpoint, bucket,",
    ),
    Bad(bucket(bukket="b"), "backup.bucket.bukket", "", "does not exist", "bucket?"),
    Bad(bucket(endpoint=None), "backup.bucket.endpoint", "", "is missing", "https://fsn1"),
    Bad(
        bucket(endpoint=5),
        "backup.bucket.endpoint",
        "5",
        "is not a valid S3 endpoint URL",
        "use a URL like",
    ),
    *(
        Bad(
            bucket(endpoint=text),
            "backup.bucket.endpoint",
            text,
            "is not a valid S3 endpoint",
            "https://",
        )
        for text in ("fsn1.your-objectstorage.com", "s3://etcd", "https://", "https://a:b", "x://[")
    ),
    *(
        Bad(
            bucket(endpoint=text),
            "backup.bucket.endpoint",
            "https://a.example",
            "must not have credentials, a path",
            "https://fsn1",
        )
        for text in ("https://a.example/etcd", "https://me:pw@a.example", "https://a.example?x=1")
    ),
    Bad(
        bucket(endpoint="http://a.example"),
        "backup.bucket.endpoint",
        "http://a.example",
        "in plain text",
        "use https://",
    ),
    Bad(bucket(bucket=None), "backup.bucket.bucket", "", "is missing", "use 3 to 63"),
    Bad(
        bucket(bucket="No"),
        "backup.bucket.bucket",
        "No",
        "is not a valid bucket name",
        "use 3 to 63",
    ),
    Bad(bucket(accessKey="a"), "backup.bucket.secretKey", "", "is missing", "both keys"),
    Bad(
        bucket(accessKey="a", secretKey="hush"),
        "backup.bucket.secretKey",
        "[secret]",
        "plain text",
        "config set --secret --path backup.bucket.secretKey",
    ),
    Bad(
        bucket(agePublicKey="age1"),
        "backup.bucket.agePublicKey",
        "age1",
        "not a public age key",
        "keygen",
    ),
    *(
        Bad(
            {"backup.schedule": text},
            "backup.schedule",
            text,
            "is not a cron schedule",
            "0 3 * * *",
        )
        for text in ("@reboot", "0 3 * *", "60 3 * * *", "0 3 0 * *", "0 5-3 * * *", "*/0 3 * * *")
    ),
    Bad({"backup.schedule": "0 3 * * *"}, "backup.bucket", "", "is missing", "backup.schedule"),
    Bad(
        {"backup.restoreFrom": "s3://etcd/prod/latest"},
        "backup.restoreFrom",
        "s3://etcd/prod/latest",
        "no bucket is configured",
        "set backup.bucket",
    ),
    Bad(
        {**bucket(), "backup.restoreFrom": "S3://etcd/prod/"},
        "backup.restoreFrom",
        "s3://etcd/prod/",
        "is a folder, not a snapshot",
        "config set --path 'backup.restoreFrom' s3://etcd/prod/latest",
    ),
    Bad(
        {"backup.restoreFrom": "https://example.com/etcd.db?signature=hush"},
        "backup.restoreFrom",
        "https://example.com/etcd.db",
        "is not at the S3 endpoint",
        "use its path",
    ),
    Bad(
        {"backup.restoreFrom": "$NOWHERE/etcd.db"},
        "backup.restoreFrom",
        "$NOWHERE/etcd.db",
        "a variable that is not set",
        "full path",
    ),
    Bad(
        {"backup.ageKeyFile": "AGE-SECRET-KEY-1HUSH"},
        "backup.ageKeyFile",
        "[secret]",
        "is the content of a file",
        "`age-keygen`",
    ),
    Bad(
        {"backup.secretsFile": "cluster:\n  secret: hush\n"},
        "backup.secretsFile",
        "[secret]",
        "is the content of a file",
        "`oxide secrets`",
    ),
    Bad(
        bucket(agePublicKey="AGE-SECRET-KEY-1HUSH"),
        "backup.bucket.agePublicKey",
        "[secret]",
        "not a public age key",
        "keygen",
    ),
    Bad(
        {"backup.ageKeyFile": "/dev"}, "backup.ageKeyFile", "/dev", "is not a file", "`age-keygen`"
    ),
    Bad(
        {"backup.secretsFile": "/dev"},
        "backup.secretsFile",
        "/dev",
        "is not a file",
        "`oxide secrets`",
    ),
    Bad(
        {"backup.secretsFile": "~nobody-here/s.yaml"},
        "backup.secretsFile",
        "~nobody-here",
        "home directory that does not exist",
        "full path",
    ),
    Bad(
        {"backup.restoreFrom": "lost/etcd.db"},
        "backup.restoreFrom",
        "lost/etcd.db",
        "cannot be read: no such file",
        "remove the key",
    ),
    Bad(
        {"backup.restoreFrom": "/dev"},
        "backup.restoreFrom",
        "/dev",
        "is not a file",
        "path of a file",
    ),
    Bad(
        {"backup.restoreFrom": "a\0b"},
        "backup.restoreFrom",
        "a",
        "cannot be read",
        "path of a file",
    ),
    # If the count is invalid, the node names that depend on it cause no second error.
    Bad(
        {"workers": "9x", "rollout.skipNodes": ["oxide-worker-9"]},
        "workers",
        "9x",
        "whole",
        "0 to 100",
    ),
    Bad({"workers": "9x", "rollout.canary": ["oxide-worker-9"]}, "workers", "9x", "whole", "0 to"),
    # generations
    Bad(
        {"rollout.workersGeneration": 0},
        "rollout.workersGeneration",
        "0",
        "less than 1",
        "1 to 999",
    ),
    Bad(
        {"rollout.workersGeneration": "g2"},
        "rollout.workersGeneration",
        "g2",
        "whole number",
        "1 to 999",
    ),
    Bad(pools(generation=0), "workerPools[0].generation", "0", "less than 1", "1 to 999"),
    Bad(pools(generation=1000), "workerPools[0].generation", "1000", "more than 999", "1 to 999"),
    Bad(pools(generation=1.5), "workerPools[0].generation", "1.5", "whole number", "1 to 999"),
    Bad(
        {"workerPools": [pool(name="a", generation=2), pool(name="a-g2")]},
        "workerPools[0].generation",
        "2",
        "the same names as the servers of pool a-g2",
        "another generation",
    ),
    Bad(
        {"rollout.workersGeneration": 3, **pools(name="worker-g3", count=0)},
        "rollout.workersGeneration",
        "3",
        "the same names as the servers of pool worker-g3",
        "rename that pool",
    ),
    Bad(
        {"clusterName": "c" * 30, **pools(name="p" * 29, generation=20)},
        "workerPools[0].name",
        "ppp",
        "longer than 63",
        "shorter",
    ),
    Bad({"rollout.drainTimeout": 0}, "rollout.drainTimeout", "0", "", ""),
    Bad({"rollout.nodeTimeout": 0}, "rollout.nodeTimeout", "0", "", ""),
    Bad(
        {"network.nodeCidrMaskSize": 19},
        "network.nodeCidrMaskSize",
        "19",
        "does not divide",
        "20 to 28",
    ),
    Bad(
        {"network.nodeCidrMaskSize": 30},
        "network.nodeCidrMaskSize",
        "30",
        "does not divide",
        "20 to 28",
    ),
    Bad(
        {"network.nodeCidrMaskSize": "/25"},
        "network.nodeCidrMaskSize",
        "/25",
        "whole number",
        "1 to 32",
    ),
    Bad(
        {"podCidr": "10.64.0.0/10", "network.nodeCidrMaskSize": 27},
        "network.nodeCidrMaskSize",
        "27",
        "does not divide",
        "10 to 26",
    ),
    # versions
    *(
        # The suggestion keeps the minor version that was typed.
        Bad({"talosVersion": text}, "talosVersion", text[:10], "not a full version", right)
        for text, right in (
            ("v1.13.09", "write v1.13.9"),
            ("v1.13.9-rc.01", "write v1.13.9"),
            (f"v1.13.{'9' * 5000}", "write v1.13.14"),
            ("v1.13.٩", "write v1.13.14"),
            ("latest", f"write one like {DEFAULT_TALOS_VERSION}"),
        )
    ),
    Bad(
        {"kubernetesVersion": "01.35.04"},
        "kubernetesVersion",
        "01.35.04",
        "is not a full version",
        "write 1.35.4: `pulumi config set",
    ),
    Bad(
        {"talosVersion": "v1.13"},
        "talosVersion",
        "v1.13",
        "is not a full version",
        "write v1.13.14: `pulumi config set",
    ),
    Bad(
        {"talosVersion": "v1.11.5"},
        "talosVersion",
        "v1.11.5",
        "older than Talos 1.13",
        "use a release of 1.13, 1.14",
    ),
    Bad({"talosVersion": "v1.99.0"}, "talosVersion", "v1.99.0", "does not know", "1.13, 1.14"),
    Bad(
        {"kubernetesVersion": "1.35"},
        "kubernetesVersion",
        "1.35",
        "is not a full version",
        "write 1.35.12: `pulumi config set",
    ),
    Bad(
        {"talosVersion": "v1.13.9", "kubernetesVersion": "1.30.0", "cilium.version": "1.18.1"},
        "kubernetesVersion",
        "1.30.0",
        "Talos v1.13.9, which supports Kubernetes 1.31 to 1.36",
        "use Kubernetes 1.31 to 1.33",
    ),
    Bad(
        {"talosVersion": "v1.14.0", "kubernetesVersion": "1.31.0", "cilium.version": "1.18.1"},
        "kubernetesVersion",
        "1.31.0",
        "Talos v1.14.0, which supports Kubernetes 1.32 to 1.37",
        "use Kubernetes 1.32 to 1.33, or set talosVersion to a release of 1.13",
    ),
    Bad(
        {"kubernetesVersion": "1.36.0", "cilium.version": "1.19.6"},
        "cilium.version",
        "1.19.6",
        "1.36",
        f"to {DEFAULT_CILIUM_VERSION}",
    ),
    Bad(
        {"kubernetesVersion": "1.35.4", "cilium.version": "1.18.1"},
        "cilium.version",
        "1.18.1",
        "1.30 to 1.33",
        "to 1.19.11",
    ),
    Bad(
        {"kubernetesVersion": "1.31.0", "cilium.version": "1.19.6"},
        "cilium.version",
        "1.19.6",
        "1.32 to 1.35",
        "set cilium.version to 1.18.17",
    ),
    Bad(
        {"cilium.version": "1.15.0"},
        "cilium.version",
        "1.15.0",
        "does not know",
        "1.18, 1.19, 1.20",
    ),
    Bad(
        {"cilium.version": "latest"},
        "cilium.version",
        "latest",
        "full version",
        DEFAULT_CILIUM_VERSION,
    ),
    Bad(
        {"talos.schematicId": "abc"},
        "talos.schematicId",
        "abc",
        "not an Image Factory schematic",
        "64 hexadecimal",
    ),
    # images
    Bad({"talos.image": 0}, "talos.image", "0", "neither an id", "12345678"),
    Bad(
        {"talos.image": 1, "workerServerType": "cax21"},
        "talos.image",
        "1",
        "both x86 and arm",
        "remove it",
    ),
    Bad(
        {"talos.extensions": ["siderolabs/iscsi-tools", "iscsi-tools"]},
        "talos.extensions[1]",
        "iscsi-tools",
        "is not <owner>/<name>",
        "siderolabs/iscsi-tools",
    ),
    Bad(
        {"talos.extensions": ["siderolabs/zfs"], "talos.schematicId": "a" * 64},
        "talos.extensions",
        "siderolabs/zfs",
        "a different schematic than talos.schematicId",
        "remove talos.schematicId, or",
    ),
    Bad(
        {"talos.extensions": ["siderolabs/zfs"], "talos.image": "os=talos"},
        "talos.extensions",
        "siderolabs/zfs",
        "talos.image is set",
        "remove talos.image, or",
    ),
    # add-ons
    Bad(
        {"addons": "csi"},
        "addons",
        "csi",
        "is not a mapping",
        "use a mapping with the keys cloudController, csi,",
    ),
    Bad(
        {"addons": {"cloudControler": True}},
        "addons.cloudControler",
        "true",
        "exist",
        "Controller?",
    ),
    Bad(
        {"addons": {"csi": ["x"]}},
        "addons.csi",
        "x",
        "is not a mapping",
        "use a mapping with the keys version, values,",
    ),
    Bad({"addons": {"csi": {"versoin": "2.22.1"}}}, "csi.versoin", "2.22.1", "exist", "version?"),
    Bad({"addons": {"csi": {"version": "v2"}}}, "addons.csi.version", "v2", "full version", "2."),
    Bad(
        {"addons": {"csi": {"version": 2}}},
        "addons.csi.version",
        "2",
        "is not a full version",
        "write one like 2.24.3",
    ),
    Bad(
        {"addons": {"csi": {"chart": " "}}}, "addons.csi.chart", '" "', "is empty", "remove the key"
    ),
    Bad({"cilium.chart": " "}, "cilium.chart", '" "', "is empty", "to use cilium"),
    Bad(
        {"addons": {"csi": {"values": "x"}}},
        "addons.csi.values",
        "x",
        "is not a mapping",
        "write NAME: VALUE pairs",
    ),
    Bad(
        {"addons": {"metricsServer": {"chart": "https://x/y.tgz"}}},
        "addons.metricsServer.chart",
        "https://x/y.tgz",
        "reference",
        "addons.metricsServer.repository",
    ),
    Bad(
        {"addons": {"cloudController": {"repository": "charts.hetzner.cloud"}}},
        "addons.cloudController.repository",
        "charts.hetzner.cloud",
        "is not the URL",
        "https://charts.hetzner.cloud",
    ),
    Bad(
        {"addons": {"metricsServer": {"encryptedStorageClass": True}}},
        "addons.metricsServer.encryptedStorageClass",
        "a",
        "value is set for a key that does not",
        "use version, values, chart, repository",
    ),
    Bad(
        {"addons": {"csi": {"defaultStorageClass": "hcloud-volumes-encrypted"}}},
        "addons.csi.defaultStorageClass",
        "hcloud-volumes-encrypted",
        "not a storage class",
        "set addons.csi.encryptedStorageClass to true",
    ),
    # Cilium
    Bad(
        {"cilium.chart": "https://x/y.tgz"},
        "cilium.chart",
        "https://x/y.tgz",
        "reference",
        "oci://",
    ),
    Bad(
        {"cilium.chart": "./charts/cilium", "cilium.repository": "https://helm.cilium.io"},
        "cilium.repository",
        "https://helm.cilium.io",
        "is already a path or an OCI reference",
        "remove cilium.repository",
    ),
    Bad(
        {"cilium.repository": "oci://a/b"},
        "cilium.repository",
        "oci://a/b",
        "is not the URL",
        "cilium.chart",
    ),
    Bad(
        {"cilium.repository": "helm.cilium.io"},
        "cilium.repository",
        "helm.cilium.io",
        "is not the URL",
        "https",
    ),
    Bad(
        {"cilium.values": "hubble"},
        "cilium.values",
        "hubble",
        "is not a mapping",
        "write NAME: VALUE pairs",
    ),
    Bad(
        {"cilium.values": {"k8sServiceHost": "10.0.0.11"}},
        "cilium.values.k8sServiceHost",
        "10.0.0.11",
        "KubePrism",
        "remove it",
    ),
    Bad(
        {"cilium.values": {"k8sServicePort": 6443}},
        "cilium.values.k8sServicePort",
        "6443",
        "7445",
        "remove",
    ),
    Bad(
        {"cilium.values": {"kubeProxyReplacement": False}},
        "cilium.values.kubeProxyReplacement",
        "false",
        "no kube-proxy",
        "remove it",
    ),
    Bad(
        {"cilium.routingMode": "native", "cilium.values": {"routingMode": "tunnel"}},
        "cilium.values.routingMode",
        "tunnel",
        "contradicts cilium.routingMode",
        "set cilium.routingMode to tunnel",
    ),
    Bad(
        {"cilium.gatewayApi": False, "cilium.values": {"gatewayAPI": {"enabled": True}}},
        "cilium.values.gatewayAPI.enabled",
        "true",
        "contradicts cilium.gatewayApi",
        "set cilium.gatewayApi",
    ),
    Bad(
        {"cilium.encryption": "wireguard", "cilium.values": {"encryption": {"type": "ipsec"}}},
        "cilium.values.encryption.type",
        "ipsec",
        "contradicts cilium.encryption",
        "set cilium.encryption",
    ),
    *(
        Bad(cilium(path, None), f"cilium.values.{path}", "null", f"Oxide must set {owned}", fix)
        for path, owned, fix in (
            ("k8sServiceHost", "k8sServiceHost", "remove it"),
            ("k8sServicePort", "k8sServicePort", "remove it"),
            ("kubeProxyReplacement", "kubeProxyReplacement", "remove it"),
            ("ipam", "ipam.mode", "podCidr"),
            ("ipam.mode", "ipam.mode", "podCidr"),
            ("cgroup", "cgroup.autoMount.enabled", "remove it"),
            ("cgroup.autoMount", "cgroup.autoMount.enabled", "remove it"),
            ("securityContext", "securityContext.capabilities.ciliumAgent", "SYS_MODULE out"),
            ("routingMode", "routingMode", "set cilium.routingMode"),
            ("encryption", "encryption.enabled", "set cilium.encryption"),
            ("gatewayAPI.enabled", "gatewayAPI.enabled", "set cilium.gatewayApi"),
        )
    ),
    *(
        Bad(
            {**settings, **cilium(path, value)},
            f"cilium.values.{path}",
            str(value).lower(),
            f"contradicts {setting}",
            f"set {setting}",
        )
        for path, value, setting, settings in (
            ("hubble.enabled", False, "cilium.hubble", {"cilium.hubble": "metrics"}),
            ("hubble.enabled", True, "cilium.hubble", {"cilium.hubble": "off"}),
            ("hubble.relay.enabled", True, "cilium.hubble", {"cilium.hubble": "metrics"}),
            ("hubble.relay.enabled", "false", "cilium.hubble", {"cilium.hubble": "ui"}),
            ("hubble.ui.enabled", True, "cilium.hubble", {"cilium.hubble": "relay"}),
            (
                "egressGateway.enabled",
                False,
                "cilium.egressGateway",
                {"cilium.egressGateway": True},
            ),
        )
    ),
    Bad(
        cilium("hubble", None),
        "cilium.values.hubble",
        "null",
        "hubble.enabled",
        "set cilium.hubble",
    ),
    # Values that disable a protection.
    *(
        Bad(cilium(path, value), f"cilium.values.{path}", shown, reason, "remove it")
        for path, value, shown, reason in (
            ("policyAuditMode", True, "true", "disable network policies"),
            ("policyEnforcementMode", "never", "never", "metadata service"),
            ("enableNonDefaultDenyPolicies", False, "false", "block all other egress of pods too"),
            ("operator.setNodeTaints", False, "false", "pod network"),
            ("MTU", 1500, "1500", "is 1450 bytes"),
            ("MTU", None, "null", "is 1450 bytes"),
            ("extraConfig", {"policy-audit-mode": "true"}, "true", "disable network policies"),
            ("extraArgs", ["--enable-policy=never"], "never", "disable network policies"),
            (
                "extraEnv",
                [{"name": "CILIUM_POLICY_AUDIT_MODE", "value": "true"}],
                "true",
                "disable network policies",
            ),
        )
    ),
    *(
        Bad(
            {"addons": {addon: {"values": values}}},
            f"addons.{addon}.values.{path}",
            shown,
            reason,
            "remove it",
        )
        for addon, values, path, shown, reason in (
            (
                "csi",
                {"node": {"hostNetwork": False}},
                "node.hostNetwork",
                "false",
                "identify its server",
            ),
            (
                "csi",
                {"controller": {"volumeExtraLabels": {"cluster": "x"}}},
                "controller.volumeExtraLabels.cluster",
                "x",
                "a destroy can find the volumes",
            ),
        )
    ),
    Bad(cilium("ipv4.enabled", False), "cilium.values.ipv4.enabled", "false", "IPv4", "remove it"),
    Bad(
        cilium("rollOutCiliumPods", False),
        "cilium.values.rollOutCiliumPods",
        "false",
        "running agents",
        "remove it",
    ),
    *(
        Bad(
            {
                "network.cidr": "10.0.0.0/16",
                "cilium.routingMode": mode,
                "podCidr": "10.0.16.0/20" if mode == "native" else "10.96.0.0/20",
                "serviceCidr": "10.97.0.0/20",
                "addons": {"cloudController": {"values": {"env": env}}},
            },
            f"addons.cloudController.values.env.{place}",
            value,
            f"contradicts cilium.routingMode {mode}",
            "sets it from cilium.routingMode",
        )
        for mode, env, place, value in (
            ("native", {POD_ROUTES: {"value": "false"}}, f"{POD_ROUTES}.value", "false"),
            ("native", {POD_ROUTES: None}, POD_ROUTES, "null"),
            ("tunnel", {POD_ROUTES: {"value": "true"}}, f"{POD_ROUTES}.value", "true"),
        )
    ),
    Bad(cilium("ipam", "x"), "cilium.values.ipam", "x", "not a mapping", "remove it"),
    Bad({"cilium.timeout": 0}, "cilium.timeout", "0", "less than 1", "use 1 to"),
    Bad(
        {"cilium.routingMode": "bgp"},
        "cilium.routingMode",
        "bgp",
        "not a supported value",
        "tunnel or native",
    ),
    Bad(
        {"cilium.encryption": "tls"},
        "cilium.encryption",
        "tls",
        "not a supported value",
        "none, wireguard or ipsec",
    ),
    Bad(
        {"cilium.hubble": "true"},
        "cilium.hubble",
        "true",
        "not a supported value",
        "off, metrics, relay or ui",
    ),
    Bad({"cilium.ipsecKeyId": 16}, "cilium.ipsecKeyId", "16", "more than 15", "use 1 to 15"),
    Bad(
        {"cilium.nodeIpam": 1},
        "cilium.nodeIpam",
        "true",
        "would give Services private IP addresses,",
        "set addons.cloudController to true, or",
    ),
    Bad(
        {"cilium.nodeIpam": True}, "cilium.nodeIpam", "true", "ExternalIP", "addons.cloudController"
    ),
    Bad(
        {"cilium.nodeIpam": True, "network.publicNodes": "none", "network.natGateway": "10.0.2.2"},
        "cilium.nodeIpam",
        "true",
        "because network.publicNodes is none",
        "Services of type LoadBalancer",
    ),
    Bad(
        {
            "cilium.nodeIpam": True,
            "network.publicNodes": "controlPlanes",
            "network.natGateway": "10.0.2.2",
            "addons": {"cloudController": True},
        },
        "cilium.nodeIpam",
        "true",
        "because network.publicNodes is controlPlanes and no node has an ExternalIP",
        "Services of type LoadBalancer",
    ),
    Bad(
        {"cilium.routingMode": "native", "network.cidr": "10.0.0.0/16"},
        "cilium.routingMode",
        "native",
        "cloud controller",
        "addons.cloudController",
    ),
    Bad(
        {"cilium.routingMode": "native", "addons": {"cloudController": True}},
        "podCidr",
        "10.0.16.0/20",
        "not inside network.cidr",
        "10.0.0.0/16",
    ),
    Bad(
        {
            "cilium.routingMode": "native",
            "addons": {"cloudController": True},
            "network.cidr": "10.0.0.0/16",
            "network.workerSubnet": "10.0.17.0/24",
        },
        "podCidr",
        "10.0.16.0/20",
        "overlaps network.workerSubnet",
        "do not overlap",
    ),
    Bad(
        {"cilium.gatewayApiManifest": "missing.yaml"},
        "cilium.gatewayApiManifest",
        "missing.yaml",
        "is not a file",
        "remove the key",
    ),
    Bad(
        {"cilium.gatewayApiManifest": "https://mirror.example.com/crds.yaml"},
        "cilium.gatewayApiManifest",
        "https://mirror.example.com/crds.yaml",
        "HTTP(S) URL with a SHA-256 checksum",
        "#sha256=",
    ),
    Bad(
        {"cilium.values": {"ipam": {"mode": "cluster-pool"}}},
        "cilium.values.ipam.mode",
        "pool",
        "pod",
        "podCidr",
    ),
    Bad(
        {"cilium.values": {"ipv6": {"enabled": True}}},
        "cilium.values.ipv6.enabled",
        "true",
        "IPv6",
        "remove",
    ),
    Bad(
        {"cilium.values": {"hubble.ui.enabled": True}},
        "cilium.values.hubble.ui.enabled",
        "true",
        "dot",
        "nest ",
    ),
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
    # firewall rules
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
    # machine config patches
    Bad(patch("a: [1"), "talos.patches.all[0]", "line 1", "is not YAML", "correct it"),
    Bad(patch(""), "talos.patches.all[0]", '""', "is empty", "remove it"),
    Bad(patch(5), "talos.patches.all[0]", "5", "not a patch", "YAML text or a mapping"),
    Bad(patch("just text"), "talos.patches.all[0]", "the text", "not a patch", "as a mapping"),
    Bad(
        patch("@patch.yaml"),
        "talos.patches.all[0]",
        "@patch.yaml",
        "names a file",
        "pulumi config set",
    ),
    Bad(
        patch('[{"op": "add", "path": "/machine/x", "value": 1}]'),
        "talos.patches.all[0]",
        "the text",
        "JSON patch",
        "strategic merge patch",
    ),
    Bad(patch("machin: {}"), "talos.patches.all[0] machin", "the key", "not a section", "machine?"),
    Bad(
        patch({"cluster": {"network": {"cni": {"name": "flannel"}}}}),
        "talos.patches.all[0]",
        "flannel",
        "Cilium is the CNI",
        "cilium.values",
    ),
    Bad(
        patch("cluster: {proxy: {disabled: false}}"),
        "cluster.proxy.disabled",
        "false",
        "kube-proxy",
        "remove it",
    ),
    Bad(
        patch("machine: {features: {kubePrism: {enabled: false}}}"),
        "machine.features.kubePrism",
        "false",
        "Cilium connects to KubePrism",
        "remove it",
    ),
    Bad(
        patch("cluster: {network: {podSubnets: [10.244.0.0/16]}}"),
        "cluster.network.podSubnets",
        "10.244.0.0/16",
        "set from podCidr",
        "use podCidr",
    ),
    Bad(
        patch("cluster: {network: {serviceSubnets: [10.96.0.0/12]}}"),
        "cluster.network.serviceSubnets",
        "10.96.0.0/12",
        "set from serviceCidr",
        "use serviceCidr",
    ),
    Bad(
        patch("cluster: {controlPlane: {endpoint: 'https://a:6443'}}"),
        "cluster.controlPlane",
        "https://a:6443",
        "cannot be changed",
        "apiHostname",
    ),
    Bad(
        patch("cluster: {clusterName: x}"),
        "cluster.clusterName",
        "x",
        "set from",
        "use clusterName",
    ),
    Bad(
        patch("machine: {network: {hostname: x}}"),
        "machine.network.hostname",
        "x",
        "server's name",
        "pool names",
    ),
    Bad(
        patch("apiVersion: v1alpha1\nkind: HostnameConfig\nauto: stable"),
        "talos.patches.all[0] HostnameConfig",
        "stable",
        "rename nodes",
        "pool names",
    ),
    Bad(
        patch("apiVersion: v1alpha1\nkind: KubePrismConfig\nport: 1"),
        "talos.patches.all[0] KubePrismConfig.port",
        "1",
        "Cilium connects to KubePrism",
        "remove it",
    ),
    Bad(
        patch("kind: LinkConfig\nname: eth2"),
        "talos.patches.all[0] apiVersion",
        "null",
        "missing",
        "apiVersion",
    ),
    Bad(
        patch("apiVersion: v1alpha1\nkind: LinkConfig\nname: eth1\n$patch: delete"),
        "LinkConfig eth1",
        "delete",
        "every node needs",
        "remove it",
    ),
    Bad(
        {
            "clusterName": "prod",
            **patch(
                "apiVersion: v1alpha1\nkind: StaticHostConfig\nname: 1.2.3.4\nhostnames: [api.prod.internal]"
            ),
        },
        "StaticHostConfig 1.2.3.4",
        "api.prod.internal",
        "names the control planes",
        "another host name",
    ),
    Bad(
        patch("machine: {install: {image: x}}"),
        "machine.install.image",
        "x",
        "version",
        "talosVersion",
    ),
    Bad(
        patch("machine: {install: {extensions: [{image: ghcr.io/siderolabs/zfs:2}]}}"),
        "machine.install.extensions",
        "siderolabs/zfs",
        "ignored by Talos",
        "use talos.extensions",
    ),
    Bad(
        patch("machine: {kubelet: {image: x}}"),
        "machine.kubelet.image",
        "x",
        "version",
        "kubernetesVersion",
    ),
    Bad(
        patch("machine: {kubelet: {extraConfig: {maxPods: 200}}}"),
        "talos.patches.all[0] machine.kubelet.extraConfig.maxPods",
        "200",
        "more than the 126 pod addresses",
        "use 126 or less, or a lower network.nodeCidrMaskSize",
    ),
    Bad(
        {
            "network.nodeCidrMaskSize": 26,
            **pools(configPatches=['machine: {kubelet: {extraArgs: {max-pods: "110"}}}']),
        },
        "workerPools[0].configPatches[0] machine.kubelet.extraArgs.max-pods",
        "110",
        "62 pod addresses that a node has with network.nodeCidrMaskSize 26",
        "use 62 or less",
    ),
    Bad(
        patch("machine: {features: {hostDNS: {forwardKubeDNSToHost: true}}}"),
        "machine.features.hostDNS.forwardKubeDNSToHost",
        "true",
        "breaks CoreDNS",
        "remove it",
    ),
    Bad(
        patch("cluster: {network: {$patch: delete}}"),
        "cluster.network.cni",
        "delete",
        "Cilium is the CNI",
        "cilium.values",
    ),
    Bad(
        {"talos.patches.workers": ["machine: {token: abc.def}"]},
        "talos.patches.workers[0] machine.token",
        "[secret]",
        "secrets",
        "remove it",
    ),
    Bad(
        {"talos.patches.controlPlanes": [{"cluster": {"ca": {"crt": "x"}}}]},
        "talos.patches.controlPlanes[0] cluster.ca",
        "[secret]",
        "secrets",
        "remove it",
    ),
    Bad(
        pools(configPatches=["cluster: {proxy: {$patch: delete}}"]),
        "workerPools[0].configPatches[0] cluster.proxy.disabled",
        "delete",
        "kube-proxy",
        "remove it",
    ),
    *(
        Bad(
            {f"talos.patches.{place}": [text]},
            f"talos.patches.{place}[0] {path}",
            value,
            reason,
            fix,
        )
        for place, text, path, value, reason, fix in (
            # If a kubelet may not set one label, the worker gets none of them.
            (
                "workers",
                "machine: {nodeLabels: {node-role.kubernetes.io/worker: ''}}",
                "machine.nodeLabels[node-role.kubernetes.io/worker]",
                '""',
                "NodeRestriction does not allow kubelets to set it",
                "own domain",
            ),
            (
                "all",
                "machine: {nodeTaints: {dedicated: 'db:NoSchedule'}}",
                "machine.nodeTaints[dedicated]",
                "db:NoSchedule",
                "remove all labels of workers",
                "taints of workerPools",
            ),
            (
                "controlPlanes",
                "machine: {kubelet: {extraArgs: {node-labels: 'tier=db,node-role.kubernetes.io/db=x'}}}",
                "machine.kubelet.extraArgs.node-labels[node-role.kubernetes.io/db]",
                "x",
                "NodeRestriction does not allow kubelets to set it",
                "own domain",
            ),
            (
                "workers",
                "machine: {kubelet: {extraArgs: {register-with-taints: ['dedicated=db:Never']}}}",
                "machine.kubelet.extraArgs.register-with-taints[dedicated]",
                "Never",
                "is not one of NoSchedule",
                "KEY=VALUE:NoSchedule",
            ),
            (
                "all",
                "machine: {nodeLabels: {oxide/pool: mine}}",
                "machine.nodeLabels[oxide/pool]",
                "mine",
                "set from the pool's name",
                "remove it",
            ),
            (
                "all",
                "machine: {kubelet: {registerWithFQDN: true}}",
                "machine.kubelet.registerWithFQDN",
                "true",
                "rename nodes",
                "remove it",
            ),
            (
                "all",
                "machine: {kubelet: {extraArgs: {register-node: 'false'}}}",
                "machine.kubelet.extraArgs.register-node",
                "false",
                "keep nodes out",
                "remove it",
            ),
        )
    ),
    Bad(
        patch({"machine": {"files": [{"content": NOISE[:24_000]}]}}),
        "talos.patches.controlPlanes",
        "bytes",
        "Hetzner's limit is 32768",
        "shorten the patches",
    ),
    Bad(
        pools(configPatches=[{"machine": {"files": [{"content": NOISE}]}}]),
        "workerPools[0].configPatches",
        "bytes",
        "worker of pool extra",
        "shorten the patches",
    ),
]
