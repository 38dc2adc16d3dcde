"""Settings as users type them equal their canonical form, in a stack and as program arguments."""

import json
import re
from collections.abc import Iterator
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

import pytest
import yaml

from oxide_components.common.formats.cron import cron_schedule
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.schema.settings import ExtraRule
from tests.support.stack_files import SCHEMA, schema_errors, stack_file
from tests.support.stack_values import pool, raw

CIRCULAR_LIST: list[Any] = []
CIRCULAR_LIST.append(CIRCULAR_LIST)

RULE = {"protocol": "tcp", "port": "8000-8100", "sourceCidrs": ["203.0.113.0/24"]}


def whitespace_variants(text: str) -> Iterator[str]:
    """Variants with the whitespace that copying or piping adds."""
    for blank in (" ", "\t", "\n", "\r\n", "\u00a0", "\u2003", "\u3000", "\u200b", "\ufeff"):
        yield from (blank + text, text + blank)


def word_variants(text: str) -> Iterator[Any]:
    """Variants of a word in case, quoting and whitespace."""
    yield from whitespace_variants(text)
    yield from (text.upper(), text.title(), f"'{text}'", f'"{text}"', f"\u201c{text}\u201d", [text])


def choice_variants(text: str) -> Iterator[Any]:
    """Spellings of a multi-word choice."""
    yield from word_variants(text)
    for separator in ("-", "_", " "):
        yield re.sub(r"(?<=[a-z])(?=[A-Z])", separator, text).lower()


def numbers(value: int) -> Iterator[Any]:
    yield from (float(value), f"{value}.0", f"+{value}", [value])
    yield from whitespace_variants(str(value))


def versions(text: str) -> Iterator[str]:
    number = text.removeprefix("v")
    for spelling in (number, f"v{number}", f"V{number}", f"v {number}"):
        yield from whitespace_variants(spelling)


def lists(*values: Any) -> Iterator[Any]:
    texts = list(map(str, values))
    for separator in (",", ", ", " ", "\n", "\r\n", "; ", "\uff0c"):
        yield separator.join(texts)
        yield separator.join(texts) + separator
    yield from (texts, [*values, values[0]], str(texts), json.dumps(values), yaml.safe_dump(texts))
    yield "\n".join(f"{text} # office" for text in texts)


TYPED: list[tuple[str, Any, Iterator[Any]]] = [
    ("location", "fsn1", word_variants("fsn1")),
    ("location", "fsn1", iter(["Falkenstein", "fsn1-dc14", "Falkenstein DC Park 1", "FSN 1"])),
    ("location", "nbg1", iter(["Nuremberg", "N\u00fcrnberg", "nbg1 (Nuremberg)", "nbg1-dc3"])),
    (
        "controlPlaneLocations",
        ["nbg1", "hel1"],
        iter(["Nuremberg, Helsinki", ["NBG1", "hel1-dc2"]]),
    ),
    ("workerPools", [pool(location="hel1")], iter([[pool(location="Helsinki")]])),
    ("controlPlaneServerType", "cax21", word_variants("cax21")),
    ("workerServerType", "cx43", iter(["CX 43", "cx-43", "cx_43"])),
    ("api.loadBalancerType", "lb21", word_variants("lb21")),
    ("talosVersion", "v1.14.7", versions("v1.14.7")),
    ("kubernetesVersion", "1.36.7", versions("1.36.7")),
    ("cilium.version", "1.20.4", versions("1.20.4")),
    ("addons.csi.version", "2.24.0", versions("2.24.0")),
    ("deleteVolumes", True, iter(["yes", "Yes", "on", "TRUE", "True ", 1, "1", "y", "enabled"])),
    ("deletionProtection", False, iter(["no", "NO", "off", "False", "\nfalse", 0, "disabled"])),
    ("addons.csi", True, iter(["True", "on", "yes\n", 1, {}])),
    ("cilium.gatewayApi", True, iter(["True", "on", "yes\n", 1])),
    ("workers", 5, numbers(5)),
    ("workerPools", [pool(count=3)], iter([[pool(count=form)] for form in numbers(3)])),
    ("rollout.drainTimeout", 600, iter(["10m", "10 min", "600s", "600 seconds", "9m60s"])),
    ("api.loadBalancer", "private", choice_variants("private")),
    ("network.publicNodes", "controlPlanes", choice_variants("controlPlanes")),
    ("cilium.encryption", "wireguard", iter(["WireGuard", "wire-guard"])),
    ("cilium.hubble", "off", iter([False, "False", "no", "disabled"])),
    ("adminCidrs", ["203.0.113.7/32", "198.51.100.0/24"], lists("203.0.113.7", "198.51.100.0/24")),
    ("firewall.workerPorts", [80, 443], lists(80, 443)),
    ("firewall.workerPorts", [443], iter([443, "443", "443/tcp", ["443"], 443.0])),
    ("rollout.skipNodes", ["demo-cp-1", "demo-worker-2"], lists("demo-cp-1", "demo-worker-2")),
    ("talos.extensions", ["siderolabs/a", "siderolabs/b"], lists("siderolabs/a", "siderolabs/b")),
    ("talos.patches.all", ["machine: {}"], iter(["machine: {}"])),
    (
        "firewall.rules",
        [RULE],
        iter(
            [
                *(
                    {**RULE, "port": port}
                    for port in ("8000 - 8100", "8000:8100", "8000\u20138100", "8000..8100")
                ),
                {**RULE, "protocol": "TCP", "sourceCidrs": "203.0.113.0 / 24"},
                {**RULE, "direction": "inbound", "role": "ALL"},
            ]
        ),
    ),
    ("podCidr", "10.0.64.0/18", word_variants("10.0.64.0/18")),
    ("podCidr", "10.0.64.0/18", iter(["10.0.64.0 / 18", "10.0.64.0/255.255.192.0"])),
    ("apiHostname", "api.example.com", word_variants("api.example.com")),
    ("apiHostname", "api.example.com", iter(["https://api.example.com/", "api.example.com."])),
    ("talos.image", "os=talos,a=b", iter(["os = talos, a==b".replace("==", "="), " os=talos,a=b"])),
    (
        "workerPools",
        [pool(taints=[{"key": "x.io/gpu", "value": "true", "effect": "NoSchedule"}])],
        iter(
            [
                pool(taints="x.io/gpu=true:NoSchedule"),
                [pool(taints=["x.io/gpu=true:noschedule"])],
                [pool(taints={"key": "x.io/gpu", "value": True, "effect": "no-schedule"})],
                {"extra": {"count": 1, "taints": ["x.io/gpu=true:NoSchedule"]}},
            ]
        ),
    ),
    (
        "workerPools",
        [pool(labels={"rack": "12", "gpu": "true"})],
        iter(
            [
                [pool(labels={"rack": 12, "gpu": True})],
                [pool(labels="rack=12,gpu=true")],
                "[{name: extra, count: 1, labels: {rack: 12, gpu: true}}]",
                "- name: extra\n  count: 1\n  labels: {rack: 12, gpu: true}\n",
            ]
        ),
    ),
    (
        "cilium.values",
        {"bpf": {"a": True, "b": 2}},
        iter(["bpf: {a: true, b: 2}", "bpf:\n  a: true\n  b: 2"]),
    ),
]


