"""No resource gets a value of a secret setting as a plain input, which the state would show."""

import re

import pytest
from google.protobuf.json_format import MessageToDict
from pulumi.runtime import rpc

from oxide_components import Cluster
from oxide_components.engine.compression import unpack
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.recording import Recorder, record
from tests.support.stack_values import raw

MARK = re.compile(r"zq[a-z]+")


def _patch(mark):
    return f"machine: {{nodeLabels: {{{mark}key: {mark}}}, env: {{{mark}: {mark}}}}}"


def _values(mark):
    return {"podAnnotations": {"a": mark}, f"{mark}key": {"serviceMonitor": {"enabled": True}}}


STORAGE_CLASS = {
    "name": "hcloud-volumes",
    "defaultStorageClass": True,
    "extraParameters": {"a": "zqparameter"},
}
SETTINGS = {
    "cilium": {"values": _values("zqcilium"), "repository": "https://example.com/zqrepository"},
    "addons": {
        "cloudController": {"values": _values("zqcontroller")},
        "metricsServer": {"values": _values("zqmetrics")},
        "csi": {"values": {"storageClasses": [STORAGE_CLASS, {"name": "zqclass"}]}},
    },
    "talos": {"patches": {"all": [_patch("zqall")], "controlPlanes": [_patch("zqplane")]}},
    "workerPools": [
        {"name": "fixed", "count": 1, "configPatches": [_patch("zqfixed")]},
        {"name": "auto", "autoscale": {"min": 0, "max": 2}, "configPatches": [_patch("zqauto")]},
    ],
    "backup": {
        "schedule": "0 3 * * *",
        "bucket": {
            "endpoint": "https://fsn1.your-objectstorage.com",
            "bucket": "backups",
            "accessKey": "zqaccess",
            "secretKey": "zqbucket",
            "agePublicKey": "age1c4w3ndvhave89m8jk3peh2yuluxgamg6n86jaj9ajwjd2hrxxyusktw8k3",
        },
    },
}


def _strings(value, *, with_secrets):
    if isinstance(value, str):
        yield unpack(value)
    elif isinstance(value, dict) and (with_secrets or not rpc.is_rpc_secret(value)):
        yield from _strings([*value, *value.values()], with_secrets=with_secrets)
    elif isinstance(value, list):
        for entry in value:
            yield from _strings(entry, with_secrets=with_secrets)


def _marks(value, *, with_secrets=True):
    return set(MARK.findall(" ".join(_strings(value, with_secrets=with_secrets))))


@pytest.mark.usefixtures("no_hetzner")
@pytest.mark.parametrize("setting", SETTINGS)
def test_no_secret_is_a_plain_input(setting, monkeypatch):
    inputs = {}
    register = Recorder.RegisterResource

    def note(recorder, request):
        # The SDK's own decoding marks a whole property as secret if any part of it is.
        inputs[f"{request.type} {request.name}"] = MessageToDict(request.object)
        return register(recorder, request)

    monkeypatch.setattr(Recorder, "RegisterResource", note)
    monkeypatch.setenv("HCLOUD_TOKEN", "zqtoken")
    values = raw({"adminCidrs": ["203.0.113.7/32"], **SETTINGS})
    config = ClusterConfig.parse(values, secret_keys=[setting, "backup"])

    record(lambda: Cluster("prod", config))

    secrets = {"zqtoken", *_marks(SETTINGS[setting])}
    assert secrets <= _marks(inputs)
    for resource, properties in inputs.items():
        assert not secrets & _marks([resource, properties], with_secrets=False), resource
