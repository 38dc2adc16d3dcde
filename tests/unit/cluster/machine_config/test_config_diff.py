"""Differences between machine configs: the paths that changed, only those, and never a value."""

import copy
import json
import re
import traceback
from typing import Any

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from oxide_components.cluster.machine_config.config_diff import (
    IMMEDIATE_MACHINE_KEYS,
    changed_keys,
    documents_by_name,
    load_documents,
    reboot_keys,
    summary,
    taints_of,
)
from oxide_components.common.formats import go_yaml
from oxide_components.errors import OxideError
from tests.support import ROOT

WORKER = (ROOT / "tests" / "golden" / "machine-config-worker.yaml").read_text()

keys = st.one_of(
    st.sampled_from(["machine", "cluster", "nodeLabels", "oxide/pool", "net.ipv4.ip_forward", "a"]),
    st.text(st.characters(codec="ascii", categories=["L", "N", "P", "Z"]), max_size=6),
)
# Values that cannot occur in a key, so that a leak is detected.
scalars = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-3, 3),
    st.just(0.5),
    st.from_regex(r"HUSH[a-z0-9 :#{}-]{0,8}", fullmatch=True),
    st.sampled_from(["", "off", "true", "12:30", "2024-01-02", "null", "1", "1e3", "0x1f"]),
)
trees = st.recursive(
    scalars,
    lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(keys, inner, max_size=4)),
    max_leaves=12,
)
sections = st.dictionaries(keys.filter(lambda key: key != "kind"), trees, max_size=4)
documents = st.builds(
    lambda kind, name, fields: {**fields, "apiVersion": "v1alpha1", "kind": kind, "name": name},
    st.sampled_from(["LinkConfig", "StaticHostConfig"]),
    st.sampled_from(["eth0", "10.0.0.12", "fd00::1", "with space"]),
    sections,
)
configs = st.builds(
    lambda main, others: [main, *{(d["kind"], d["name"]): d for d in others}.values()],
    sections,
    st.lists(documents, max_size=3),
)


def text(config: list[Any]) -> str:
    return "---\n".join(f"{json.dumps(document, ensure_ascii=False)}\n" for document in config)


def main(**sections: Any) -> str:
    return text([sections])


@pytest.mark.slow
@given(configs)
def test_formatting_and_document_order_cause_no_diff(config: list[Any]) -> None:
    for other in (text(config), go_yaml.dump_all(reversed(config))):
        assert changed_keys(text(config), other) == []


@pytest.mark.slow
@given(configs, configs)
def test_changed_paths_are_sorted_unique_and_symmetric(old: list[Any], new: list[Any]) -> None:
    paths = changed_keys(text(old), text(new))

    assert paths == sorted(set(paths))
    assert paths == changed_keys(text(new), text(old))


@given(configs, configs)
def test_no_value_is_ever_part_of_a_path(old: list[Any], new: list[Any]) -> None:
    description = summary(changed_keys(text(old), text(new)), most=100)

    assert "HUSH" not in description
    assert description.isprintable()


@pytest.mark.slow
@given(configs, st.data())
def test_changing_one_value_reports_exactly_its_path(
    config: list[Any], data: st.DataObject
) -> None:
    leaf_paths = [(index, path) for index, part in enumerate(config) for path in leaves(part)]
    assume(leaf_paths)
    index, path = data.draw(st.sampled_from(leaf_paths))
    changed = copy.deepcopy(config)
    parent = changed[index]
    for key in path[:-1]:
        parent = parent[key]
    parent[path[-1]] = "CHANGED"

    (changed_path,) = changed_keys(text(config), text(changed))

    document = config[index]
    name = f"{document['kind']}/{document['name']}" if "kind" in document else ""
    assert segments(changed_path.removeprefix(json.dumps(name) if " " in name else name)) == list(
        path
    )


def leaves(value: dict[str, Any]) -> list[tuple[str, ...]]:
    """
    Paths of all non-mapping values in a document, except the fields that identify the document.
    """
    return [
        (key, *rest)
        for key, item in value.items()
        for rest in (leaves(item) if isinstance(item, dict) else [()])
        if not ("kind" in value and key in ("kind", "name"))
    ]


