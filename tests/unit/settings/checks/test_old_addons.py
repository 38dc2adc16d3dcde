"""A pinned add-on that crashes causes a warning, and one that can lose data is rejected."""

import json
from contextlib import nullcontext

import pytest

from oxide_components.errors import ConfigError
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


def _node_image(tag):
    return {"node": {"image": {"hcloudCSIDriver": {"tag": tag}}}}


@pytest.mark.parametrize(
    ("chart", "is_rejected"),
    [
        ({"version": "2.21.1"}, True),
        ({"version": "v2.19.0"}, True),
        ({"version": "2.9.0"}, True),
        ({"version": "2.24.0"}, False),
        (True, False),
        ({"version": "2.19.0", "values": _node_image("v2.24.3")}, False),
        ({"version": "2.19.0", "chart": "./lab/charts/hcloud-csi"}, False),
    ],
)
def test_only_a_csi_driver_that_formats_a_late_device_is_rejected(chart, is_rejected):
    expected = pytest.raises(ConfigError, match="can format") if is_rejected else nullcontext()

    with expected:
        assert ClusterConfig.parse({"addons": json.dumps({"csi": chart})}).warnings == ()
