"""The keys of each pass of a rotation, and which machine configs may follow each other."""

import base64
from datetime import timedelta
from itertools import pairwise
from typing import Any

import pytest
from cryptography import x509

from oxide_components.clients.talos import key_pairs
from oxide_components.cluster.machine_config.secret_drift import (
    drift,
    outdated_reason,
    secrets_patch,
)
from oxide_components.cluster.machine_config.throwaway_secrets import throwaway_secrets
from oxide_components.cluster.rotation.keyring import AUTHORITIES, Keyring, rotation_patches
from oxide_components.common.formats import go_yaml

ORIGINAL = throwaway_secrets()


def _passes(generation: int, old: Any) -> list[Keyring]:
    first = Keyring.create(generation, old)
    return [first, first.advanced(), first.advanced().advanced()]


SECOND = _passes(2, {name: ORIGINAL["certs"][name] for name in AUTHORITIES})
STAGES = [*SECOND, *_passes(3, SECOND[-1].new)]


def config(keyring: Keyring | None, role: str = "control-plane") -> str:
    """The part of a machine config that has the secrets."""
    secrets = keyring.machine_secrets(ORIGINAL) if keyring else ORIGINAL
    document = go_yaml.load(secrets_patch(secrets, role))
    for patch in rotation_patches(secrets, is_worker=role == "worker"):
        for section, values in go_yaml.load(patch).items():
            document[section] |= values
    return go_yaml.dump(document)


def _certificates(*texts: str) -> list[x509.Certificate]:
    return x509.load_pem_x509_certificates(b"".join(map(base64.b64decode, texts)))


def _trust_each_other(client: dict[str, str], section: dict[str, Any]) -> bool:
    """Whether a client and a node accept each other."""
    (issuing,) = _certificates(section["ca"]["crt"])
    accepted = _certificates(
        *(ca["crt"] for ca in (section["ca"], *section.get("acceptedCAs", ())))
    )
    (client_certificate,) = _certificates(client["client_certificate"])
    issuers = [ca for ca in accepted if ca.subject == client_certificate.issuer]
    for ca in issuers:
        client_certificate.verify_directly_issued_by(ca)
    return bool(issuers) and issuing in _certificates(client["ca_certificate"])


def _reaches(keys: Keyring, node: Keyring | None) -> list[bool]:
    client = keys.client_configuration()
    document = go_yaml.load(config(node))
    return [
        _trust_each_other(client, document["machine"]),
        _trust_each_other(client["rotation"], document["cluster"]),
    ]


def test_credentials_work_from_the_start_of_their_pass_to_the_end_of_the_next() -> None:
    for index, keys in enumerate(STAGES):
        for node in [None, *STAGES][index : index + 3]:
            assert _reaches(keys, node) == [True, True], keys.stage


def test_the_last_pass_rejects_old_certificates_and_forgets_the_old_keys() -> None:
    assert _reaches(SECOND[0], SECOND[2]) == [False, False]
    assert ORIGINAL["certs"]["os"]["key"] not in SECOND[2].dump()
    assert Keyring.load(SECOND[1].dump()) == SECOND[1]


def test_kubelets_of_workers_leave_the_old_ca_before_the_api_servers_do() -> None:
    worker = go_yaml.load(config(SECOND[1], "worker"))

    assert "acceptedCAs" not in worker["cluster"]
    assert "acceptedCAs" in worker["machine"]


@pytest.mark.parametrize("role", ["control-plane", "worker"])
def test_a_node_can_get_the_next_pass_and_never_an_earlier_one(role: str) -> None:
    for before, after in pairwise(config(keyring, role) for keyring in (None, *STAGES)):
        assert drift(before, after) is None
        assert outdated_reason(before, after) is None
        assert "has newer CAs" in (outdated_reason(after, before) or "")


def test_a_node_that_has_missed_a_pass_or_has_other_secrets_is_not_changed() -> None:
    other_token = config(SECOND[0]).replace("pre.view", "other")
    other_keys = _passes(2, SECOND[0].old)[1]

    assert "machine.ca" in (drift(config(None), config(SECOND[1])) or "")
    assert "machine.ca" in (drift(config(SECOND[0]), config(other_keys)) or "")
    assert "machine.token" in (drift(other_token, config(SECOND[1])) or "")


def test_saved_secrets_have_the_new_cas_from_the_first_pass_on() -> None:
    saved = [keyring.lasting_secrets(ORIGINAL) for keyring in SECOND]

    assert saved[0] == saved[1] == saved[2]
    assert saved[0].keys() == ORIGINAL.keys()
    changed = {name for name, ca in saved[0]["certs"].items() if ca != ORIGINAL["certs"][name]}
    assert changed == {"os", "k8s", "k8s_aggregator"}


def test_client_certificates_are_renewed_in_their_last_month(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(key_pairs, "_CLIENT_LIFETIME", timedelta(days=29))
        expiring = Keyring.create(2, None)
    renewed = expiring.renewed()

    assert renewed.client_configuration() != expiring.client_configuration()
    assert renewed.machine_secrets(ORIGINAL) == expiring.machine_secrets(ORIGINAL)
    assert renewed.renewed() == renewed