def segments(path: str) -> list[str]:
    parts = re.findall(r'\["(?:[^"\\]|\\.)*"\]|[^.\[]+', path)
    return [json.loads(part)[0] if part.startswith("[") else part for part in parts]


@pytest.mark.parametrize(
    ("old", "new", "paths"),
    [
        (
            main(machine={"nodeLabels": {"team": "a", "oxide/pool": "x"}}),
            main(machine={"nodeLabels": {"team": "b", "oxide/pool": "y"}}),
            ["machine.nodeLabels.team", 'machine.nodeLabels["oxide/pool"]'],
        ),
        (
            main(cluster={"apiServer": {"certSANs": ["a", "b"]}}),
            main(cluster={"apiServer": {"certSANs": ["b", "a"]}}),
            ["cluster.apiServer.certSANs"],
        ),
        (
            main(machine={"sysctls": {"net.ipv4.ip_forward": "0"}}),
            main(machine={}),
            ['machine.sysctls["net.ipv4.ip_forward"]'],
        ),
        (
            main(machine={"env": {}}),
            main(machine={"env": {"TOKEN": "hush"}, "files": [{"path": "/a", "content": "hush"}]}),
            ["machine.env.TOKEN", "machine.files"],
        ),
        (
            WORKER,
            WORKER.replace("hostname: demo-db-1", "hostname: demo-db-2"),
            ["HostnameConfig.hostname"],
        ),
        (WORKER, WORKER.replace("mtu: 1450", "mtu: 1400"), ["LinkConfig/eth1.mtu"]),
        (
            WORKER,
            WORKER + "---\napiVersion: v1alpha1\nkind: StaticHostConfig\nname: 10.0.0.99\n",
            ["StaticHostConfig/10.0.0.99"],
        ),
        (
            main(),
            main() + "---\napiVersion: v1alpha1\nkind: WatchdogTimerConfig\ndevice: /dev/watchdog0",
            ["WatchdogTimerConfig"],
        ),
        ("", main(machine={"a": {"b": 1}}), ["machine.a.b"]),
        (main(machine="text"), main(machine={"a": 1}), ["machine"]),
    ],
)
def test_each_change_is_reported_by_its_key_path(old: str, new: str, paths: list[str]) -> None:
    assert changed_keys(old, new) == paths


@pytest.mark.parametrize("empty", [None, {}, [], {"b": None}, {"b": [], "c": {"d": {}}}])
def test_an_empty_value_equals_a_missing_key(empty: Any) -> None:
    assert changed_keys(main(machine={"a": empty}), main()) == []
    assert changed_keys(main(list=[{"a": empty, "b": 1}]), main(list=[{"b": 1}])) == []


@pytest.mark.parametrize("value", [False, 0, "", [None], [{}]])
def test_false_zero_and_similar_values_differ_from_a_missing_key(value: Any) -> None:
    assert changed_keys(main(machine={"a": value}), main(machine={})) == ["machine.a"]


@pytest.mark.parametrize(
    ("old", "new"),
    [("true", "1"), ("1", '"1"'), ("1", "1.0"), ("true", '"true"'), ("no", "false"), ("a", "A")],
)
def test_values_of_different_types_differ(old: str, new: str) -> None:
    """A kubelet rejects a string in place of a number, so quotes matter in its extraConfig."""
    assert changed_keys(f"machine: {{a: {old}}}", f"machine: {{a: {new}}}") == ["machine.a"]


@pytest.mark.parametrize("value", ["off", "2024-01-02", "12:30:45"])
def test_quoting_a_scalar_that_talos_reads_as_a_string_causes_no_diff(value: str) -> None:
    assert changed_keys(f"auto: {value}", f'auto: "{value}"') == []


@pytest.mark.parametrize("bad", ["hush: [", "hush", "a: &a [*a]", "hush: !!int x", "\x00hush"])
def test_a_string_that_is_no_config_is_rejected_without_quoting_it(bad: str) -> None:
    with pytest.raises(OxideError, match="machine config") as raised:
        changed_keys(main(), bad)
    assert "hush" not in "".join(traceback.format_exception(raised.value))


