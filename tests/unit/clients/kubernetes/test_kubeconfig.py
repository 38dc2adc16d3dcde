"""Kubeconfigs for users."""

import pytest
import yaml

from oxide_components.clients.kubernetes.kubeconfig import credentials, external_kubeconfig
from oxide_components.errors import OxideError
from tests.support.kubeconfigs import CONTROL_PLANES, RAW


def test_no_context_names_the_internal_endpoint() -> None:
    text = external_kubeconfig(RAW, "demo", CONTROL_PLANES, None)

    assert ".internal" not in text


def test_the_current_context_is_the_first_control_plane_and_each_has_its_own() -> None:
    parsed = yaml.safe_load(external_kubeconfig(RAW, "demo", CONTROL_PLANES, None))
    servers = {c["name"]: c["cluster"]["server"] for c in parsed["clusters"]}

    assert parsed["current-context"] == "admin@demo"
    assert servers == {
        "demo": "https://192.0.2.1:6443",
        "demo-cp-1": "https://192.0.2.1:6443",
        "demo-cp-2": "https://192.0.2.2:6443",
    }


def test_the_public_hostname_is_the_first_server() -> None:
    parsed = credentials(external_kubeconfig(RAW, "demo", CONTROL_PLANES, "api.example.com"))

    assert parsed.servers == (
        "https://api.example.com:6443",
        "https://192.0.2.1:6443",
        "https://192.0.2.2:6443",
    )


def test_credentials_never_show_the_key() -> None:
    parsed = credentials(external_kubeconfig(RAW, "demo", CONTROL_PLANES, None))

    assert parsed.client_key == b"key"
    assert "key'" not in repr(parsed).replace("client_key", "")


@pytest.mark.parametrize("text", ["", "{", "clusters: []", "users: [{name: u, user: {token: t}}]"])
def test_an_invalid_kubeconfig_is_rejected_without_quoting_it(text: str) -> None:
    for read in (credentials, lambda raw: external_kubeconfig(raw, "demo", CONTROL_PLANES, None)):
        with pytest.raises(OxideError, match="not a kubeconfig") as caught:
            read(text)

        assert caught.value.__cause__ is None
