"""TLS for servers on loopback."""

import ssl
from datetime import UTC, datetime, timedelta
from http.server import HTTPServer
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


def new_certificate(
    file: Path,
    address: str = "127.0.0.1",
    issuer: tuple[x509.Name, Ed25519PrivateKey] | None = None,
) -> Path:
    """Write a certificate and its key to one file. Without an issuer, it is self-signed."""
    key = Ed25519PrivateKey.generate()
    name = x509.Name.from_rfc4514_string(f"CN={file.stem}")
    start = datetime.now(UTC) - timedelta(1)
    ca_name, ca_key = issuer or (name, key)
    builder = x509.CertificateBuilder(
        ca_name, name, key.public_key(), 1, start, start + timedelta(2)
    )
    hosts = x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))])
    file.write_bytes(
        builder.add_extension(hosts, critical=False).sign(ca_key, None).public_bytes(Encoding.PEM)
        + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    )
    return file


def new_chain(directory: Path) -> tuple[Path, Path]:
    """Return a CA without a key usage, as `openssl req -x509` makes, and a server certificate."""
    ca_key = Ed25519PrivateKey.generate()
    name = x509.Name.from_rfc4514_string("CN=plain CA")
    start = datetime.now(UTC) - timedelta(1)
    builder = x509.CertificateBuilder(
        name, name, ca_key.public_key(), 2, start, start + timedelta(2)
    )
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    ca = directory / "plain-ca.pem"
    ca.write_bytes(builder.sign(ca_key, None).public_bytes(Encoding.PEM))
    return ca, new_certificate(directory / "issued.pem", issuer=(name, ca_key))


def server_context(certificate: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    return context


def enable_tls(server: HTTPServer, certificate: Path) -> str:
    """Return the server's new URL. Call this before it starts."""
    server.socket = server_context(certificate).wrap_socket(server.socket, server_side=True)
    return f"https://127.0.0.1:{server.server_port}"