@pytest.mark.parametrize(
    "path",
    [
        "debug",
        "cluster.apiServer.certSANs",
        "cluster.inlineManifests",
        "machine.kubelet.extraConfig.maxPods",
        'machine.nodeLabels["oxide/pool"]',
        'machine.sysctls["net.ipv4.ip_forward"]',
        "machine.install.image",
        "machine.features.hostDNS.enabled",
        "HostnameConfig.hostname",
        "StaticHostConfig/10.0.0.12",
    ],
)
def test_keys_that_talos_applies_immediately_need_no_reboot(path: str) -> None:
    assert reboot_keys([path]) == []


@pytest.mark.parametrize(
    "path",
    [
        "persist",
        "machine",
        "machine.token",
        "machine.env.TOKEN",
        "machine.files",
        "machine.udev.rules",
        "machine.systemDiskEncryption.state.provider",
        "machine.features.rbac",
        "machine.features",
        "machine.kubeletX",
    ],
)
def test_keys_that_talos_reads_at_boot_need_a_reboot(path: str) -> None:
    assert reboot_keys(["machine.kubelet.image", path]) == [path]


def test_the_no_reboot_keys_match_those_of_the_emulated_node() -> None:
    source = (ROOT / "lab" / "node" / "internal" / "machineconfig" / "load.go").read_text()
    fields = {name.lower() for name in re.findall(r'"Machine(\w+)"', source)}

    assert fields == {key.lower() for key in IMMEDIATE_MACHINE_KEYS if "." not in key}


def test_taints_are_read_from_the_kubelets_extra_config() -> None:
    taints = [
        {"key": "dedicated", "value": "db", "effect": "NoSchedule"},
        {"key": "example.com/a", "effect": "NoExecute"},
    ]
    config = main(machine={"kubelet": {"extraConfig": {"registerWithTaints": taints}}})

    assert taints_of(config) == [
        ("dedicated", "db", "NoSchedule"),
        ("example.com/a", "", "NoExecute"),
    ]


@pytest.mark.parametrize(
    "config",
    [
        "",
        main(machine={"kubelet": {"extraConfig": {"maxPods": 110}}}),
        main(machine={"kubelet": None}),
        main(machine={"kubelet": "x"}),
        main(machine={"kubelet": {"extraConfig": {"registerWithTaints": "x"}}}),
    ],
)
def test_a_config_without_taints_has_none(config: str) -> None:
    assert taints_of(config) == []


@pytest.mark.parametrize(
    ("count", "expected"),
    [
        (0, ""),
        (1, "k1"),
        (2, "k1 and k2"),
        (3, "k1, k2 and k3"),
        (4, "k1, k2, k3 and 1 more"),
        (9, "k1, k2, k3 and 6 more"),
    ],
)
def test_a_summary_names_the_first_keys_and_counts_the_others(count: int, expected: str) -> None:
    assert summary([f"k{number}" for number in range(1, count + 1)], most=3) == expected


@pytest.mark.parametrize(
    "argument", ["dedicated=db:NoSchedule,a:NoExecute", ["dedicated=db:NoSchedule", "a:NoExecute"]]
)
def test_taints_are_read_from_the_kubelets_extra_args(argument: Any) -> None:
    kubelet = {"extraArgs": {"register-with-taints": argument}}

    assert taints_of(main(machine={"kubelet": kubelet})) == [
        ("dedicated", "db", "NoSchedule"),
        ("a", "", "NoExecute"),
    ]


def test_a_change_of_parsed_documents_does_not_reach_the_next_caller() -> None:
    load_documents(WORKER)[0]["machine"].clear()
    documents_by_name(WORKER)[""]["machine"].clear()

    assert load_documents(WORKER)[0]["machine"]["certSANs"][0] == "api.demo.internal"
    assert documents_by_name(WORKER)[""]["machine"]["certSANs"][0] == "api.demo.internal"
