"""
Create CAs and client certificates in the formats that Talos uses.

`cryptography` is slow to load, so use `lazy import` for this module.
"""

import base64
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

KeyPair = Mapping[str, str]
"""A certificate (`cert`) and its private key (`key`), each as Base64-encoded PEM."""

_CA_LIFETIME: Final = timedelta(days=3650)
_CLIENT_LIFETIME: Final = timedelta(days=365)
_RENEWAL: Final = timedelta(days=30)
_CLOCK_SKEW: Final = timedelta(hours=1)
"""
Certificates are backdated by this much, because this machine's clock may be ahead of the nodes'
clocks.
"""

_PKCS8, _ED25519 = b" PRIVATE KEY-", b" ED25519 PRIVATE KEY-"
"""
Parts of the PEM labels of private keys. Talos stores Ed25519 keys in PKCS #8 format, but labels
them "ED25519 PRIVATE KEY" instead of the standard "PRIVATE KEY".
"""


def new_authority(organization: str, name: str) -> KeyPair:
    """
    Create a self-signed CA.

    The key types are those that Talos uses: Ed25519 for the Talos CA, and ECDSA for all others.
    """
    key = _new_key(is_ed25519=organization == "talos")
    subject = _name(organization, name)
    usages = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    builder = _builder(subject, subject, key, _CA_LIFETIME, usages, is_ca=True)
    return _signed(builder, key, key)


def new_client(authority: KeyPair, group: str) -> KeyPair:
    """Issue an admin client certificate. `group` is the Talos role or Kubernetes group to grant."""
    pem = base64.b64decode(authority["key"]).replace(_ED25519, _PKCS8)
    signer = serialization.load_pem_private_key(pem, None)
    issuer = _certificate(authority)
    key = _new_key(is_ed25519=False)
    usages = [ExtendedKeyUsageOID.CLIENT_AUTH]
    builder = _builder(issuer.subject, _name(group, "admin"), key, _CLIENT_LIFETIME, usages)
    return _signed(builder, key, signer)


def needs_renewal(pair: KeyPair) -> bool:
    """Return whether a certificate expires within 30 days, or has already expired."""
    return _certificate(pair).not_valid_after_utc < datetime.now(UTC) + _RENEWAL


def _certificate(pair: KeyPair) -> x509.Certificate:
    return x509.load_pem_x509_certificate(base64.b64decode(pair["cert"]))


def _new_key(*, is_ed25519: bool) -> Any:
    if is_ed25519:
        return ed25519.Ed25519PrivateKey.generate()
    return ec.generate_private_key(ec.SECP256R1())


def _name(organization: str, name: str) -> x509.Name:
    parts = (NameOID.ORGANIZATION_NAME, organization), (NameOID.COMMON_NAME, name)
    return x509.Name([x509.NameAttribute(*part) for part in parts])


def _builder(
    issuer: x509.Name,
    subject: x509.Name,
    key: Any,
    lifetime: timedelta,
    usages: list[x509.ObjectIdentifier],
    *,
    is_ca: bool = False,
) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    usage = x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=is_ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder(issuer, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - _CLOCK_SKEW)
        .not_valid_after(now + lifetime)
        .add_extension(x509.BasicConstraints(ca=is_ca, path_length=None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _signed(builder: x509.CertificateBuilder, key: Any, signer: Any) -> KeyPair:
    digest = None if isinstance(signer, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    pem = serialization.Encoding.PEM
    forms = serialization.PrivateFormat
    is_ed25519 = isinstance(key, ed25519.Ed25519PrivateKey)
    form = forms.PKCS8 if is_ed25519 else forms.TraditionalOpenSSL
    private = key.private_bytes(pem, form, serialization.NoEncryption())
    return {
        "cert": base64.b64encode(builder.sign(signer, digest).public_bytes(pem)).decode(),
        "key": base64.b64encode(
            private.replace(_PKCS8, _ED25519) if is_ed25519 else private
        ).decode(),
    }
