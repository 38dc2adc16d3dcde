"""The manual's recipes have valid settings, programs and manifests. tests/lab checks patches."""

from typing import Any

import pytest
import yaml

from oxide_components import Cluster, testing
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.recipes import blocks, settings_of


@pytest.mark.parametrize("block", blocks("yaml"))
def test_recipes_have_valid_settings_and_complete_manifests(block: str) -> None:
    if settings := settings_of(block):
        ClusterConfig.parse(settings)
        return
    for document in yaml.safe_load_all(block):
        if "jobs" not in document:  # what GitHub runs
            assert document["apiVersion"]
            assert document["kind"]
            # Documents of Talos have their name at the top.
            assert document.get("metadata", document)["name"]


def test_python_recipes_run_together_and_charts_are_deleted_with_the_cluster() -> None:
    def build() -> None:
        scope: dict[str, Any] = {"cluster": Cluster("prod", {"admin_cidrs": ["203.0.113.7/32"]})}
        for program in blocks("python"):
            exec(program.values[0], scope)  # noqa: S102  the project's own documentation

    charts = [
        chart
        for chart in testing.run(build).of_type("kubernetes:helm.sh/v3:Release")
        if not chart.name.startswith("prod-")
    ]

    assert {chart.deleted_with for chart in charts} == {"prod-identity"}
