"""Connections to the Kubernetes API are direct, or use the environment's proxy."""

import ssl

import pytest
from urllib3 import ProxyManager

from oxide_components.clients.kubernetes.api import pool_for


@pytest.fixture(autouse=True)
def _no_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy", "ALL_PROXY", "all_proxy"):
        monkeypatch.delenv(name, raising=False)


def _proxy(host: str = "10.0.0.11") -> tuple[str | None, int | None, str | None]:
    """Host, port and credentials of the proxy that connections use."""
    pool = pool_for(f"https://{host}:6443", ssl.create_default_context())
    if not isinstance(pool, ProxyManager):
        return None, None, None
    assert pool.proxy
    return pool.proxy.host, pool.proxy.port, pool.proxy_headers.get("proxy-authorization")


def test_connections_are_direct_without_a_proxy() -> None:
    assert _proxy() == (None, None, None)


def test_a_user_without_a_password_is_sent_as_talosctl_does(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("HTTPS_PROXY", "http://me@bastion.example.com:3128")
    assert _proxy() == ("bastion.example.com", 3128, "Basic bWU6")


def test_https_proxy_is_used_with_its_credentials(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HTTPS_PROXY", "http://me:s%40cret@bastion.example.com:3128")

    assert _proxy() == ("bastion.example.com", 3128, "Basic bWU6c0BjcmV0")


def test_hosts_in_no_proxy_are_reached_directly(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HTTPS_PROXY", "bastion.example.com")
    monkeypatch.setenv("NO_PROXY", "localhost,192.0.2.1,10.1.0.0/16")

    assert _proxy() == ("bastion.example.com", 80, None)
    assert _proxy("192.0.2.1") == _proxy("10.1.2.3") == (None, None, None)
