"""The autoscaler's command: the limit for pools that outgrow the cluster, and the user's flags."""

import re

import pytest

from oxide_components.settings.checks.autoscaler_flags import RESERVED
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.autoscaler_flags import FLAGS
from tests.support.composed_cluster import compose
from tests.support.output_arguments import cluster
from tests.support.recording import record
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


def _container(recorder):
    (deployment,) = recorder.of_type("kubernetes:apps/v1:Deployment")
    (container,) = deployment.inputs["spec"]["template"]["spec"]["containers"]
    return container


def test_extra_flags_are_sorted_and_cannot_expand_a_variable():
    flags = {"v": 4, "--user_agent": "$(HCLOUD_TOKEN) $$", "status-taint": ["b", "a"]}
    plain = _container(cluster(lambda: _settings(3)))
    changed = _container(cluster(lambda: _settings(3, autoscaler={"extra_args": flags})))

    assert [flag for flag in changed["command"] if flag not in plain["command"]] == [
        "--status-taint=b",
        "--status-taint=a",
        "--user-agent=$$(HCLOUD_TOKEN) $$$$",
        "--v=4",
    ]
    assert changed["terminationMessagePolicy"] == "FallbackToLogsOnError"
    assert "terminationMessagePolicy" not in plain


def test_the_control_plane_of_a_composed_cluster_takes_the_flags():
    plane = {"addons": {"cloud_controller": True}, "autoscaler": {"extra_args": {"v": 4}}}
    recorder = record(lambda: compose(plane=plane, pools={"auto": {"autoscale": {"max": 2}}}))

    assert "--v=4" in _container(recorder)["command"]


def test_every_flag_that_oxide_sets_is_reserved_and_exists():
    pool = {"name": "auto", "autoscale": {"max": 90}, "fallbackServerTypes": ["cx43"]}
    _, *flags = _container(cluster(lambda: _settings(workerPools=[pool])))["command"]
    names = {flag.removeprefix("--").partition("=")[0] for flag in flags}

    assert names - RESERVED.keys() == {"expander"}
    assert names | RESERVED.keys() <= FLAGS
