"""
Lets the Talos provider read the patches of a new cluster in the first preview.

`config_validation` asks talosctl, which can be newer than the provider and know more keys.
"""

import base64
from collections.abc import Collection, Sequence
from datetime import UTC, datetime, timedelta

import pulumi

from .provider_functions import MachineSecrets, machine_configuration


def preview_patches(
    patches: Collection[tuple[str, Sequence[str]]],
    *,
    machine_secrets: pulumi.Output[MachineSecrets],
    config_contract: pulumi.Output[str],
    kubernetes_version: pulumi.Output[str],
    parent: pulumi.Resource,
) -> None:
    """
    Have Talos refuse now what it would refuse when half of the cluster is there.

    `patches` has the machine type and the patches of each kind of node. Where the secrets are known, the preview has the configs themselves.
    """

    async def read(machine_type: str, texts: Sequence[str]) -> str | None:
        if await machine_secrets.is_known():
            return None
        return await machine_configuration(
            machine_type=machine_type,
            cluster_name="preview",
            cluster_endpoint="https://preview:6443",
            machine_secrets=throwaway_secrets(),
            # Pulumi calls no function with outputs of a resource that is yet to be made, known or not.
            config_contract=str(await config_contract.future()),
            kubernetes_version=str(await kubernetes_version.future()),
            patches=texts,
            parent=parent,
        ).future()

    for machine_type, texts in patches if pulumi.runtime.is_dry_run() else ():
        # An output's error ends the program, whoever asks for the output.
        _: pulumi.Output[str | None] = pulumi.Output.from_input(read(machine_type, texts))


def throwaway_secrets() -> MachineSecrets:
    """Secrets with which nothing is ever made. Talos signs with the authority, so that is a whole one."""
    # Few previews need it.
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
