"""Custom resources wait for the CRDs that an operator in the cluster installs."""

import asyncio
import itertools
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pulumi
import pytest

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.cluster.addons import definitions
from oxide_components.errors import OxideError
from tests.support.composed_cluster import compose
from tests.support.recording import record

POLICIES = "ciliumclusterwidenetworkpolicies.cilium.io"
ESTABLISHED = {"status": {"conditions": [{"type": "Established", "status": "True"}]}}


@pytest.fixture
def create(monkeypatch: pytest.MonkeyPatch, no_hetzner: None) -> Callable[..., list[str]]:
    """
    Run the hook before Cilium's policy is created, with scripted responses. Return the requests.
    """

    def create(*answers: Any) -> list[str]:
        hooks = {}
        requested_paths = []
        responses = itertools.chain(answers, itertools.repeat(answers[-1]))

        class Hook(pulumi.ResourceHook):
            def __init__(self, name: str, run: Any, *options: Any) -> None:
                super().__init__(name, run, *options)
                hooks[name] = run

        class Api(KubernetesApi):
            def __init__(self) -> None:
                pass

            def call(self, _method: str, path: str) -> Any:
                requested_paths.append(path)
                if isinstance(answer := next(responses), Exception):
                    raise answer
                return answer

        monkeypatch.setattr(pulumi, "ResourceHook", Hook)
        monkeypatch.setattr(definitions, "KubernetesApi", lambda _: Api())
        monkeypatch.setattr(definitions, "_INTERVAL", 0)
        record(lambda: compose(pools={}, cilium={"timeout": 60}))
        # Each look at the clock takes ten seconds.
        monkeypatch.setattr(definitions, "time", Mock(monotonic=itertools.count(0, 10).__next__))
        asyncio.run(hooks["c-cilium-metadata-policy-once-defined"](None))
        return requested_paths

    return create


def test_policies_wait_until_their_crd_is_established(
    create: Callable[..., list[str]],
) -> None:
    not_established = {"status": {"conditions": [{"type": "Established", "status": "False"}]}}

    requested_paths = create(None, ApiUnavailableError("silent"), {}, not_established, ESTABLISHED)

    assert (
        requested_paths
        == [f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{POLICIES}"] * 5
    )


def test_the_wait_for_a_missing_crd_times_out(create: Callable[..., list[str]]) -> None:
    with pytest.raises(OxideError, match=f"Cilium's operator has not .* 60 s: {POLICIES} is not"):
        create(None)
