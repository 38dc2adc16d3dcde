"""
Secrets that are generated once and kept in the Pulumi state: the passphrase of encrypted CSI
volumes, and Cilium's IPsec key.
"""

import secrets
from dataclasses import replace

import pulumi

from oxide_components.clients.kubernetes import kinds
from oxide_components.clients.kubernetes.api import ApiUnavailableError, KubernetesApi
from oxide_components.cluster.hetzner.project import Project
from oxide_components.cluster.state.records import CleanupRecord
from oxide_components.cluster.state.stack_objects import read_stack_state
from oxide_components.common.facts.naming import ENCRYPTION_SECRET, PASSPHRASE_KEY
from oxide_components.engine.life_cycle import LifeCycle
from oxide_components.engine.properties import Properties, Secret, record
from oxide_components.engine.resource import Resource
from oxide_components.errors import OxideError
lazy from oxide_components.cluster.storage.encrypted_volumes import (
    dependent_volumes,
)
lazy from oxide_components.cluster.storage.kept_volumes import (
    deletes_volumes,
    deletion_advice,
    kept_volumes,
    passphrase_refusal,
)


@record
class PassphraseProps(Properties):
    """
    The properties of the `Passphrase` resource, which holds the passphrase of encrypted CSI
    volumes.
    """

    kubeconfig: Secret | None = None
    """
    The kubeconfig with which to look for an existing passphrase in the cluster. It is not stored in
    the resource's outputs.
    """
    value: Secret | None = None
    cluster_name: str = ""
    network_id: str = ""
    """With `cluster_name`, the labels of the volumes. Oxide 0.14.0 and older recorded neither."""
    delete_volumes: bool = False


class PassphraseLifeCycle(LifeCycle[PassphraseProps]):
    """
    Implements the `Passphrase` resource. The passphrase is set once and never changes, because
    existing encrypted volumes cannot be opened with another one.
    """

    def create(self, props: PassphraseProps) -> PassphraseProps:
        """
        Use the passphrase that is already in the cluster's Secret, or generate one if there is
        none.

        A cluster can already have a passphrase, for example, after it was restored from an etcd
        snapshot.
        """
        try:
            api = KubernetesApi(props.kubeconfig or "")
            existing = api.all(
                kinds.Secret, "kube-system", fields=f"metadata.name={ENCRYPTION_SECRET}"
            )
        except ApiUnavailableError as error:
            raise OxideError(
                "cannot check whether the cluster already has a passphrase for encrypted "
                f"volumes: {error}. No passphrase was generated, because a new one could not "
                "decrypt existing volumes. Run `pulumi up` again once the Kubernetes API is reachable"
            ) from None
        present = existing[0].value(PASSPHRASE_KEY).decode() if existing else ""
        # 32 random bytes, the size of an AES-256 key.
        return replace(props, kubeconfig=None, value=present or secrets.token_urlsafe(32))

    def update(self, olds: PassphraseProps, _news: PassphraseProps) -> PassphraseProps:
        """Keep the existing passphrase."""
        return olds

    def delete(self, props: PassphraseProps) -> None:
        """Fail while a volume may need the passphrase, unless the user has saved it."""
        state = read_stack_state(props.urn)
        cleanup = state.sibling(props.urn, CleanupRecord) or CleanupRecord({})
        cluster = props.cluster_name or cleanup.cluster_name
        network_id = props.network_id or cleanup.network_id
        # The exported state has a secret only as ciphertext, which reads as empty.
        if not (cluster and network_id):
            return
        volumes = Project.of(props.run, cluster).volumes(int(network_id))
        if props.run.is_update:
            kept = dependent_volumes(volumes, props.kubeconfig or "")
        else:
            delete_volumes = deletes_volumes(state, props.urn, default=props.delete_volumes)
            kept = kept_volumes(volumes, delete_volumes=delete_volumes)
        if refusal := passphrase_refusal(kept, cluster, state):
            if not props.run.is_update:
                refusal += deletion_advice(kept, state, props.urn, props.run)
            raise OxideError(f"{refusal}. Then run the same command again")


class Passphrase(
    Resource[PassphraseProps], life_cycle=PassphraseLifeCycle, secret_outputs=["value"]
):
    """
    A Pulumi resource that keeps the passphrase of encrypted CSI volumes in the state, as a secret.
    """

    value: pulumi.Output[str]


def key_text(key_id: int) -> str:
    """
    Generate an IPsec key in Cilium's format.

    The `+` after the key ID makes Cilium derive a separate key for each pair of nodes.
    """
    # AES-128-GCM for ESP (RFC 4106): a 16-byte key, a 4-byte salt and a 128-bit integrity tag.
    return f"{key_id}+ rfc4106(gcm(aes)) {secrets.token_hex(20)} 128"


@record
class IpsecKeyProps(Properties):
    """One IPsec key for Cilium."""

    key_id: int
    """The key's ID, from 1 to 15."""
    keys: Secret | None = None
    """The key in Cilium's format."""


class IpsecKeyLifeCycle(LifeCycle[IpsecKeyProps]):
    """
    Implements the `IpsecKey` resource, which generates an IPsec key for Cilium. The key is stored
    encrypted in the Pulumi state, and is passed to Cilium in a Kubernetes Secret.
    """

    def diff(self, olds: IpsecKeyProps, news: IpsecKeyProps) -> bool:
        """Return whether the key ID has changed. If so, the update generates a new key."""
        return olds.key_id != news.key_id

    def create(self, props: IpsecKeyProps) -> IpsecKeyProps:
        return replace(props, keys=key_text(props.key_id))


class IpsecKey(Resource[IpsecKeyProps], life_cycle=IpsecKeyLifeCycle, secret_outputs=["keys"]):
    """An IPsec key for Cilium, kept in the state as a secret."""

    keys: pulumi.Output[str]
