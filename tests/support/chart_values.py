"""The Helm values that Oxide computes for Hetzner's charts."""

from typing import Any, cast

from oxide_components.components.addons.chart_values import cloud_controller_values, csi_values
from oxide_components.components.addons.credentials import Credentials
from oxide_components.settings.chart_lists import storage_classes
from oxide_components.settings.cluster_config import ClusterConfig
from oxide_components.settings.safe_defaults import with_class_defaults

CREDENTIALS = Credentials(cast(Any, "hcloud"), cast(Any, "abc"))
"""The credentials as they resolve once the Secret exists."""


def cloud_config(**settings: Any) -> ClusterConfig:
    args = {"control_planes": 3, "location": "fsn1", "addons": {"cloud_controller": True}}
    return ClusterConfig.of("demo", {**args, **settings})


def controller(**settings: Any) -> dict[str, Any]:
    return cloud_controller_values(cloud_config(**settings), CREDENTIALS)


def csi(control_planes: int = 3, **settings: Any) -> dict[str, Any]:
    config = cloud_config(control_planes=control_planes, addons={"csi": settings or True})
    assert config.addons.csi
    classes = storage_classes(with_class_defaults(config.addons.csi, ()))
    return csi_values(config, classes, "4711", CREDENTIALS)