@pytest.mark.slow
@pytest.mark.parametrize(("setting", "canonical", "typed"), TYPED, ids=[row[0] for row in TYPED])
def test_alternative_spellings_parse_like_the_canonical_form(
    setting: str, canonical: Any, typed: Iterator[Any]
) -> None:
    others = {"network.natGateway": "10.0.2.2"} if setting == "network.publicNodes" else {}

    def from_stack(value: Any) -> ClusterConfig:
        assert schema_errors(SCHEMA, stack_file(setting, value)) == []
        return ClusterConfig.parse(raw({"clusterName": "demo", **others, setting: value}))

    def from_arguments(value: Any) -> ClusterConfig:
        args: dict[str, Any] = {}
        for path, setting_value in {**others, setting: value}.items():
            *parents, last = path.split(".")
            group = args
            for key in parents:
                group = group.setdefault(key, {})
            group[last] = setting_value
        return ClusterConfig.of("demo", args, [])

    stack = from_stack(canonical)
    program = from_arguments(canonical)
    for form in typed:
        assert from_stack(form) == stack, form
        assert from_arguments(form) == program, form


@pytest.mark.parametrize(
    ("typed", "canonical"),
    [
        ("@daily", "0 0 * * *"),
        ("@Weekly", "0 0 * * 0"),
        ("0 3 * * mon-fri", "0 3 * * 1-5"),
        ("0  3 * *  7", "0 3 * * 0"),
        ("0 3 * * sat-sun", "0 3 * * 6,0"),
        ("0 3 1 JAN ?", "0 3 1 1 *"),
    ],
)
def test_a_cron_schedule_is_normalized(typed: str, canonical: str) -> None:
    (problem,) = _problems({"backup.schedule": typed})
    assert "backup.bucket" in problem
    assert cron_schedule(typed) == canonical


@pytest.mark.parametrize(
    ("values", "setting", "expected"),
    [
        ({"addons": {"csi": None}}, "addons.csi", "is empty, so it"),
        ({"backup.directory": "none"}, "backup.directory", "is used as the name of a directory"),
        (
            {"workerPools": [pool(annotations={"a": "2026-12-20 10:00:00 +0000 UTC"})]},
            "workerPools[0].annotations.a",
            "unquoted date or time that Pulumi has converted",
        ),
        (
            {
                "backup.bucket": {
                    "endpoint": "https://etcd.fsn1.your-objectstorage.com",
                    "bucket": "etcd",
                }
            },
            "backup.bucket.endpoint",
            "includes the bucket's name",
        ),
    ],
)
def test_an_ambiguous_value_gets_a_warning(
    values: dict[str, Any], setting: str, expected: str
) -> None:
    (warning,) = ClusterConfig.parse(raw(values)).warnings
    assert warning.startswith(f"oxide:{setting}: ")
    assert expected in warning


