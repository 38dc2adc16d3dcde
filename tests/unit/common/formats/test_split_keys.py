"""
`pulumi config set --path` splits a key at its dots.

The error shows the whole key and the commands that set it.
"""

import re
from collections.abc import Mapping
from copy import deepcopy
from typing import Any

import pytest

from oxide_components.common.formats.split_keys import split_keys
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.stack_values import raw

POOL = {"workerPools": [{"name": "a", "count": 1}]}
DEFAULT_CLASS = {"name": "hcloud-volumes", "defaultStorageClass": True}
PATCH = {"talos.patches.all": [{"machine": {}}]}


def put(values: Any, path: str, value: object) -> None:
    """Set a value at a path, as Pulumi does."""
    *parents, last = re.findall(r'\["(.*?)"\]|\[(\d+)\]|([^.\[]+)', path)
    for quoted, index, name in parents:
        values = values[int(index)] if index else values.setdefault(quoted or name, {})
    values[last[0] or last[2]] = value


@pytest.mark.parametrize(
    ("parent", "key", "value", "others"),
    [
        ("workerPools[0].labels", "example.com/disk", "ssd", POOL),
        ("workerPools[0].annotations", "a.example.com/b.c", "d e", POOL),
        (
            "firewall.metadataAccess[0].labels",
            "app.kubernetes.io/name",
            "x",
            {"firewall.metadataAccess": [{"namespace": "a"}]},
        ),
        ("cilium.values.podAnnotations", "example.com/x", "y", {}),
        ("cilium.values.operator.resources.limits", "nvidia.com/gpu", 1, {}),
        ("addons.csi.values.controller.nodeSelector", "kubernetes.io/os", "linux", {}),
        (
            "addons.csi.values.storageClasses[0].extraParameters",
            "csi.storage.k8s.io/fstype",
            "xfs",
            {"addons.csi.values": {"storageClasses": [DEFAULT_CLASS]}},
        ),
        ("talos.patches.all[0].machine.sysctls", "vm.max_map_count", 262144, PATCH),
        ("talos.patches.all[0].machine.nodeLabels", "example.com/disk", "ssd", PATCH),
    ],
)
def test_a_key_that_was_split_comes_with_the_commands_that_set_it(
    parent: str, key: str, value: object, others: Mapping[str, Any]
) -> None:
    stack: dict[str, Any] = {}
    for path, other_value in others.items():
        put(stack, path, deepcopy(other_value))
    put(stack, f"{parent}.{key}", value)

    with pytest.raises(ConfigError) as raised:
        ClusterConfig.parse(raw(stack))

    (problem,) = raised.value.problems
    first = key.partition(".")[0]
    quoted_path = f'{parent}["{key}"]'
    assert problem.startswith(f"oxide:{parent}.{first}: ")
    assert f'a key with dots needs quotes: {parent.rpartition(".")[2]}["{key}"]: ' in problem
    assert f"`pulumi config rm --path '{parent}.{first}'`, then " in problem
    assert f"`pulumi config set --path '{quoted_path}' " in problem


def test_the_split_host_of_a_registry_is_reported_as_one_key() -> None:
    mirror = {"endpoints": ["https://mirror.example.com"]}
    registries = {"mirrors": {"docker": {"io": mirror}, "ghcr.io": mirror}}

    (problem,) = split_keys("talos.patches.all[0]", {"machine": {"registries": registries}})

    assert problem.fix.endswith('mirrors["docker.io"]')


def test_a_split_helm_value_only_warns_on_an_existing_cluster() -> None:
    """Charts render such a value as some string, and nothing fails."""
    from oxide_components.settings.checks.addons import addon_problems
    from oxide_components.settings.parsing.reader import Reader

    reader = Reader()
    values = raw({"cilium.values": {"podLabels": {"example": {"com/x": "y"}}}})
    reader.add_all(addon_problems(reader.settings(values, (), "demo")))

    refused, warnings = reader.problems(may_exist=True)
    assert not refused
    assert [warning.setting for warning in warnings] == ["cilium.values.podLabels.example"]


@pytest.mark.parametrize(
    "values",
    [
        {"machine": {"nodeLabels": {"a": {"$patch": "delete"}}, "sysctls": {"vm.swappiness": "1"}}},
        {"machine": {"kubelet": {"extraConfig": {"evictionHard": {"nodefs.available": "10%"}}}}},
        {
            "podLabels": {},
            "annotations": None,
            "labels": "a,b",
            "resources": {"limits": {"cpu": 1}},
        },
    ],
)
def test_intact_keys_are_not_reported_as_split(values: Mapping[str, Any]) -> None:
    assert not list(split_keys("", values))
