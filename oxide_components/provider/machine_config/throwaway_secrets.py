"""Dummy machine secrets for validating configs that are never applied to a node."""

import base64
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any


def throwaway_secrets() -> Mapping[str, Any]:
    """
    Return dummy machine secrets, for generating a machine config that is only validated.

    The CA in them is real and newly generated, because Talos signs certificates with the CA when it
    generates a config.
    """
    # Import lazily: few previews need it.
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec

    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.ORGANIZATION_NAME, "preview")])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=1))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    private = key.private_bytes(
        pem, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    )
    authority = {
        "cert": base64.b64encode(certificate.public_bytes(pem)).decode(),
        "key": base64.b64encode(private).decode(),
    }
    authorities = dict.fromkeys(("etcd", "k8s", "k8s_aggregator", "os"), authority)
    return {
        "cluster": {"id": "preview", "secret": "preview"},
        "secrets": {"bootstrap_token": "pre.view", "secretbox_encryption_secret": "preview"},
        "trustdinfo": {"token": "pre.view"},
        "certs": {**authorities, "k8s_serviceaccount": {"key": authority["key"]}},
    }
