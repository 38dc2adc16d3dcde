"""Any stack file yields a configuration or one ConfigError, never a traceback."""

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from oxide_components.common.facts.naming import server_name
from oxide_components.errors import ConfigError
from oxide_components.messages.config_commands import inside
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.patches.machine_config_patches import OWNED_PATHS, SECRET_PATHS
from oxide_components.settings.schema.declaration import settings_of
from oxide_components.settings.schema.settings import (
    SETTINGS_BY_KEY,
    CiliumSettings,
    FirewallSettings,
    NetworkSettings,
    Taint,
    TalosSettings,
    WorkerPoolConfig,
)
from tests.support import ROOT
from tests.support.stack_values import raw

EXAMPLE = yaml.safe_load((ROOT / "docs" / "configuration.md").read_text().split("```")[1][4:])
"""The production cluster of the manual."""

words = st.sampled_from(
    [
        "",
        "a",
        "cp",
        "worker",
        "10.0.0.0/24",
        "::/0",
        "v1.13.9",
        "1.35.4",
        "true",
        "5",
        "-1",
        "$patch",
        "delete",
        "\n",
        "\u2028",
        "a: [",
        "@x",
    ]
)
scalars = st.one_of(
    st.none(), st.booleans(), st.integers(-2, 101), st.floats(allow_nan=False), words
)
keys = st.one_of(
    words,
    st.sampled_from(
        [
            *(
                setting.key
                for kind in (
                    WorkerPoolConfig,
                    Taint,
                    CiliumSettings,
                    FirewallSettings,
                    NetworkSettings,
                    TalosSettings,
                )
                for setting in settings_of(kind)
            ),
            *("namespace", "machine", "cluster", "network", "ipam", "kind"),
        ]
    ),
)
trees = st.recursive(
    scalars,
    lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(keys, inner, max_size=3)),
    max_leaves=6,
)
stacks = st.dictionaries(
    st.sampled_from(sorted(SETTINGS_BY_KEY)),
    st.one_of(trees, st.lists(trees, max_size=2)),
    max_size=4,
)


@pytest.mark.slow
@given(stacks)
@example({"workerPools": [{}]})
@example({"workerPools": [{"name": None, "count": None, "labels": None, "taints": [None]}]})
@example(
    {
        "talos.patches.all": [
            None,
            {},
            [],
            "---\n---\n",
            "a: &a [*a]",
            "!!python/object:os.system {}",
            "a: 2024-13-45",
            "2024-01-02: 3",
            "[" * 600,
        ]
    }
)
@example(
    {"cilium.values": {"": {}, "ipam": [], "securityContext": {"capabilities": {"ciliumAgent": 5}}}}
)
@example({"firewall.metadataAccess": [{"namespace": "a", "labels": {"": ""}}] * 3})
@example({"adminCidrs": [None, {}, ["10.0.0.0/8"]]})
@example({"podCidr": "10.0.0.0/0", "network.nodeCidrMaskSize": 32})
def test_any_stack_ends_in_a_configuration_or_one_clean_error(stack: dict[str, Any]) -> None:
    error = error_of(raw(stack))
    if error is not None:
        assert error.problems
        assert len(str(error).splitlines()) == 1 + len(error.problems)
        assert all("; " in problem for problem in error.problems)


def _with_each_value_broken(
    stack: dict[str, Any], part: Any, path: str = ""
) -> Iterator[tuple[str, dict[str, Any]]]:
    """
    For each scalar below `part`, yield its path and a copy of the stack in which only it is
    invalid.
    """
    for key, value in [*(part.items() if isinstance(part, dict) else enumerate(part))]:
        value_path = f"{path}[{key}]" if isinstance(part, list) else inside(path, key)
        if isinstance(value, dict | list):
            yield from _with_each_value_broken(stack, value, value_path)
        else:
            part[key] = [[1], [2]]
            yield value_path, json.loads(json.dumps(stack))
            part[key] = value


def test_one_invalid_value_causes_no_errors_for_other_settings() -> None:
    """Checks that need the value are skipped, and all others run."""
    stack = {key.removeprefix("prod:"): value for key, value in EXAMPLE["config"].items()}
    assert error_of(raw(stack)) is None
    for path, broken in _with_each_value_broken(stack, stack):
        error = error_of(raw(broken))
        if error is not None:
            assert {problem.split(": ")[0] for problem in error.problems} == {f"oxide:{path}"}, (
                error
            )


