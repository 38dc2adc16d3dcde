"""The forms of `autoscaler.extraArgs`, and the flags that it rejects."""

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.stack_values import raw

POOL = {"name": "batch", "autoscale": {"max": 3}}


def parsed(flags, pools=(POOL,), **others):
    settings = {"addons.cloudController": True, "workerPools": pools, **others}
    return ClusterConfig.parse(raw({**settings, "autoscaler": {"extraArgs": flags}}))


def problem_of(flags, pools=(POOL,)):
    with pytest.raises(ConfigError) as raised:
        parsed(flags, pools)
    (problem,) = raised.value.problems
    return problem


@pytest.mark.parametrize(
    ("given", "values"),
    [
        (True, ["true"]),
        (False, ["false"]),
        (0, ["0"]),
        (-10, ["-10"]),
        (0.65, ["0.65"]),
        (1e7, ["10000000"]),
        ("1h30m", ["1h30m"]),
        ("", [""]),
        ("A=true,B=false", ["A=true,B=false"]),
        (' "a b" # c', [' "a b" # c']),
        ("[::]:8085", ["[::]:8085"]),
        (["a,b", 2], ["a,b", "2"]),
        ('["a", "b"]', ["a", "b"]),
        ([], []),
    ],
)
def test_a_value_arrives_as_typed(given, values):
    config = parsed({"user-agent": given})

    assert config.autoscaler.extra_args == {"user-agent": tuple(values)}
    assert config.warnings == ()


def test_a_list_of_flags_keeps_a_repeated_one():
    config = parsed(["--status-taint=a", "--status-taint=b=c"])

    assert config.autoscaler.extra_args == {"--status-taint": ("a", "b=c")}


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ({"cloud-provider": "aws"}, "extraArgs.cloud-provider: aws cannot be set, because"),
        ({"--nodes": "0:9:cx33:nbg1:x"}, "set autoscale.min and autoscale.max"),
        ({"-max_nodes_total": 5}, "set autoscale.min and autoscale.max"),
        ({"skip_nodes_with_local_storage": False}, "data on user volumes"),
        ({"startup-taint": ["a"]}, "use the flag startup-taint-prefix"),
        ({"leader-elect": False}, "could both create"),
        ({"expendable-pods-priority-cutoff": 1}, "use 0 or less"),
        ({"expendable-pods-priority-cutoff": [-1, "0xA"]}, "use 0 or less"),
        ({"cloud-provider=aws": ""}, "is not the name of a flag"),
        ({"scanInterval": "5s"}, "is not the name of a flag"),
        ({"--": "x"}, "is not the name of a flag"),
        ({"scan-interval": "5s", "scan_interval": "6s"}, "is the same flag as scan-interval"),
        ({"v": None}, "is not a single value"),
        ({"v": 5}, "machine config and tokens; use 4 or less"),
        ({"--v": ["2", "+010"]}, "use 4 or less"),
        ({"vmodule": "hetzner*=9"}, "use the flag v, with 4 or less"),
        ({"feature-gates": {"A": True}}, "is not a single value"),
    ],
)
def test_a_rejected_flag_has_a_reason_and_a_fix(flags, expected):
    assert expected in problem_of(flags)


@pytest.mark.parametrize(
    "flags",
    [
        {"expendable-pods-priority-cutoff": 0},
        {"expendable-pods-priority-cutoff": "-100"},
        {"leader-elect-lease-duration": "30s"},
        {"startup-taint-prefix": "example.com/"},
        {"max-nodes-per-scaleup": 5},
    ],
)
def test_a_similar_flag_is_accepted(flags):
    assert parsed(flags).warnings == ()


def test_the_expander_is_reserved_only_if_an_autoscaled_pool_has_fallback_types():
    flags = {"expander": "least-nodes"}
    pool = {**POOL, "fallbackServerTypes": ["cx43"]}

    assert "remove fallbackServerTypes" in problem_of(flags, [pool])
    assert parsed(flags, fallbackServerTypes=["cx43"]).warnings == ()


def test_flags_do_not_block_the_removal_of_the_last_autoscaled_pool():
    (warning,) = parsed({"v": 4}, pools=[]).warnings

    assert "has no effect, because no pool is autoscaled" in warning
