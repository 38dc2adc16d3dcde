"""No resource gets a value of a secret setting as a plain input, which the state would show."""

import re
from unittest.mock import Mock

import pytest
from google.protobuf.json_format import MessageToDict
from pulumi.runtime import rpc

from oxide_components import Cluster, WorkerPool
from oxide_components.cluster.machine_config.config_validation import unpacked_profiles
from oxide_components.common.facts.naming import TYPE_WORKER_POOL
from oxide_components.engine.compression import unpack
from oxide_components.engine.servicer import ComponentInputs
from oxide_components.programs import languages
from oxide_components.settings.cluster_config import ClusterConfig
from tests.support.composed_cluster import compose
from tests.support.recording import Recorder, record, resolve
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


@pytest.mark.usefixtures("no_hetzner")
def test_the_keys_that_providers_return_are_secret_wherever_they_are_stored():
    clusters = []
    args = {"admin_cidrs": ["203.0.113.7/32"], "control_planes": 1, "workers": 0}

    recorder = record(lambda: clusters.append(Cluster("prod", args)))

    (secrets,) = recorder.of_type("talos:machine/secrets:Secrets")
    (server,) = recorder.of_type("hcloud:index/server:Server")
    assert secrets.secret_outputs >= {"machineSecrets", "clientConfiguration"}
    assert "userData" in server.secret_inputs & server.secret_outputs
    for name in ("kubeconfig", "talosconfig", "join"):
        _, is_secret = resolve(clusters[0].outputs[name])
        assert is_secret, name


@pytest.mark.usefixtures("no_hetzner")
def test_a_repository_with_a_login_is_a_secret_input_of_a_composed_release():
    cilium = {"repository": "https://me:zqlogin@example.com"}

    recorder = record(lambda: compose(cilium=cilium))

    (release,) = recorder.of_type("kubernetes:helm.sh/v3:Release")
    assert "repositoryOpts" in release.secret_inputs


def test_the_patches_of_a_pool_with_join_are_validated_as_secrets(join):
    args = {
        "join": {**join, "config_patches": [_patch("zqall")]},
        "config_patches": [_patch("zqown")],
        "count": 1,
    }

    check = record(lambda: WorkerPool("db", args)).named("db-config-check")

    (profile,) = unpacked_profiles(check.inputs["node_profiles"])
    assert [patch.is_secret for patch in profile.patches if "zq" in patch.text] == [True, True]


def test_a_pool_in_another_language_gets_its_join_as_a_secret(join, monkeypatch):
    pool = Mock()
    monkeypatch.setattr(languages, "WorkerPool", pool)
    inputs = ComponentInputs(join=join, count=1)
    inputs.plain = dict(inputs)

    record(lambda: languages.construct("db", TYPE_WORKER_POOL, inputs, None))

    _, args, _ = pool.call_args.args
    assert resolve(args["join"]) == (join, True)


def test_oxide_config_learns_which_arguments_of_another_language_are_secret(join, monkeypatch):
    dry_run = Mock()
    monkeypatch.setattr(languages, "dry_run", dry_run)
    monkeypatch.setattr(languages, "WorkerPool", Mock())
    inputs = ComponentInputs(join=join, count=1, configPatches=[_patch("zqown")])
    inputs.plain = dict(inputs)
    inputs.secret_keys = {"join", "configPatches"}

    record(lambda: languages.construct("db", TYPE_WORKER_POOL, inputs, None))

    dry_run.send.assert_called_once_with(secrets=[[_patch("zqown")]])
