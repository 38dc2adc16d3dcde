"""The time to validate settings grows no faster than their size."""

import json
import time
from contextlib import suppress

import pytest

from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig

LENGTH = 60_000


def _patches(*patches):
    return {"talos": {"patches": {"all": patches}}}


def _seconds(settings, secret_keys=()):
    values = {
        key: value if isinstance(value, str) else json.dumps(value)
        for key, value in settings.items()
    }
    start = time.thread_time()
    with suppress(ConfigError):
        ClusterConfig.parse(values, secret_keys=secret_keys)
    return time.thread_time() - start


SPACES = "1" + " " * LENGTH + "x"
DIGITS = "1" * LENGTH + "x"
LONG_VALUES = {
    "digits": _patches({"machine": {"sysctls": {"a": DIGITS}}}),
    "exponent": _patches("machine: 1e" + "_" * LENGTH),
    "blank lines": _patches("machine: {a: [" + "\n" * LENGTH + "x"),
    "no-break spaces": _patches("machine: {a" + "\u00a0" * LENGTH + "x"),
    "duration": _patches(f"cluster: {{adminKubeconfig: {{certLifetime: {'1' * 1500}x}}}}"),
    "list": {"adminCidrs": SPACES},
    "list item": {"adminCidrs": [SPACES]},
    "CIDR": {"podCidr": SPACES},
    "image": {"talos": {"image": SPACES}},
    "quotes": {"location": "'" * 10**6},
    "variables": {"backup": {"directory": "${" * LENGTH}},
    "manifest URL": {"cilium": {"gatewayApiManifest": f"https://{DIGITS}"}},
    "repository URL": {"cilium": {"repository": f"https://{DIGITS} x"}},
    "URLs as a key": {"cilium": {"://" * (LENGTH // 3): 1}},
    "wildcards": {"cilium": {"values": {"devices": "+" * 300 + "x"}}},
}


@pytest.mark.slow
@pytest.mark.parametrize("name", LONG_VALUES)
def test_a_long_value_causes_no_backtracking(name):
    assert _seconds(LONG_VALUES[name]) < 3


def _lines(start, line, count):
    return start + "".join(line.format(index) for index in range(count))


MANY_ITEMS = {
    "errors": lambda count: _patches(
        _lines("machine:\n nodeLabels:\n", "  kubernetes.io/a{0}: value{0}\n", count)
    ),
    "split keys": lambda count: _patches(
        _lines("machine:\n sysctls:\n", "  a{0}: {{b: value{0}}}\n", count)
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", MANY_ITEMS)
def test_many_items_take_linear_time(name):
    few, many = (_seconds(MANY_ITEMS[name](count), ["talos"]) for count in (100, 800))

    assert many < max(24 * few, 2)
