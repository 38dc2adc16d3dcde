"""A cluster keeps its volume encryption passphrase. A new one is generated only if it has none."""

import base64
from typing import Any

import pytest

from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.errors import OxideError
from oxide_components.provider.addons import random_secrets
from oxide_components.provider.addons.random_secrets import PassphraseLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle

PROPS = {"kubeconfig": "planted", "value": None, "urn": ""}


class _Api(KubernetesApi):
    secrets: list[dict[str, Any]] | None

    def __init__(self, _kubeconfig: str) -> None:
        pass

    def items(self, path: str) -> list[dict[str, Any]]:
        assert path.endswith(
            "/kube-system/secrets?fieldSelector=metadata.name%3Dhcloud-csi-encryption"
        )
        if self.secrets is None:
            raise ApiUnavailableError("https://192.0.2.1:6443: timed out")
        return self.secrets


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> type[_Api]:
    _Api.secrets = []
    monkeypatch.setattr(random_secrets, "KubernetesApi", _Api)
    return _Api


def test_a_new_stack_adopts_the_passphrase_of_a_restored_cluster(cluster: type[_Api]) -> None:
    old = base64.b64encode(b"planted-passphrase").decode()
    cluster.secrets = [{"data": {"encryption-passphrase": old}}]

    outs = DictLifeCycle(PassphraseLifeCycle()).create(PROPS).outs
    # The engine records nothing that is None, and no urn.
    recorded = {key: value for key, value in outs.items() if value is not None and key != "urn"}
    assert recorded == {"value": "planted-passphrase"}


@pytest.mark.parametrize("secrets", [[], [{}], [{"data": {"other": "eA=="}}]])
def test_a_cluster_without_a_passphrase_gets_a_random_one(
    cluster: type[_Api], secrets: list[dict[str, Any]]
) -> None:
    cluster.secrets = secrets
    passphrases = [
        DictLifeCycle(PassphraseLifeCycle()).create(PROPS).outs["value"] for _ in range(2)
    ]

    assert [len(passphrase) for passphrase in passphrases] == [43, 43]
    assert passphrases[0] != passphrases[1]


def test_no_passphrase_is_generated_while_the_cluster_is_unreachable(cluster: type[_Api]) -> None:
    cluster.secrets = None

    with pytest.raises(
        OxideError, match=r"192\.0\.2\.1:6443: timed out.* Kubernetes API is reachable"
    ):
        DictLifeCycle(PassphraseLifeCycle()).create(PROPS)


def test_a_renewed_kubeconfig_does_not_change_the_passphrase() -> None:
    news = {**PROPS, "kubeconfig": "renewed"}

    assert (
        not DictLifeCycle(PassphraseLifeCycle())
        .diff("passphrase", {"value": "planted"}, news)
        .changes
    )


def test_a_forced_update_keeps_the_passphrase(cluster):
    update = DictLifeCycle(PassphraseLifeCycle()).update("id", {**PROPS, "value": "first"}, PROPS)

    assert update.outs["value"] == "first"
