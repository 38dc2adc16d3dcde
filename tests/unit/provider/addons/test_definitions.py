"""Custom resources wait for the CRDs that an operator in the cluster installs."""

import asyncio
import itertools
from collections.abc import Callable
from typing import Any

import pulumi
import pytest

from oxide_components.clients.kubernetes.api import ApiUnavailableError
from oxide_components.components.cilium_release import CiliumRelease, CiliumReleaseArgs
from oxide_components.errors import OxideError
from oxide_components.provider.addons import definitions
from tests.support.recording import record

POLICIES = "ciliumclusterwidenetworkpolicies.cilium.io"
ESTABLISHED = {"status": {"conditions": [{"type": "Established", "status": "True"}]}}


@pytest.fixture
def create(monkeypatch: pytest.MonkeyPatch) -> Callable[..., list[str]]:
    """
    Run the hook before Cilium's policy is created, with scripted responses. Return the requests.
    """

    def create(*answers: Any) -> list[str]:
        hooks = {}
        requested_paths = []
        responses = itertools.chain(answers, itertools.repeat(answers[-1]))

        class Hook(pulumi.ResourceHook):
            def __init__(self, name: str, run: Any) -> None:
                super().__init__(name, run)
                hooks[name] = run

        class Api:
            def call(self, _method: str, path: str) -> Any:
                requested_paths.append(path)
                if isinstance(answer := next(responses), Exception):
                    raise answer
                return answer

        monkeypatch.setattr(pulumi, "ResourceHook", Hook)
        monkeypatch.setattr(definitions, "KubernetesApi", lambda _: Api())
        monkeypatch.setattr(definitions, "_INTERVAL", 0)
        args: CiliumReleaseArgs = {"version": "1", "values": {}, "kubeconfig": "k", "timeout": 1}
        record(lambda: CiliumRelease("x", args))
        asyncio.run(hooks["x-metadata-policy-once-defined"](None))
        return requested_paths

    return create


def test_policies_wait_until_their_crd_is_established(
    create: Callable[..., list[str]],
) -> None:
    not_established = {"status": {"conditions": [{"type": "Established", "status": "False"}]}}

    requested_paths = create(None, ApiUnavailableError("silent"), {}, not_established, ESTABLISHED)

    assert requested_paths == [f"{definitions.DEFINITIONS}/{POLICIES}"] * 5


def test_the_wait_for_a_missing_crd_times_out(create: Callable[..., list[str]]) -> None:
    with pytest.raises(OxideError, match=f"Cilium's operator has not .* 1 s: {POLICIES} is not"):
        create(None)