@pytest.mark.slow
def test_thousands_of_invalid_values_are_reported_quickly() -> None:
    begin = time.thread_time()
    error = error_of(raw({"adminCidrs": [f"office-{number}" for number in range(8000)]}))

    assert error is not None
    assert len(error.problems) == 8000
    # It normally takes a tenth of this. Comparing all pairs takes 9 s.
    assert time.thread_time() - begin < 4


STRAY_CHARACTERS = [
    *"_.-+eExX:/%,;#&*'\"@\0 \t[]{}09\u00b2\u0665\uff15\u200b",
    "__",
    "nan",
    "inf",
    "9" * 5000,
]
"""Characters that number, address and YAML parsers treat differently."""


@given(
    st.sampled_from(
        [
            ("workers", "5"),
            ("location", "nbg1"),
            ("podCidr", "10.0.16.0/20"),
            ("adminCidrs", "203.0.113.7/32"),
            ("adminCidrs", "2001:db8::/64"),
            ("network.natGateway", "10.0.2.2"),
            ("cilium.timeout", "10m"),
            ("cilium.version", "1.20.5"),
            ("firewall.workerPorts", "80,443"),
            ("talos.image", "12345"),
            ("talos.patches.all", "machine: {kubelet: {extraArgs: {max-pods: 0x6e}}}"),
            ("backup.directory", "~/snapshots"),
            ("backup.schedule", "0 3 * * 1-5"),
        ]
    ),
    st.lists(st.tuples(st.floats(0, 1), st.sampled_from(STRAY_CHARACTERS)), min_size=1, max_size=3),
)
@example(("workers", "5"), [(1.0, "_")])
def test_stray_characters_in_a_value_never_crash_the_parser(
    setting: tuple[str, str], typos: list[tuple[float, str]]
) -> None:
    key, text = setting
    for position, character in typos:
        index = round(position * len(text))
        text = text[:index] + character + text[index:]
    group, _, name = key.partition(".")
    error = error_of({group: json.dumps({name: text}) if name else text})
    assert error is None or all("; " in problem for problem in error.problems)


@pytest.mark.parametrize(
    "key", [key for key, s in SETTINGS_BY_KEY.items() if s.kind in ("array", "object")]
)
@pytest.mark.parametrize("depth", [95, 5_000])
def test_deeply_nested_values_never_crash_the_parser(key: str, depth: int) -> None:
    for text in (
        "[" * depth + "]" * depth,
        '{"machine":' * depth + "1" + "}" * depth,
        '[{"name": "a", "count": 1, "configPatches": ['
        + '{"a":' * depth
        + "1"
        + "}" * depth
        + "]}]",
    ):
        error = error_of({key: text})
        assert error is None or all("; " in problem for problem in error.problems)


pool_names = st.sampled_from(["a", "a-g2", "a-g2-g3", "a-1", "worker-g2", "cp-g2"])


@given(st.integers(1, 3), st.dictionaries(pool_names, st.integers(1, 3)))
def test_no_two_servers_share_a_name(workers: int, pools: dict[str, int]) -> None:
    entries = [{"name": name, "count": 2, "generation": g} for name, g in pools.items()]
    values = raw({"rollout.workersGeneration": workers, "workerPools": entries})
    names = [
        server_name("oxide", pool, index, generation)
        for pool, generation in {"cp": 1, "worker": workers, **pools}.items()
        for index in (1, 2)
    ]

    assert len(set(names)) == len(names) or error_of(values) is not None


@given(st.sampled_from([*OWNED_PATHS, *SECRET_PATHS]), st.integers(1, 9), st.booleans())
def test_a_patch_cannot_set_or_delete_a_path_that_oxide_owns(
    path: str, depth: int, delete: bool
) -> None:
    """Whether a patch sets an owned path or deletes something above it."""
    parts = path.split(".")
    kept = parts[: min(depth, len(parts))] if delete else parts
    patch: Any = {"$patch": "delete"} if delete else {"x": "y"}
    for part in reversed(kept):
        patch = {part: patch}
    for form in (patch, yaml.safe_dump(patch)):
        values = raw({"talos.patches.all": [form]})
        error = error_of(values)
        assert error is not None, form
        assert any(path in problem for problem in error.problems)


def error_of(values: dict[str, str]) -> ConfigError | None:
    try:
        ClusterConfig.parse(values)
    except ConfigError as error:
        return error
    return None


def test_a_bucket_that_cannot_be_read_does_not_show_its_key() -> None:
    error = error_of(raw({"backup.bucket": "{secretKey: planted, prefix: .inf}"}))

    assert error is not None
    assert "planted" not in str(error)


def test_an_unknown_key_without_a_value_gets_no_command_that_sets_none() -> None:
    assert "`pulumi config set --path 'backup.bucket'`" in str(error_of({"s3": "null"}))
