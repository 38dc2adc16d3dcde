"""Arguments of a `Cluster` that contain Pulumi Outputs."""

from collections.abc import Callable
from typing import Any

import pulumi

import oxide_components as oxide
from tests.support.recording import Recorder, record

PATCH = "machine: {sysctls: {vm.swappiness: '1'}}"
AGE_KEY = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

PLANTED = "planted-output-secret"

Wrap = Callable[[Any], Any]
output = pulumi.Output.from_input
secret = pulumi.Output.secret


def wrapped_arguments(wrap: Wrap) -> dict[str, Any]:
    """Arguments in which each setting that may be an Output has been passed through `wrap`."""
    values = {"values": {"podLabels": {"team": wrap("a")}}}
    pool = {
        "labels": {"tier": wrap("db")},
        "hetzner_labels": {"team": wrap("data")},
        "annotations": wrap({"note": "x"}),
        "config_patches": [wrap("machine: {sysctls: {fs.file-max: '9'}}")],
    }
    bucket = {
        "endpoint": "https://fsn1.your-objectstorage.com",
        "bucket": "backups",
        "region": "fsn1",
        "prefix": "prod",
        "access_key": "key",
        "secret_key": "planted-s3-key",
        "age_public_key": AGE_KEY,
    }
    rules = [
        {"protocol": "tcp", "port": 22, "source_cidrs": [wrap("198.51.100.9")]},
        {
            "protocol": "tcp",
            "port": "any",
            "direction": "out",
            "destination_cidrs": wrap(["0.0.0.0/0"]),
        },
        {"protocol": "udp", "port": "any", "direction": "out", "destination_cidrs": ["0.0.0.0/0"]},
    ]
    return {
        "control_planes": 1,
        "workers": 1,
        "admin_cidrs": ["198.51.100.0/24", wrap("203.0.113.7")],
        "hetzner_labels": wrap({"cost-center": "shop"}),
        "api_hostname": wrap("API.example.com"),
        "network": {"id": wrap("12")},
        "firewall": {"rules": rules},
        "talos": {
            "image": wrap("os=talos"),
            "patches": {
                "all": wrap([PATCH]),
                "control_planes": [{"machine": {"env": {"A": wrap("b")}}}],
                "workers": [wrap({"machine": {"env": {"C": "d"}}})],
            },
        },
        "worker_pools": [
            {"name": "db", "count": 1, **pool},
            {"name": "auto", "autoscale": {"max": 2}, **pool},
        ],
        "cilium": values,
        "addons": {"cloud_controller": values, "csi": values, "metrics_server": values},
        "backup": {"schedule": "0 3 * * *", "bucket": {k: wrap(v) for k, v in bucket.items()}},
    }


def cluster(args: Callable[[], dict[str, Any]]) -> Recorder:
    return record(lambda: oxide.Cluster("c", args()))


def inputs(recorder: Recorder) -> dict[str, Any]:
    return {
        resource.urn: (resource.inputs, resource.secret_inputs)
        for resource in recorder.registrations
    }
