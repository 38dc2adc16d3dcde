"""`hetznerLabels` accepts what Hetzner accepts, except for the keys that Oxide needs."""

from typing import Any

import pytest

from lab.hetzner.labels import problem_with_key, problem_with_value
from oxide_components.cluster.nodes import journal
from oxide_components.common.facts import naming
from oxide_components.errors import ConfigError
from oxide_components.settings.checks.hetzner_labels import hetzner_label_problems
from oxide_components.settings.checks.worker_pools import read_pool
from oxide_components.settings.cluster_config import ClusterConfig

OXIDE_KEYS = [value for name, value in vars(naming).items() if name.startswith("LABEL_")]
TEXTS = ["a", "A_b.c-1", "a" * 63, "a" * 64, "", "-a", "a.", "a b", "ä", "a\n", "a=b", "a/b/c"]
PREFIXES = ["example.com/", "Example.com/", "/", "hetzner.cloud/", f"{'a' * 254}/"]


def _is_rejected(key: str, value: str = "x") -> bool:
    return any(hetzner_label_problems("hetznerLabels", {key: value}))


@pytest.mark.parametrize("key", [*TEXTS, *(f"{prefix}a" for prefix in PREFIXES)])
def test_keys_follow_hetzners_rules(key: str) -> None:
    assert _is_rejected(key) is bool(problem_with_key(key))


@pytest.mark.parametrize("value", TEXTS)
def test_values_follow_hetzners_rules(value: str) -> None:
    assert _is_rejected("team", value) is bool(problem_with_value("team", value))


@pytest.mark.parametrize(
    "key", [*OXIDE_KEYS, journal.LABEL, naming.NODE_GROUP_LABEL, "hcloud-ccm/service-uid"]
)
def test_oxides_keys_are_rejected_and_the_suggested_key_is_not(key: str) -> None:
    (problem,) = hetzner_label_problems("hetznerLabels", {key: "x"})

    assert "is reserved" in problem.reason
    assert not _is_rejected(problem.fix.rpartition(" ")[2])


def test_numbers_and_empty_values_are_labels() -> None:
    config = ClusterConfig.of("demo", {"hetzner_labels": {"costCenter": 4711, "prod": ""}})

    assert config.hetzner_labels == {"costCenter": "4711", "prod": ""}


def test_problems_name_the_argument_with_the_key_as_typed() -> None:
    pool = {"name": "db", "count": 1, "hetzner_labels": {"role": "db"}}
    args: Any = {"hetzner_labels": {"costCenter": "a b"}, "worker_pools": [pool]}

    with pytest.raises(ConfigError) as raised:
        ClusterConfig.of("demo", args)

    pool_error, cluster_error = sorted(raised.value.problems, reverse=True)
    assert 'hetzner_labels.costCenter: "a b" is not a Hetzner label value' in cluster_error
    assert "worker_pools[0].hetzner_labels.role: role is reserved" in pool_error


def test_a_pool_with_join_is_validated() -> None:
    with pytest.raises(ConfigError, match=r"oxide/change.* is reserved"):
        read_pool("db", {"count": 1, "hetzner_labels": {journal.LABEL: "x"}})
