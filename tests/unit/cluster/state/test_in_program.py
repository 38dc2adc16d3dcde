"""The state that a program gets from the engine."""

import pytest
from pulumi.runtime.mocks import MockMonitor
from pulumi.runtime.proto.provider_pb2 import InvokeResponse

from oxide_components.cluster.state import in_program
from oxide_components.cluster.state.records import KubernetesProviderRecord
from oxide_components.common.facts.naming import KUBERNETES_PROVIDER
from oxide_components.common.formats.wire_values import SECRET_SIGNATURE
from tests.support.recording import prepare, shared_loop

CONFIG_MAP = "kubernetes:core/v1:ConfigMap"


def _secret(value):
    return {**SECRET_SIGNATURE, "value": value}


@pytest.fixture
def read(monkeypatch):
    def state(outputs):
        response = InvokeResponse()
        getattr(response, "return").update({"name": "test", "outputs": outputs})
        monkeypatch.setattr(MockMonitor, "Invoke", lambda *_: response)
        monkeypatch.setattr(in_program, "is_offline", lambda: False)
        prepare()
        return shared_loop().run_until_complete(in_program.recorded_state())

    return state


@pytest.mark.parametrize("whole", [dict, _secret])
def test_secrets_are_decrypted_at_any_depth(read, whole):
    data = {"data": {"list": [_secret({"a": 1}), None], "empty": {}}, "absent": None}
    state = read(
        whole(
            {
                "own": {"type": KUBERNETES_PROVIDER, "outputs": {"kubeconfig": _secret("text")}},
                "map": {"type": CONFIG_MAP, "outputs": data},
                "component": {"type": "my:index:Site"},
            }
        )
    )
    provider = state.first(KubernetesProviderRecord)
    assert (provider.urn, provider.kubeconfig, provider.identifier) == ("own", "text", None)
    assert state.get("map").manifest == {"data": {"list": [{"a": 1}, None], "empty": {}}}
    assert state.get("component").manifest == {}


def test_the_work_does_not_depend_on_the_objects_that_nobody_reads(read, monkeypatch):
    decoded = []
    decode = in_program._decoded
    monkeypatch.setattr(in_program, "_decoded", lambda value: decoded.append(1) or decode(value))
    large = {"type": CONFIG_MAP, "outputs": {"data": dict.fromkeys("abcdefghijklmnopqrst", "x")}}
    provider = {"type": KUBERNETES_PROVIDER, "outputs": {"clusterIdentifier": "prod"}}

    state = read({**{f"map-{index}": large for index in range(3000)}, "own": provider})

    assert state.first(KubernetesProviderRecord).identifier == "prod"
    # For each resource: its entry, its type, and the closed container of its outputs.
    assert len(decoded) <= 3 * 3001 + 10
