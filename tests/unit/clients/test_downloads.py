"""Downloads and the Hetzner client trust the system's CAs too, and ignore ~/.netrc."""

import gzip
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer, SimpleHTTPRequestHandler

import pytest

from oxide_components.clients.downloads import _tls_context, download
from oxide_components.clients.hetzner.api import explained
from oxide_components.clients.hetzner.client import hetzner_client
from oxide_components.cluster.identity import admin_address
from oxide_components.errors import OxideError
from tests.support.fakes.servers.serving import serving
from tests.support.fakes.servers.tls import enable_tls, new_certificate

ADDRESS = "93.184.216.34"


@pytest.fixture(autouse=True)
def certificate(tmp_path, monkeypatch):
    """The certificate of a local address service, on a system with an empty trust store."""
    file = new_certificate(tmp_path / "service.pem")
    for variable in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.setenv(variable, str(tmp_path / "missing"))
    for variable in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        monkeypatch.delenv(variable, raising=False)
    _tls_context.cache_clear()
    (tmp_path / "hush").write_text(ADDRESS)
    server = HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path))
    url = f"{enable_tls(server, file)}/hush"
    monkeypatch.setattr(admin_address, "_IPV4_SERVICE", url)
    with serving(server):
        yield str(file)


def test_the_ca_bundle_of_requests_is_trusted_without_a_system_store(certificate, monkeypatch):
    monkeypatch.setattr("requests.adapters.DEFAULT_CA_BUNDLE_PATH", certificate)

    assert admin_address.own_address() == ADDRESS


@pytest.mark.parametrize("variable", ["SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"])
def test_the_ca_of_a_company_is_trusted(certificate, monkeypatch, variable):
    monkeypatch.setenv(variable, certificate)

    assert admin_address.own_address() == ADDRESS


def test_an_unknown_ca_is_rejected_with_only_the_cause():
    with pytest.raises(OxideError, match=r"^https://\S+: \[SSL: CERTIFICATE_VERIFY_FAILED[^/]*$"):
        admin_address.own_address()


def test_the_advice_for_an_unknown_ca_at_hetzner_works(certificate, monkeypatch, tmp_path):
    (tmp_path / "servers").write_text('{"servers": []}')
    hetzner = hetzner_client(
        "planted",
        admin_address._IPV4_SERVICE.removesuffix("/hush"),
        timeout=5,
        given_up=lambda: True,
    )
    with pytest.raises(OxideError, match=r"SSL_CERT_FILE$"), explained("servers"):
        hetzner.servers.get_all()

    monkeypatch.setenv("SSL_CERT_FILE", certificate)
    # As in the next run.
    _tls_context.cache_clear()

    assert hetzner.servers.get_all() == []


class _LoginEcho(BaseHTTPRequestHandler):
    """Returns the request's login, compressed."""

    def do_GET(self):
        redirects = {"/moved": "/", "/away": f"http://localhost:{self.server.server_port}/"}
        self.send_response(302 if self.path in redirects else 200)
        self.send_header("Location", redirects.get(self.path, ""))
        self.send_header("Content-Encoding", "gzip")
        self.end_headers()
        self.wfile.write(gzip.compress(f'{{"login": "{self.headers["Authorization"]}"}}'.encode()))


@pytest.fixture
def echo(tmp_path, monkeypatch):
    netrc = tmp_path / "netrc"
    netrc.write_text("default login me password planted\n")
    monkeypatch.setenv("NETRC", str(netrc))
    server = HTTPServer(("127.0.0.1", 0), _LoginEcho)
    with serving(server):
        yield f"127.0.0.1:{server.server_port}"


@pytest.mark.parametrize(
    ("url", "login"),
    [
        ("http://{}/", None),
        ("http://{}/moved", None),
        ("http://a:b@{}/", "Basic YTpi"),
        ("http://a:b@{}/moved", "Basic YTpi"),
        ("http://a:b@{}/away", None),
    ],
)
def test_a_download_sends_only_the_login_of_its_url_and_is_decompressed(echo, url, login):
    body = download(url.format(echo), max_bytes=100, timeout=5)

    assert body.decode() == f'{{"login": "{login}"}}'


def test_hetzner_gets_the_token_and_not_the_default_login(echo):
    hetzner = hetzner_client("token", f"http://{echo}", timeout=5)

    assert hetzner.request("GET", "/") == {"login": "Bearer token"}
