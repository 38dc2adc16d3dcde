"""When a preview uses the recorded kubeconfig in place of an unknown one."""

from types import SimpleNamespace

import pulumi
import pytest

from oxide_components import testing
from oxide_components.clients.kubernetes.kubeconfig import external_kubeconfig, with_server
from oxide_components.common.facts.naming import KUBERNETES_PROVIDER
from oxide_components.components import previewed_kubeconfig
from tests.support.kubeconfigs import CONTROL_PLANES, RAW
from tests.support.states import program_state

RECORDED = external_kubeconfig(RAW, "c", CONTROL_PLANES, None)
ELSEWHERE = with_server(RECORDED, "https://192.0.2.99:6443")
CHART = "kubernetes:helm.sh/v4:Chart"
ADD_ON = "oxide:index:Cluster$kubernetes:helm.sh/v3:Release"


@pytest.fixture
def previewed(monkeypatch):
    def run(output, path, *, uses=RECORDED, value=None, reason=None, is_preview=True):
        kind = path.rpartition("$")[2]
        state = {f"urn:pulumi:s::p::{path}::it": {"type": kind, "outputs": {"kubeconfig": uses}}}
        api = SimpleNamespace(servers=["https://192.0.2.1:6443"], not_ready_reason=lambda _: reason)
        results = []

        async def recorded_state():
            return program_state(state)

        async def observe(plane):
            urn = await plane.urn.future()
            state[urn] = {"type": "oxide:index:ControlPlane", "outputs": {output: RECORDED}}
            given = pulumi.Output.from_input(value or pulumi.output.UNKNOWN)
            result = previewed_kubeconfig.known_in_preview(plane, output, given, plane)
            results.append((await result.future(), await result.is_secret()))

        def program():
            plane = pulumi.ComponentResource("oxide:index:ControlPlane", "cp")
            pulumi.export("observed", observe(plane))

        monkeypatch.setattr(previewed_kubeconfig, "is_offline", lambda: False)
        monkeypatch.setattr(previewed_kubeconfig, "recorded_state", recorded_state)
        monkeypatch.setattr(previewed_kubeconfig, "KubernetesApi", lambda *_: api)
        monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: is_preview)
        testing.run(program)
        ((text, is_secret),) = results
        assert is_secret or text is None
        return text

    return run


@pytest.mark.parametrize(
    ("output", "path"), [("provider_kubeconfig", CHART), ("kubeconfig", KUBERNETES_PROVIDER)]
)
def test_only_a_preview_with_a_ready_api_gets_the_recorded_kubeconfig(previewed, output, path):
    assert previewed(output, path) == RECORDED
    assert previewed(output, path, value="new") == "new"
    assert previewed(output, path, reason="timed out") is None
    assert previewed(output, path, is_preview=False) is None


def test_a_kubeconfig_that_no_provider_of_the_program_uses_stays_unknown(previewed):
    assert previewed("provider_kubeconfig", ADD_ON) is None
    assert previewed("kubeconfig", CHART) is None
    assert previewed("kubeconfig", KUBERNETES_PROVIDER, uses=ELSEWHERE) is None
