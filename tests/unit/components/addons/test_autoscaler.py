"""Autoscaled pools may together be larger than the cluster, whose limit the autoscaler keeps."""

import re

import pytest

from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.output_arguments import cluster
from tests.support.stack_values import raw

pytestmark = pytest.mark.usefixtures("offline")


def _settings(*sizes, **others):
    pools = [{"name": f"p{index}", "autoscale": {"max": size}} for index, size in enumerate(sizes)]
    usual = {"podCidr": "10.0.128.0/17", "addons": {"cloudController": True}}
    return {**usual, "workerPools": pools, **others}


@pytest.mark.parametrize(
    ("settings", "limits"),
    [
        (_settings(95), []),
        (_settings(48, 48), ["100"]),
        (_settings(90, fallbackServerTypes=["cx43"]), ["100"]),
        (_settings(28, podCidr="10.0.16.0/20"), ["32"]),
        (_settings(20, network={"workerSubnet": "10.0.1.0/28"}), ["17"]),
    ],
)
def test_the_autoscaler_gets_a_limit_only_if_full_pools_do_not_fit(settings, limits):
    (deployment,) = cluster(lambda: settings).of_type("kubernetes:apps/v1:Deployment")

    assert re.findall(r"--max-nodes-total=(\d+)", str(deployment.inputs)) == limits


def test_many_empty_pools_are_accepted_without_a_warning():
    assert ClusterConfig.parse(raw(_settings(*[10] * 15))).warnings == ()


def test_a_pod_cidr_that_limits_the_autoscaler_gets_a_warning():
    (warning,) = ClusterConfig.parse(raw(_settings(28, podCidr="10.0.16.0/20"))).warnings

    assert "the autoscaler stops" in warning
