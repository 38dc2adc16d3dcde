"""A cloud controller that crashes with today's Hetzner API causes a warning."""

import json

import pytest

from oxide_components.settings.cluster_config import ClusterConfig


@pytest.mark.parametrize(
    ("chart", "warns"),
    [
        ({"version": "1.30.0"}, True),
        ({"version": "1.9.2"}, True),
        ({"version": "1.30.1"}, False),
        ({"version": "1.30.0", "values": {"image": {"tag": "v1.39.2"}}}, False),
        ({"version": "1.30.0", "chart": "./lab/charts/hcloud-cloud-controller-manager"}, False),
    ],
)
def test_only_a_version_that_crashes_causes_a_warning(chart, warns):
    config = ClusterConfig.parse({"addons": json.dumps({"cloudController": chart})})

    assert ("addons.cloudController.version" in str(config.warnings)) == warns
