"""A server whose certificate is not trusted receives no request, and so no credentials."""

import base64
import json
import os
import shutil
import subprocess
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest.mock import Mock

import pytest
from requests.exceptions import ProxyError, SSLError

from oxide_components.clients import downloads
from oxide_components.clients.hetzner.client import hetzner_client
from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.clients.kubernetes.server_names import certificate_names
from oxide_components.cluster.backups import object_storage
from oxide_components.cluster.hetzner import image_builder
from oxide_components.errors import OxideError
from tests.support.certificates import kubeconfig
from tests.support.fakes.servers.object_storage import ACCESS_KEY, REGION, SECRET_KEY, ObjectStorage
from tests.support.fakes.servers.serving import serving
from tests.support.fakes.servers.tls import enable_tls, new_certificate, new_chain, server_context

TIMEOUT = 60


class Server(HTTPServer):
    def __init__(self, certificate):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.certificate = certificate
        self.requests = []


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append(self.path)
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def do_CONNECT(self):
        """Act as a proxy, and as the server at the end of its tunnel."""
        self.send_response(200)
        self.end_headers()
        context = server_context(self.server.certificate)
        with suppress(OSError), context.wrap_socket(self.connection, server_side=True) as tunnel:
            _Handler(tunnel, self.client_address, self.server)


@pytest.fixture(autouse=True)
def system_ca(tmp_path, monkeypatch):
    """The only CA in the system's trust store. No proxy is set."""
    for name in list(os.environ):
        if name.upper().endswith(("_PROXY", "_CA_BUNDLE")) or name.startswith("AWS_"):
            monkeypatch.delenv(name)
    certificate = new_certificate(tmp_path / "system.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path / "missing"))
    downloads._tls_context.cache_clear()
    return certificate


@pytest.fixture
def private_ca(tmp_path):
    return new_certificate(tmp_path / "private.pem")


@pytest.fixture(params=["direct", "proxy"])
def connect(request, monkeypatch):
    """Start an API server. Return it, and a client whose kubeconfig has the CA `trusted`."""

    def start(*, presented, trusted):
        server = Server(presented)
        if request.param == "proxy":
            monkeypatch.setenv("HTTPS_PROXY", f"http://127.0.0.1:{server.server_port}")
        else:
            enable_tls(server, presented)
        cluster = {
            "server": f"https://127.0.0.1:{server.server_port}",
            "certificate-authority-data": base64.b64encode(trusted.read_bytes()).decode(),
        }
        config = json.loads(kubeconfig(300)) | {"clusters": [{"cluster": cluster}]}
        return servers.enter_context(serving(server)), KubernetesApi(json.dumps(config), TIMEOUT)

    with ExitStack() as servers:
        yield start


def test_an_api_server_with_the_ca_of_the_kubeconfig_is_accepted(connect, private_ca):
    server, api = connect(presented=private_ca, trusted=private_ca)

    assert api.list_nodes() == []
    assert server.requests == ["/api/v1/nodes"]


def test_the_names_of_an_api_server_are_read_without_a_request(connect, private_ca):
    server, api = connect(presented=private_ca, trusted=private_ca)

    assert certificate_names(api.servers[0]) == {"127.0.0.1"}
    assert server.requests == []


def test_a_server_without_tls_has_no_names():
    with serving(Server(None)) as server:
        assert certificate_names(f"https://127.0.0.1:{server.server_port}") == set()


def test_an_api_server_with_a_ca_without_a_key_usage_is_accepted(connect, tmp_path):
    ca, issued = new_chain(tmp_path)
    server, api = connect(presented=issued, trusted=ca)

    assert api.list_nodes() == []
    assert server.requests == ["/api/v1/nodes"]


def test_an_api_server_with_another_ca_is_rejected_even_if_the_system_trusts_it(
    connect, private_ca, system_ca
):
    server, api = connect(presented=system_ca, trusted=private_ca)

    with pytest.raises(ApiUnavailableError, match=r"certificate: self.signed"):
        api.list_nodes()
    assert server.requests == []


def test_an_api_server_with_the_certificate_of_another_address_is_rejected(connect, tmp_path):
    certificate = new_certificate(tmp_path / "other.pem", "127.0.0.2")
    server, api = connect(presented=certificate, trusted=certificate)

    with pytest.raises(ApiUnavailableError, match="certificate: IP address mismatch"):
        api.list_nodes()
    assert server.requests == []


def test_hetzner_gets_no_token_if_no_trust_store_has_its_ca(private_ca):
    server = Server(private_ca)
    url = enable_tls(server, private_ca)
    hetzner = hetzner_client("planted", url, timeout=TIMEOUT, given_up=lambda: True)

    with serving(server), pytest.raises(SSLError, match="CERTIFICATE_VERIFY_FAILED"):
        hetzner.request("GET", "/")
    assert server.requests == []


@pytest.mark.parametrize("route", ["direct", "proxy"])
@pytest.mark.parametrize("store", ["system", "REQUESTS_CA_BUNDLE"])
def test_hetzner_is_trusted_at_the_first_attempt_if_either_store_has_its_ca(
    system_ca, private_ca, monkeypatch, store, route
):
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(private_ca))
    server = Server(system_ca if store == "system" else private_ca)
    if route == "proxy":
        monkeypatch.setenv("HTTPS_PROXY", f"http://127.0.0.1:{server.server_port}")
    else:
        enable_tls(server, server.certificate)
    server.get_request = Mock(wraps=server.get_request)
    url = f"https://127.0.0.1:{server.server_port}"

    with serving(server):
        hetzner_client("planted", url, timeout=TIMEOUT, given_up=lambda: True).request("GET", "/")

    assert (server.requests, server.get_request.call_count) == (["/"], 1)