def test_none_as_an_argument_disables_an_addon() -> None:
    config = ClusterConfig.of("demo", {"addons": {"csi": None}})
    assert config.addons.csi is None
    assert config.warnings == ()


@pytest.mark.parametrize(
    ("args", "canonical"),
    [
        ({"pod_cidr": ip_network("10.0.64.0/18")}, {"podCidr": "10.0.64.0/18"}),
        ({"admin_cidrs": {ip_address("203.0.113.7")}}, {"adminCidrs": ["203.0.113.7/32"]}),
        ({"backup": {"directory": Path("snaps")}}, {"backup.directory": "snaps"}),
        (
            {"firewall": {"rules": [ExtraRule(protocol="esp", source_cidrs=("203.0.113.7/32",))]}},
            {"firewall.rules": [{"protocol": "esp", "sourceCidrs": ["203.0.113.7/32"]}]},
        ),
        (
            {"worker_pools": {"gpu": {"count": 1, "server_type": "cx43"}}},
            {"workerPools": [{"name": "gpu", "count": 1, "serverType": "cx43"}]},
        ),
    ],
)
def test_python_objects_as_arguments_equal_their_stack_settings(
    args: dict[str, Any], canonical: dict[str, Any]
) -> None:
    stack = ClusterConfig.parse(raw({"clusterName": "demo", **canonical}))
    assert ClusterConfig.of("demo", args, []) == stack


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (object(), "contains a value of the unsupported type object"),
        ({(1, 2): 3}, "contains a mapping with a key that is not a string"),
        (10**5000, "contains a circular reference, or a value that is too long"),
        (CIRCULAR_LIST, "contains a circular reference, or a value that is too long"),
    ],
    ids=["object", "key", "number", "circle"],
)
def test_an_unserializable_argument_is_rejected(value: Any, expected: str) -> None:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.of("demo", {"admin_cidrs": [value]})
    (problem,) = raised.value.problems
    assert problem.startswith(f"Cluster demo:admin_cidrs: {expected}")


@pytest.mark.parametrize(
    "value", [1.1, 1.5e21, 2**70, "2026-12-20 00:00:00 +0000 UTC"], ids=lambda value: str(value)
)
def test_a_label_that_yaml_turned_into_a_lossy_number_or_date_is_rejected(value: Any) -> None:
    """A number may have lost a zero or digits, and a date its format."""
    (problem,) = _problems({"workerPools": [pool(labels={"example.com/release": value})]})
    assert problem.startswith('oxide:workerPools[0].labels["example.com/release"]: ')


def test_annotations_stay_as_they_are_typed() -> None:
    text = " 'a'\n\n"
    config = ClusterConfig.parse(raw({"workerPools": [pool(annotations={"a": text})]}))
    assert config.worker_pools[0].annotations == {"a": text}


@pytest.mark.parametrize(
    ("values", "fix"),
    [
        ({"token": "hush"}, "`pulumi config set --secret hcloud:token`"),
        ({"hcloudToken": "hush"}, "`pulumi config set --secret hcloud:token`"),
        ({"secretKey": "hush"}, "`pulumi config set --secret --path 'backup.bucket.secretKey'`"),
        ({"backup": {"secretKey": "hush"}}, "did you mean backup.bucket.secretKey?"),
        ({"region": "hush"}, "did you mean location?"),
        ({"nodes": "hush"}, "did you mean workers?"),
        ({"clusterPassword": "hush"}, "docs/configuration.md"),
        ({"workerPools": [pool(token="hush")]}, "use name, count"),
        ({"location": "hush" * 16}, "use one of"),
        ({"backup.bucket": "secretKey hush"}, "use a mapping with the keys"),
    ],
)
def test_no_message_shows_a_value_that_may_be_a_secret(values: dict[str, Any], fix: str) -> None:
    for problems in (_problems(values), _argument_problems(values)):
        assert len(problems) == 1
        assert "hush" not in problems[0]
    assert fix in _problems(values)[0]


def _problems(values: dict[str, Any]) -> tuple[str, ...]:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw(values))
    return raised.value.problems


def _argument_problems(values: dict[str, Any]) -> tuple[str, ...]:
    with pytest.raises(ConfigError) as raised:
        ClusterConfig.of(
            "demo", {key: json.loads(v) if v[0] in "[{" else v for key, v in raw(values).items()}
        )
    return raised.value.problems
