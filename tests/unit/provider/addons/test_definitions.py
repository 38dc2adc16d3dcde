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
SERVED = {"status": {"conditions": [{"type": "Established", "status": "True"}]}}


@pytest.fixture
def create(monkeypatch: pytest.MonkeyPatch) -> Callable[..., list[str]]:
    """
    Run the hook before Cilium's policy is created, with scripted responses. Return the requests.
    """

    def create(*answers: Any) -> list[str]:
        hooks = {}
        asked = []
        left = itertools.chain(answers, itertools.repeat(answers[-1]))

        class Hook(pulumi.ResourceHook):
            def __init__(self, name: str, run: Any) -> None:
                super().__init__(name, run)
                hooks[name] = run

        class Api:
            def call(self, _method: str, path: str) -> Any:
                asked.append(path)
                if isinstance(answer := next(left), Exception):
                    raise answer
                return answer

        monkeypatch.setattr(pulumi, "ResourceHook", Hook)
        monkeypatch.setattr(definitions, "KubernetesApi", lambda _: Api())
        monkeypatch.setattr(definitions, "_INTERVAL", 0)
        args: CiliumReleaseArgs = {"version": "1", "values": {}, "kubeconfig": "k", "timeout": 1}
        record(lambda: CiliumRelease("x", args))
        asyncio.run(hooks["x-metadata-policy-once-defined"](None))
        return asked

    return create


def test_policies_wait_until_the_operator_has_defined_their_kind(
    create: Callable[..., list[str]],
) -> None:
    named = {"status": {"conditions": [{"type": "Established", "status": "False"}]}}

    asked = create(None, ApiUnavailableError("silent"), {}, named, SERVED)

    assert asked == [f"{definitions.DEFINITIONS}/{POLICIES}"] * 5


def test_an_undefined_kind_ends_the_wait(create: Callable[..., list[str]]) -> None:
    with pytest.raises(OxideError, match=f"Cilium's operator has not .* 1 s: {POLICIES} is not"):
        create(None)
