"""Oxide's resources mark credentials as secret, even if a program passes them as plain values."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import fields

import pulumi
import pytest
from google.protobuf.json_format import MessageToDict
from google.protobuf.struct_pb2 import Struct
from pulumi.runtime import rpc
from pulumi.runtime.proto import provider_pb2

from oxide_components.clients.hetzner.account import Account
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from oxide_components.engine.component import secret_after
from oxide_components.engine.properties import inputs_of
from oxide_components.engine.resource import Provider
from oxide_components.engine.servicer import Servicer, _recorded
from oxide_components.plugin import Components, load_life_cycles
from oxide_components.provider.nodes.node import Node
from oxide_components.provider.resource_types import RESOURCES
from oxide_components.provider.rotation.authorities import Authorities
from tests.support.fakes.pulumi.dict_life_cycle import with_placeholders
from tests.support.recording import prepare, record, resolve, shared_loop

CONFIDENTIAL = {
    "etcd_snapshot_bucket",
    "expected",
    "history",
    "keyring",
    "keys",
    "kubeconfig",
    "machine_configuration",
    "node_profiles",
    "original",
    "talosconfig",
    "unmet_needs",
    "value",
}
"""The properties that hold keys, or values from patches."""


def _properties(resource):
    """Return properties in which each confidential one is set, and the names of those."""
    kind = resource.life_cycle.kind
    names = CONFIDENTIAL & {field.name for field in fields(kind)}
    return kind(**with_placeholders(kind, dict.fromkeys(names, "planted"))), names


def _struct(values):
    struct = Struct()
    struct.update(values)
    return struct


@pytest.mark.parametrize("resource", RESOURCES)
def test_confidential_properties_are_secret_inputs_and_not_in_the_repr(resource):
    properties, names = _properties(resource)
    prepare()

    inputs = inputs_of(properties)

    for name in names:
        assert resolve(pulumi.Output.from_input(inputs[name])) == ("planted", True), name
    assert "planted" not in repr(properties)


@pytest.mark.parametrize(
    ("resource", "output"), [(Authorities, "keyring"), (Node, "machine_configuration")]
)
def test_the_plugin_itself_returns_ca_keys_as_secrets(resource, output):
    properties, _ = _properties(resource)

    # In the main thread, `asyncio.run` would unset the event loop of other tests.
    with ThreadPoolExecutor() as pool:
        response = pool.submit(_recorded, resource.life_cycle(), properties).result()

    assert rpc.is_rpc_secret(MessageToDict(response)[output])


def _provider():
    account = Account(token="planted")
    return record(lambda: Provider("c", None, account, protected=False)).named("c-oxide")


def test_the_hetzner_token_is_a_secret_input_of_the_provider():
    assert _provider().secret_inputs == {"hcloud_token"}


def test_the_plugin_lets_the_engine_mark_the_outputs_of_secret_inputs():
    """The engine does so only for a provider that does not accept secrets."""
    plugin = Servicer(load_life_cycles, Components(), "127.0.0.1:1")
    request = provider_pb2.ConfigureRequest(args=_struct(_provider().inputs))

    assert not shared_loop().run_until_complete(plugin.Configure(request, None)).acceptSecrets


def test_an_argument_from_another_language_is_secret_if_it_contains_a_secret():
    arguments = {"workers": 1, "cilium": {"values": {**SECRET_SIGNATURE, "value": "planted"}}}

    inputs = shared_loop().run_until_complete(Servicer._construct_inputs(_struct(arguments), {}))

    assert inputs.secret_keys == {"cilium"}


def test_a_value_that_waits_for_resources_becomes_secret():
    prepare()

    assert resolve(secret_after([], pulumi.Output.from_input("planted"))) == ("planted", True)
