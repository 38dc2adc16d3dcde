"""An empty value must not fall back to a default that removes nodes."""

import json
from typing import Any

import pytest

from oxide_components.cluster.machine_config.config_validation import ValidatedProps, need_refusals
from oxide_components.errors import ConfigError
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.parsing.reader import Reader
from oxide_components.settings.policy import value_needs


def _pools(**values: Any) -> str:
    return json.dumps([{"name": "db", "count": 1, **values}])


@pytest.mark.parametrize(
    ("key", "text", "setting"),
    [
        *(("workerPools", text, "workerPools") for text in ("", " \n", "null", "~", "# db")),
        *((key, text, key) for key in ("workers", "controlPlanes") for text in ("", "null")),
        ("workerPools", _pools(count=""), "workerPools[0]"),
        ("workerPools", _pools(count=None), "workerPools[0]"),
        ("workerPools", _pools(generation=None), "workerPools[0].generation"),
        ("rollout", '{"workersGeneration": null}', "rollout.workersGeneration"),
    ],
)
def test_an_empty_value_that_decides_on_nodes_is_rejected(key, text, setting) -> None:
    with pytest.raises(ConfigError) as caught:
        ClusterConfig.parse({key: text})

    (problem,) = caught.value.problems
    assert setting in problem


@pytest.mark.parametrize(
    "values",
    [{"workerPools": "[]"}, {"workersWithout": ""}, {"workerPools": _pools(without="")}],
)
def test_values_that_remove_nothing_by_mistake_pass(values: dict[str, str]) -> None:
    assert ClusterConfig.parse(values).warnings == ()


def test_none_in_a_program_means_not_set() -> None:
    reader = Reader(from_stack=False)
    reader.settings({"workers": None, "workerPools": None}, (), "demo")

    assert reader.problems(may_exist=False) == ([], [])


def test_a_running_cluster_rejects_the_value_unless_it_has_recorded_it() -> None:
    reader = Reader()
    reader.settings({"workerPools": ""}, (), "demo")
    (problem,) = reader.problems(may_exist=True).warnings
    news = ValidatedProps(unmet_needs=json.dumps({"empty": problem.blocks}))

    assert need_refusals(ValidatedProps(history=" ".join(value_needs([]))), news) == ["empty"]
    assert need_refusals(ValidatedProps(history=" ".join(value_needs([problem]))), news) == []
