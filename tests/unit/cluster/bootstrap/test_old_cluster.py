"""A restore is rejected while the snapshot's source cluster is still running."""

import base64
import datetime
import ssl
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from hcloud.servers import Server

from oxide_components.clients.hetzner import api as hetzner_api
from oxide_components.clients.talos.key_pairs import new_authority
from oxide_components.cluster.bootstrap import old_cluster
from oxide_components.errors import OxideError
from oxide_components.provider.bootstrap.bootstrap import BootstrapLifeCycle
from tests.support.fakes.pulumi.dict_life_cycle import DictLifeCycle
from tests.support.fakes.servers.serving import serving

OLD = "127.0.0.1"


@pytest.fixture(autouse=True)
def _snapshot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("etcd.db").write_bytes(b'\x1a\x0bhcloud://42*\x00 {"providerID":"hcloud://43"}')


@pytest.fixture
def talos(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[HTTPServer]:
    """A TLS server that, like the Talos API, presents its own certificate."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("O=talos")
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now)
        .not_valid_after(now + datetime.timedelta(days=1))
        .sign(key, hashes.SHA256())
    )
    file = tmp_path / "server.pem"
    private = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    file.write_bytes(private + certificate.public_bytes(serialization.Encoding.PEM))
    (tmp_path / "ca.pem").write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    server = HTTPServer((OLD, 0), BaseHTTPRequestHandler)
    monkeypatch.setattr(old_cluster, "TALOS_API_PORT", server.server_port)
    _hetzner(monkeypatch, None)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    with serving(server):
        yield server


def _hetzner(monkeypatch: pytest.MonkeyPatch, servers: list[Any] | None) -> None:
    def client(*_: object) -> Any:
        if servers is None:
            raise OxideError("no token")
        return SimpleNamespace(servers=SimpleNamespace(get_all=lambda **_: servers))

    monkeypatch.setattr(hetzner_api, "client", client)


def _server(cluster: str, status: str, address: str = OLD) -> Server:
    public_net = SimpleNamespace(ipv4=SimpleNamespace(ip=address))
    return Server(
        1, name="old-cp-1", status=status, labels={"cluster": cluster}, public_net=public_net
    )


def _refusals(olds: dict[str, Any] | None = None, **more: Any) -> list[str]:
    node = {"name": "new-cp-1", "private_address": "10.0.0.11", "public_address": "127.0.0.9"}
    props = {"cluster_name": "new", "control_planes": [node], "restore_from": "./etcd.db", **more}
    return [
        failure.reason
        for failure in DictLifeCycle(BootstrapLifeCycle()).check(olds, props).failures
    ]


def test_a_restore_is_rejected_while_an_old_control_plane_responds(talos: HTTPServer) -> None:
    (refusal,) = _refusals(moved_from=["10.0.0.11", OLD])
    assert f"taken from a cluster that is still running: {OLD}. " in refusal
    assert "hcloud server poweroff" in refusal


@pytest.mark.usefixtures("talos")
def test_a_new_control_plane_may_reuse_the_ip_address_of_an_old_one() -> None:
    node = {"name": "new-cp-1", "private_address": "10.0.0.11", "public_address": OLD}
    assert _refusals(moved_from=[OLD], control_planes=[node]) == []


@pytest.mark.usefixtures("talos")
def test_the_old_cluster_is_checked_only_for_a_restore_into_a_new_cluster() -> None:
    assert _refusals() == []
    assert _refusals(moved_from=[OLD], restore_from=None) == []
    # The new cluster exists, and the old IP addresses may have been reassigned.
    assert _refusals({"cluster_name": "new"}, moved_from=[OLD]) == []


def test_an_address_without_a_tls_handshake_does_not_block_the_restore(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    server = HTTPServer((OLD, 0), BaseHTTPRequestHandler)
    monkeypatch.setattr(old_cluster, "TALOS_API_PORT", server.server_port)
    _hetzner(monkeypatch, [])
    with serving(server):
        assert _refusals(moved_from=[OLD]) == []
    assert _refusals(moved_from=[OLD, "no-such-host.invalid"]) == []


STATUSES = [value for name, value in vars(Server).items() if name.startswith("STATUS_")]


@pytest.mark.parametrize(
    ("cluster", "status", "is_running"),
    [
        *(("old", status, status not in ("off", "deleting")) for status in STATUSES),
        ("new", "running", False),
    ],
)
def test_an_old_server_that_hetzner_lists_as_running_blocks_the_restore(
    monkeypatch: pytest.MonkeyPatch, cluster: str, status: str, *, is_running: bool
) -> None:
    _hetzner(monkeypatch, [_server(cluster, status, "192.0.2.1")])
    refusals = _refusals(moved_from=["192.0.2.1"])
    assert ["still running: old-cp-1 (192.0.2.1). " in refusal for refusal in refusals] == [
        True
    ] * is_running


def _source_refusal(
    talos_ca: str, id_: int = 1, status: str = "running", cluster: str = "old", **labels: str
) -> str:
    server: Any = _server(cluster, status)
    server.id = id_
    server.labels |= labels
    try:
        old_cluster.refuse_running_source([server], "new", "etcd.db", talos_ca)
    except OxideError as error:
        return str(error)
    return ""


@pytest.mark.usefixtures("talos")
def test_a_control_plane_with_the_imported_ca_blocks_a_new_stack() -> None:
    imported = base64.b64encode(Path("ca.pem").read_bytes()).decode()
    unrelated = new_authority("talos", "talos")["cert"]

    refusal = _source_refusal(imported, role="control-plane")

    assert "still running: old-cp-1. " in refusal
    assert "`hcloud server shutdown 1`" in refusal
    assert _source_refusal(unrelated, role="control-plane") == ""
    assert _source_refusal(imported, status="off", role="control-plane") == ""
    # The new stack's own control plane, after a killed update.
    assert _source_refusal(imported, cluster="new", role="control-plane") == ""


def test_a_node_of_the_snapshot_blocks_a_new_stack_without_answering() -> None:
    assert "`hcloud server shutdown 42`" in _source_refusal("", id_=42)
    assert _source_refusal("", id_=42, status="off") == ""
    assert _source_refusal("", id_=43) == ""