def test_an_inspecting_proxy_with_a_ca_without_a_key_usage_is_trusted(tmp_path, monkeypatch):
    ca, issued = new_chain(tmp_path)
    proxy = Server(issued)
    monkeypatch.setenv("SSL_CERT_FILE", str(ca))
    monkeypatch.setenv("HTTPS_PROXY", f"http://127.0.0.1:{proxy.server_port}")
    url = f"https://127.0.0.1:{proxy.server_port}"

    with serving(proxy):
        hetzner_client("planted", url, timeout=TIMEOUT, given_up=lambda: True).request("GET", "/")

    assert proxy.requests == ["/"]


def test_an_https_proxy_with_a_ca_of_the_system_is_trusted(system_ca, monkeypatch):
    proxy = HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler)
    url = enable_tls(proxy, system_ca)
    monkeypatch.setenv("HTTPS_PROXY", url)
    hetzner = hetzner_client("planted", url, timeout=TIMEOUT, given_up=lambda: True)

    # This proxy opens no tunnel, but its answer comes only after the handshake.
    with serving(proxy), pytest.raises(ProxyError, match="Tunnel connection failed: 501"):
        hetzner.request("GET", "/")


def test_a_bucket_gets_requests_only_once_its_ca_is_trusted(private_ca, tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setattr(object_storage, "_ATTEMPTS", 1)
    storage = ObjectStorage("backups")
    bucket = {"endpoint": enable_tls(storage, private_ca), "name": "backups", "prefix": ""}
    bucket |= {"region": REGION, "access_key": ACCESS_KEY, "secret_key": SECRET_KEY}
    snapshot = tmp_path / "etcd.db"
    snapshot.write_bytes(b"etcd")

    with serving(storage):
        with pytest.raises(OxideError, match="CERTIFICATE_VERIFY_FAILED"):
            object_storage.keep(snapshot, bucket)
        assert storage.requests == []

        monkeypatch.setenv("AWS_CA_BUNDLE", str(private_ca))
        assert object_storage.objects("s3://backups/", bucket) == []
        address = object_storage.keep(snapshot, bucket)
        object_storage.fetch(address, bucket, tmp_path / "fetched.db")
        assert (tmp_path / "fetched.db").read_bytes() == b"etcd"

        storage.corrupts = True
        with pytest.raises(OxideError, match="BadDigest"):
            object_storage.keep(snapshot, bucket)


@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
def test_the_image_builder_downloads_nothing_from_a_server_with_an_unknown_ca(private_ca):
    server = Server(private_ca)
    url = enable_tls(server, private_ca)
    script = f"sleep() {{ :; }}\n{image_builder._REQUEST}\nrequest {url}"

    with serving(server):
        result = subprocess.run(["bash", "-c", script], capture_output=True, text=True)

    assert result.returncode != 0
    assert "curl: (60)" in result.stderr
    assert server.requests == []
