"""Kubeconfigs and talosconfigs with a chosen certificate expiry."""

import base64
import json
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

_KEY = Ed25519PrivateKey.generate()
_PEM = serialization.Encoding.PEM


def date_in(days: int) -> str:
    """The date `days` days from now."""
    return f"{datetime.now(UTC) + timedelta(days=days):%Y-%m-%d}"


def kubeconfig(days: int, *hosts: str, age: int = 335) -> str:
    key = _KEY.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    user = {"client-certificate-data": _certificate(days, age), "client-key-data": _encoded(key)}
    authority = {"certificate-authority-data": _certificate(3000)}
    servers = [f"https://{host}:6443" for host in hosts or ["127.0.0.1"]]
    clusters = [{"cluster": {"server": server, **authority}} for server in servers]
    return json.dumps({"clusters": clusters, "users": [{"user": user}]})


def talosconfig(days: int) -> str:
    lines = f"ca: {_certificate(3000)}", f"crt: {_certificate(days)}", "key: a2V5"
    return "context: demo\ncontexts:\n  demo:\n" + "".join(f"    {line}\n" for line in lines)


def _certificate(days: int, age: int = 335) -> str:
    name = x509.Name.from_rfc4514_string("CN=demo")
    end = datetime.now(UTC) + timedelta(days=days)
    start = datetime.now(UTC) - timedelta(days=age)
    builder = x509.CertificateBuilder(name, name, _KEY.public_key(), 1, start, end)
    return _encoded(builder.sign(_KEY, None).public_bytes(_PEM))


def _encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()
