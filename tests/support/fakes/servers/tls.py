"""TLS for servers on loopback. Each certificate is its own CA."""

import ssl
from datetime import UTC, datetime, timedelta
from http.server import HTTPServer
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


def new_certificate(file: Path, address: str = "127.0.0.1") -> Path:
    """Write a self-signed certificate and its key to one file."""
    key = Ed25519PrivateKey.generate()
    name = x509.Name.from_rfc4514_string(f"CN={file.stem}")
    start = datetime.now(UTC) - timedelta(1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, start, start + timedelta(2))
    hosts = x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))])
    file.write_bytes(
        builder.add_extension(hosts, critical=False).sign(key, None).public_bytes(Encoding.PEM)
        + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    )
    return file


def server_context(certificate: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    return context


def enable_tls(server: HTTPServer, certificate: Path) -> str:
    """Return the server's new URL. Call this before it starts."""
    server.socket = server_context(certificate).wrap_socket(server.socket, server_side=True)
    return f"https://127.0.0.1:{server.server_port}"
